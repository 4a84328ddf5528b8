//! The list of all metrics: name, kind, labels and meaning of each, in the order of the document.
//!
//! Owns: the only place where a metric has its name. `/metrics` takes HELP and TYPE from here, and the tables of
//! docs/metrics.md are written from here. Does not: count.
//! Invariants: a name is there once; a counter ends with `_total`, and what has a unit names it; labels are closed lists
//! or bounded by the configuration. A test holds all of that, and that the document says the same.

/// What kind of metric it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Only grows, from 0 at the start of the process.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Durations in buckets.
    Histogram,
}

impl Kind {
    /// As the text format says it.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

/// One metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Metric {
    /// Name.
    pub name: &'static str,
    /// Kind.
    pub kind: Kind,
    /// Names of its labels.
    pub labels: &'static [&'static str],
    /// What it says: its HELP, and its row in the document.
    pub help: &'static str,
}

/// Metrics that belong together: one table of the document.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// Heading in the document.
    pub title: &'static str,
    /// Its metrics.
    pub metrics: &'static [Metric],
}

macro_rules! catalog {
    ($($title:literal { $($constant:ident = $kind:ident $name:literal [$($label:literal),*] $help:literal;)+ })+) => {
        $($(
            #[doc = $help]
            pub const $constant: Metric =
                Metric { name: $name, kind: Kind::$kind, labels: &[$($label),*], help: $help };
        )+)+

        /// All metrics.
        pub const SECTIONS: &[Section] = &[$(Section { title: $title, metrics: &[$($constant),+] }),+];
    };
}

catalog! {
    "Clients" {
        CONNECTIONS = Gauge "quorate_connections" []
            "open client connections";
        LISTENER_CONNECTIONS = Gauge "quorate_listener_connections" ["listener", "kind"]
            "open client connections by listener, excluding TLS and WebSocket handshakes";
        CONNECTIONS_ACCEPTED = Counter "quorate_connections_accepted_total" []
            "client connections that passed any TLS or WebSocket handshake";
        CONNECTIONS_CLOSED = Counter "quorate_connections_closed_total" []
            "accepted client connections that ended";
        DISCONNECTS = Counter "quorate_disconnects_total" ["cause"]
            "ended client connections by cause";
        CONNECTIONS_REFUSED = Counter "quorate_connections_refused_total" ["reason"]
            "connections refused on arrival";
        HANDSHAKES_FAILED = Counter "quorate_handshakes_failed_total" ["reason"]
            "connections that failed before reaching MQTT";
        CONNECTS = Counter "quorate_connects_total" []
            "CONNECT packets accepted";
        CONNECTS_REFUSED = Counter "quorate_connects_refused_total" ["reason"]
            "CONNECT packets refused, by reason code";
        CLIENT_BYTES_IN = Counter "quorate_client_in_bytes_total" []
            "MQTT bytes read, excluding TLS and WebSocket framing";
        CLIENT_BYTES_OUT = Counter "quorate_client_out_bytes_total" []
            "MQTT bytes written, excluding TLS and WebSocket framing";
        PACKETS_IN = Counter "quorate_packets_in_total" []
            "MQTT packets read";
        PACKETS_OUT = Counter "quorate_packets_out_total" []
            "MQTT packets written";
        HTTP_REQUESTS = Counter "quorate_http_requests_total" ["result"]
            "requests to HTTP listeners: `published`, `repeated`, `looped`, `invalid`, `denied`, `limited` or `unavailable`";
        CERTIFICATE_RELOADS = Counter "quorate_certificate_reloads_total" ["result"]
            "listener certificate changes: `replaced`, or `kept` if the new files are unusable";
        CERTIFICATE_EXPIRY = Gauge "quorate_certificate_expiry_timestamp_seconds" ["listener"]
            "Unix time at which the active chain's first certificate expires; `peer` is for links between nodes";
    }
    "Access control" {
        ACCESS_MODE = Gauge "quorate_access_mode" ["mode"]
            "1 for the mode in force: `open`, `report` or `enforce`";
        DEFINITIONS_REVISION = Gauge "quorate_definitions_revision" []
            "revision of the definitions on this node";
        LOGINS = Counter "quorate_logins_total" ["method", "result"]
            "logins by `password`, `scram` or `token`: `proven`, `failed`, or `busy` if too many were waiting";
        SLOW_HASHES = Counter "quorate_slow_password_hashes_total" []
            "Argon2id and other slow hashes computed for logins";
        ACCESS_DENIALS = Counter "quorate_access_denials_total" ["action", "outcome"]
            "denied actions: `enforced`, or `reported` if the mode let them pass";
        TOKEN_SECRETS_DIFFERING = Gauge "quorate_token_secrets_differing" []
            "shared token secrets that an issuer lists and this node lacks";
        JWKS_FETCHES_FAILING = Gauge "quorate_jwks_fetches_failing" []
            "issuers whose JWKS URL failed at the last fetch; leader of control only";
        JWKS_FAILURES = Counter "quorate_jwks_failures_total" []
            "failed fetches of a JWKS URL";
        REVOCATION_LIST_BROKEN = Gauge "quorate_revocation_list_broken" ["listener"]
            "1 if `client_crl_file` is missing or unusable, so that the previous list stays in force";
        REVOCATION_LIST_EXPIRED = Gauge "quorate_revocation_list_expired" ["listener"]
            "1 if a revocation list in force is past its next update; it still applies";
    }
    "Publishes and deliveries" {
        PUBLISHES_IN = Counter "quorate_publishes_in_total" []
            "PUBLISH packets read";
        PUBLISHES_OUT = Counter "quorate_publishes_out_total" []
            "PUBLISH packets written";
        PUBLISH_BYTES_IN = Counter "quorate_publish_in_bytes_total" []
            "payload bytes read";
        PUBLISH_BYTES_OUT = Counter "quorate_publish_out_bytes_total" []
            "payload bytes written";
        PUBLISHES_DURABLE = Counter "quorate_publishes_durable_total" []
            "publishes sent to at least one partition: QoS 1 with a durable match, QoS 2 of durable \
             sessions, and retained";
        PUBLISHES_APPLIED = Counter "quorate_publishes_applied_total" []
            "partition responses to publishes, including refusals; one per publish and partition";
        PUBLISH_TIME = Histogram "quorate_publish_seconds" []
            "time from reading a durable publish until all its partitions have applied it";
        ACKNOWLEDGEMENTS = Counter "quorate_acknowledgements_total" []
            "client acknowledgements in durable sessions";
        DELIVERIES = Counter "quorate_deliveries_total" ["path"]
            "messages handed to local connections";
        DELIVERY_PAUSES = Counter "quorate_delivery_pauses_total" []
            "times that a session's messages waited in their partition, because this node's memory for deliveries was full";
        CLIENT_PAUSES = Counter "quorate_client_pauses_total" []
            "times that a publisher here paused for a slow subscriber of direct messages, on any node";
        CLIENT_LINK_WAITS = Counter "quorate_client_link_waits_total" []
            "times that a publisher here waited until another node had received earlier direct messages";
        MESSAGES_DROPPED = Counter "quorate_messages_dropped_total" ["reason"]
            "messages dropped";
        FORWARDS_OUT = Counter "quorate_forwards_out_total" []
            "direct messages queued for other nodes, once per node";
        FORWARDS_IN = Counter "quorate_forwards_in_total" []
            "direct messages received from other nodes";
        FORWARDS_UNMATCHED = Counter "quorate_forwards_unmatched_total" []
            "direct messages from other nodes that no subscription on this node matched";
    }
    "Log and worker" {
        LOG_SYNCS = Counter "quorate_log_syncs_total" []
            "log syncs, including new segments and carry-over";
        LOG_BYTES = Counter "quorate_log_bytes_total" []
            "bytes appended to the log";
        LOG_RECORDS = Counter "quorate_log_records_total" []
            "records appended to the log";
        LOG_SIZE = Gauge "quorate_log_size_bytes" []
            "total size of log segments";
        LOG_SEGMENTS_FREED = Counter "quorate_log_segments_freed_total" []
            "segments carried over and freed";
        LOG_SYNC_TIME = Histogram "quorate_log_sync_seconds" []
            "time to append and sync, including waits for disk space";
        LOG_FSYNC_TIME = Histogram "quorate_log_fsync_seconds" []
            "time of the disk sync alone";
        LOG_WAITS_FOR_SPACE = Gauge "quorate_log_waits_for_space" []
            "1 if an append is waiting because the disk is full";
        DISK_LOW = Gauge "quorate_disk_low" []
            "1 if free space is below `storage.disk_soft_bytes`";
        MEMORY_BUDGET = Gauge "quorate_memory_budget_bytes" []
            "memory budget: `limits.memory_bytes`, or the detected limit";
        MEMORY_USED = Gauge "quorate_memory_used_bytes" []
            "memory counted against the budget";
        MEMORY_PRESSURE = Gauge "quorate_memory_pressure" []
            "1 if publishers are throttled; 2 if CONNECT and messages are refused";
        CONFIGURATION_BROKEN = Gauge "quorate_configuration_broken" []
            "1 if the configuration on disk would prevent a restart";
        DAMAGED_FOLDERS = Gauge "quorate_damaged_folders" []
            "folders of damaged state found at startup";
        DAMAGE_LEFT = Gauge "quorate_damage_left" []
            "damaged locations that the last scrub could not repair";
        DAMAGE_FOUND = Counter "quorate_damage_found_total" []
            "damaged records and bodies found by reads or scrubs";
        DAMAGE_REPAIRED = Counter "quorate_damage_repaired_total" []
            "damaged records and bodies repaired from another node";
        SCRUB_BYTES = Counter "quorate_scrub_bytes_total" []
            "bytes checked by disk scrubs";
        SCRUB_PASSES = Counter "quorate_scrub_passes_total" []
            "completed disk scrubs";
        WORKER_GATHERINGS = Counter "quorate_worker_gatherings_total" []
            "times that the worker let publishes gather for a few milliseconds, because CPU time was short";
        WORKER_TURNS = Counter "quorate_worker_turns_total" []
            "worker turns";
        WORKER_TURN_TIME = Histogram "quorate_worker_turn_seconds" []
            "duration of a worker turn, excluding idle time";
        CHECKPOINTS = Counter "quorate_checkpoints_total" []
            "checkpoints written";
        SNAPSHOTS_SENT = Counter "quorate_snapshots_sent_total" []
            "snapshots confirmed by a peer";
        SNAPSHOTS_INSTALLED = Counter "quorate_snapshots_installed_total" []
            "snapshots installed";
        BACKUPS_TAKEN = Counter "quorate_backups_taken_total" []
            "backups completed through this node";
        BACKUPS_FAILED = Counter "quorate_backups_failed_total" []
            "backups that failed while this node sent them";
        BACKUP_LAST = Gauge "quorate_backup_last_timestamp_seconds" []
            "Unix time of this node's last completed backup; 0 if none";
    }
    "Cluster" {
        NODE_INFO = Gauge "quorate_node_info" ["cluster", "node", "node_id", "zone"]
            "always 1; the labels identify the node";
        WORKER_ANSWERS = Gauge "quorate_worker_answers" []
            "1 if the worker answered this scrape in time";
        READY = Gauge "quorate_ready" []
            "1 if `/readyz` reports ready";
        READY_CLAUSE = Gauge "quorate_ready_clause" ["clause"]
            "1 if this readiness clause holds";
        DRAINING = Gauge "quorate_draining" []
            "1 if the node is being drained";
        LEASE_FENCED = Gauge "quorate_lease_fenced" []
            "1 if the node holds no lease and acknowledges nothing";
        LEASE_LEFT = Gauge "quorate_lease_left_seconds" []
            "time left on the lease; 0 without one";
        LEASE_LAPSES = Counter "quorate_lease_lapses_total" []
            "lease expiries, counted at the next renewal or incarnation";
        INCARNATION = Gauge "quorate_incarnation" []
            "incarnation of this node";
        CLUSTER_NODES = Gauge "quorate_cluster_nodes" ["state"]
            "cluster nodes by state: `live`, `down`";
        PLACEMENT_VIOLATIONS = Gauge "quorate_placement_violations" []
            "groups led here with voters on lost nodes, or fewer voters or zones than the live nodes allow";
        PEERS_UP = Gauge "quorate_peers_up" []
            "peers with a Raft link";
        PEER_MESSAGES_LOST = Counter "quorate_peer_messages_lost_total" []
            "Raft link messages dropped and left to retransmission: link down, queue full or oversized";
        STREAM_BYTES = Gauge "quorate_stream_bytes" []
            "bytes of this node's commands waiting to be applied";
        GROUPS_LED = Gauge "quorate_groups_led" []
            "groups that this node leads";
        ELECTIONS = Counter "quorate_elections_total" []
            "elections won after a leader was lost, excluding transfers";
        GROUPS_LEADERLESS = Gauge "quorate_groups_leaderless" []
            "local replicas with no known leader";
        GROUP_LEADER = Gauge "quorate_group_leader" ["group"]
            "1 if this node leads the group";
        GROUP_REPLICATION_LAG = Gauge "quorate_group_replication_lag_entries" ["group"]
            "committed entries that the slowest replica lacks; leader only";
        GROUP_APPLIED = Gauge "quorate_group_applied_index" ["group"]
            "locally applied log index";
        GROUP_COMMITTED = Gauge "quorate_group_committed_index" ["group"]
            "locally known committed log index";
        GROUP_CHECKPOINT = Gauge "quorate_group_checkpoint_index" ["group"]
            "log index of the durable checkpoint";
        GROUP_TERM = Gauge "quorate_group_term" ["group"]
            "term";
    }
    "Sessions" {
        SESSIONS = Gauge "quorate_sessions" []
            "durable sessions and connected transient sessions";
        SUBSCRIPTIONS = Gauge "quorate_subscriptions" []
            "subscriptions of durable sessions";
        RETAINED_MESSAGES = Gauge "quorate_retained_messages" []
            "topics with a retained message";
        QUEUED_MESSAGES = Gauge "quorate_queued_messages" []
            "messages queued and not in flight";
        QUEUED_BYTES = Gauge "quorate_queued_bytes" []
            "queued bytes, counted once per session";
        INFLIGHT_MESSAGES = Gauge "quorate_inflight_messages" []
            "messages in flight, or held for an offline session";
        ONCE_IDENTIFIERS = Gauge "quorate_once_identifiers" []
            "identifiers that are remembered for `once`";
        ONCE_IDENTIFIERS_MAX = Gauge "quorate_once_identifiers_max" []
            "bound of those identifiers; then new ones are refused";
        ONCE_REPEATED = Counter "quorate_once_repeated_total" []
            "messages published at this node that `once` recognised and did not take again";
    }
    "Flows" {
        FLOW_BACKLOG_MESSAGES = Gauge "quorate_flow_backlog_messages" ["flow"]
            "messages that a flow has not written or sent yet";
        FLOW_BACKLOG_RATIO = Gauge "quorate_flow_backlog_ratio" ["flow"]
            "how full a flow's queue is, from 0 to 1";
        FLOW_LAG = Gauge "quorate_flow_lag_seconds" ["flow"]
            "age of the oldest message that a flow has not written or sent";
        FLOW_DROPPED = Counter "quorate_flow_dropped_total" ["flow"]
            "messages that a full backlog dropped since the flow began";
        FLOW_REFUSED = Counter "quorate_flow_refused_total" ["flow"]
            "publishes that a full backlog refused since the flow began";
        FLOW_HAS_WORKER = Gauge "quorate_flow_has_worker" ["flow"]
            "1 while a worker has the flow's session";
        FLOW_PAUSED = Gauge "quorate_flow_paused" ["flow"]
            "1 while the flow is paused";
        FLOW_MESSAGES = Counter "quorate_flow_messages_total" ["flow", "outcome"]
            "messages that workers connected to this node settled: `row` of a table; `archived`; `sent`, `received` or `looped` of a bridge; `dead`, `left_out` or `repeated`";
        FLOW_QOS0 = Counter "quorate_flow_qos0_total" ["flow", "outcome"]
            "QoS 0 messages that reached those workers: `written` or `dropped`";
        FLOW_GAPS = Counter "quorate_flow_gaps_total" ["flow"]
            "times that those workers found a database without commits that it had confirmed";
        FLOW_WORKER_STATE = Gauge "quorate_flow_worker_state" ["flow", "state"]
            "1 for the state of the worker: `running`, `retrying` or `stopped`";
        FLOW_DEAD_LETTERS = Gauge "quorate_flow_dead_letters" ["flow"]
            "dead letters that the flow has";
        FLOW_REPLICA_DIFFERENCES = Gauge "quorate_flow_replica_differences" ["flow"]
            "differences between the flow's table on a SQL Server replica and on the primary";
        PUBLISHER_CONNECTED = Gauge "quorate_publisher_connected" ["flow"]
            "1 while the worker at this node has a connection to the publisher's server";
        PUBLISHER_ATTEMPTS = Counter "quorate_publisher_connection_attempts_total" ["flow"]
            "attempts of this node's workers to connect to it";
        PUBLISHER_ATTEMPTS_FAILED = Counter "quorate_publisher_connection_failures_total" ["flow"]
            "those attempts that failed";
        PUBLISHER_PUBLISHES = Counter "quorate_publisher_publishes_total" ["flow"]
            "messages that the server took or refused; each retry counts";
        PUBLISHER_PUBLISHES_FAILED = Counter "quorate_publisher_publish_failures_total" ["flow"]
            "those messages that it refused";
        PUBLISHER_OVERDUE = Gauge "quorate_publisher_overdue_resources" ["flow"]
            "resources whose newest event has used up its retries, and is still being tried";
    }
    "Second site" {
        SITE_ACTIVE = Gauge "quorate_site_active" []
            "1 while this site is the active one";
        SITE_FENCED = Gauge "quorate_site_fenced" []
            "1 while this site was active and has lost its lease or met a higher term";
        SITE_FILLING = Gauge "quorate_site_filling" []
            "1 while this site is being filled, and so cannot take over";
        SITE_TERM = Gauge "quorate_site_term" []
            "the highest site term that this site has met";
        SITE_LINK_UP = Gauge "quorate_site_link_up" []
            "1 while this node hears the other site's leader of control";
        SITE_LAG = Gauge "quorate_site_lag_seconds" []
            "age of the oldest entry that the standby may lack, silence included; absent while unknown";
        SITE_LAG_BYTES = Gauge "quorate_site_lag_bytes" []
            "bytes of entries that the standby is known to lack";
        SITE_LEASE = Gauge "quorate_site_lease_seconds" []
            "time left of the active site's lease";
        SITE_ARBITER_UP = Gauge "quorate_site_arbiter_up" []
            "1 while the arbiter answers and knows both sites; absent without `site.arbiter`";
        SITE_REFILLS = Counter "quorate_site_refills_total" []
            "times that this standby had to be filled again";
        SITE_LOWER_TERM_AGE = Gauge "quorate_site_lower_term_age_seconds" []
            "time since the other site last claimed to be active in a lower term; absent if it never has";
    }
    "Process and disk" {
        BUILD_INFO = Gauge "quorate_build_info" ["version"]
            "always 1; the label gives the version";
        SPANS_EXPORTED = Counter "quorate_trace_spans_exported_total" []
            "spans accepted by the collector";
        SPANS_DROPPED = Counter "quorate_trace_spans_dropped_total" ["reason"]
            "spans dropped: `queue_full`, or `not_exported` if the export failed";
        WALL_TIME = Gauge "quorate_wall_time_seconds" []
            "this machine's clock, as Unix time";
        DISK_FREE = Gauge "quorate_disk_free_bytes" []
            "free space on the data file system";
        DISK_SIZE = Gauge "quorate_disk_size_bytes" []
            "size of the data file system";
        DATA_BYTES = Gauge "quorate_data_bytes" []
            "size of the data directory";
        RESIDENT_MEMORY = Gauge "process_resident_memory_bytes" []
            "resident memory";
        MEMORY_LIMIT = Gauge "quorate_memory_limit_bytes" []
            "cgroup memory limit, or else the machine's memory";
        OPEN_FILES = Gauge "process_open_fds" []
            "open files and sockets";
        OPEN_FILES_MAX = Gauge "process_max_fds" []
            "limit on open files and sockets";
        CPU_TIME = Counter "process_cpu_seconds_total" []
            "CPU time of all threads";
        START_TIME = Gauge "process_start_time_seconds" []
            "Unix time of process start";
    }
}

/// All metrics, in order.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    SECTIONS.iter().flat_map(|section| section.metrics)
}

/// The table of a section as the document has it.
pub fn table(section: &Section) -> String {
    let mut table = "| metric | type | labels | meaning |\n|---|---|---|---|\n".to_owned();
    for metric in section.metrics {
        let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
        let row = [format!("`{}`", metric.name), metric.kind.name().to_owned(), labels.join(", ")];
        table.push_str(&format!("| {} | {} |\n", row.join(" | "), metric.help));
    }
    table
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::*;

    const UNITS: [&str; 4] = ["_seconds", "_bytes", "_entries", "_index"];

    #[test]
    fn names_are_unique_and_follow_the_rules() {
        let mut names = BTreeSet::new();
        for metric in all() {
            let Metric { name, kind, labels, help } = *metric;
            assert!(names.insert(name), "{name} is there twice");
            assert!(name.starts_with("quorate_") || name.starts_with("process_"), "{name}");
            assert_eq!(name.ends_with("_total"), kind == Kind::Counter, "{name}");
            if kind == Kind::Histogram {
                assert!(name.ends_with("_seconds"), "{name}");
            }
            assert!(!help.is_empty() && !help.contains(['\n', '\\', '|']), "{name}");
            let told = ["Unix time", "bytes of", "size of", "file system", "time left"];
            if told.iter().any(|words| help.contains(words)) && kind == Kind::Gauge {
                assert!(
                    UNITS.iter().any(|unit| name.contains(unit)),
                    "{name} has a unit that it does not name"
                );
            }
            for label in labels {
                assert!(!["client", "client_id", "topic", "address"].contains(label), "{name}{{{label}}}");
            }
        }
    }

    fn document() -> PathBuf {
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/metrics.md")
    }

    /// The document with each table written anew: below the heading of its section.
    fn renewed(text: &str) -> String {
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        for section in SECTIONS {
            let heading = format!("## {}", section.title);
            let at = lines.iter().position(|line| *line == heading);
            let at = at.unwrap_or_else(|| panic!("docs/metrics.md has no heading {heading:?}"));
            let head = "| metric | type | labels | meaning |";
            let begin =
                at + lines[at..].iter().position(|line| line == head).expect("a table below the heading");
            let rows = lines[begin..].iter().take_while(|line| line.starts_with('|')).count();
            lines.splice(begin..begin + rows, table(section).lines().map(str::to_owned));
        }
        lines.join("\n") + "\n"
    }

    #[test]
    fn document_has_every_metric_as_it_is() {
        let text = std::fs::read_to_string(document()).unwrap();
        let renewed = renewed(&text);
        for (is, should) in text.lines().zip(renewed.lines()) {
            assert_eq!(is, should, "see docs/metrics.md, \"How this page is kept\"");
        }
        assert_eq!(text, renewed);
        for row in text.lines().filter(|line| line.starts_with("| `quorate_")) {
            let name = row.trim_start_matches("| `").split(['`', '{']).next().unwrap();
            assert!(
                all().any(|metric| metric.name == name),
                "docs/metrics.md names {name}, which is no metric"
            );
        }
    }

    #[test]
    #[ignore = "writes docs/metrics.md"]
    fn write_document() {
        let text = std::fs::read_to_string(document()).unwrap();
        std::fs::write(document(), renewed(&text)).unwrap();
    }
}
