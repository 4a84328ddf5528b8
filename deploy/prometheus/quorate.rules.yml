# Alert rules for a Quorate cluster. They expect that its nodes are scraped by a job called "quorate", see
# docs/operations/telemetry.md. Each alert's `runbook` links to its section of docs/operations/alerts.md.
# Severity: `critical` means act now; `warning` means act within the day.
groups:
  - name: quorate-nodes
    rules:
      - alert: QuorateNodeDown
        expr: up{job="quorate"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Quorate node {{ $labels.instance }} is down"
          description: "The node has not answered for a minute. The cluster keeps running while each group has a majority of its voters, but may not survive another failure."
          runbook: docs/operations/alerts.md#quoratenodedown
      - alert: QuorateNodeDeclaredDown
        expr: max by (job) (quorate_cluster_nodes{state="down"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes of the cluster were declared down"
          description: "A node's lease expired and the cluster has not heard from it since. Prometheus may not be scraping that node."
          runbook: docs/operations/alerts.md#quoratenodedeclareddown
      - alert: QuorateRestarting
        expr: changes(process_start_time_seconds{job="quorate"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: "Quorate node {{ $labels.instance }} keeps restarting"
          description: "The process started {{ $value }} times within 30 minutes."
          runbook: docs/operations/alerts.md#quoraterestarting
      - alert: QuorateWorkerStuck
        expr: quorate_worker_answers == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The worker of {{ $labels.instance }} does not answer"
          description: "The process is running, but its worker has not answered for a minute, so the node serves no clients."
          runbook: docs/operations/alerts.md#quorateworkerstuck
      - alert: QuorateNotReady
        expr: quorate_ready == 0 unless on (instance, job) quorate_draining == 1 unless on (instance, job) (quorate_site_active + quorate_site_fenced == 0 unless on (instance, job) quorate_ready_clause{clause!="site"} == 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Quorate node {{ $labels.instance }} is not ready"
          description: "The node should get no traffic. quorate_ready_clause says which clause fails, and /readyz says why."
          runbook: docs/operations/alerts.md#quoratenotready
      - alert: QuorateDrainingTooLong
        expr: quorate_draining == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Quorate node {{ $labels.instance }} has been draining for an hour"
          description: "A drained node leads nothing and takes no clients. Either it was not undrained after maintenance, or the drain cannot finish."
          runbook: docs/operations/alerts.md#quoratedrainingtoolong
      - alert: QuorateVersionsMixed
        expr: count by (job) (count by (job, version) (quorate_build_info)) > 1
        for: 24h
        labels:
          severity: warning
        annotations:
          summary: "The nodes have run {{ $value }} versions for a day"
          description: "A rolling upgrade is unfinished. Two versions work together, but new features are unavailable until every node is upgraded."
          runbook: docs/operations/alerts.md#quorateversionsmixed
      - alert: QuorateClockOff
        expr: abs(timestamp(quorate_wall_time_seconds) - quorate_wall_time_seconds) > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off"
          description: "The node's clock differs from that of Prometheus. This affects certificate validation and makes logs hard to correlate."
          runbook: docs/operations/alerts.md#quorateclockoff

  - name: quorate-consensus
    rules:
      - alert: QuorateNoQuorum
        expr: min by (job) (quorate_lease_fenced) == 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "No node of the cluster holds a lease"
          description: "The control group has no quorum, so no node acknowledges anything. Clients wait or are refused."
          runbook: docs/operations/alerts.md#quoratenoquorum
      - alert: QuorateNodeFenced
        expr: quorate_lease_fenced == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Quorate node {{ $labels.instance }} holds no lease"
          description: "The node is cut off from the control group's quorum, or was declared dead: it acknowledges nothing."
          runbook: docs/operations/alerts.md#quoratenodefenced
      - alert: QuorateGroupWithoutLeader
        expr: sum by (job, group) (quorate_group_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has no leader"
          description: "No node leads the group: publishes and deliveries to its sessions are stalled. Group 0 is control."
          runbook: docs/operations/alerts.md#quorategroupwithoutleader
      - alert: QuorateLeaseFlapping
        expr: increase(quorate_lease_lapses_total[10m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "The lease of {{ $labels.instance }} keeps expiring"
          description: "The node paused acknowledgements {{ $value | humanize }} times in 10 minutes because its lease was not renewed in time."
          runbook: docs/operations/alerts.md#quorateleaseflapping
      - alert: QuoratePeerLinkDown
        expr: quorate_peers_up < on (job) group_left () (sum by (job) (up{job="quorate"}) - 1)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Quorate node {{ $labels.instance }} has links to only {{ $value }} peers"
          description: "This node has no link to some of the running nodes. Check the network, the peer certificates and the load."
          runbook: docs/operations/alerts.md#quoratepeerlinkdown
      - alert: QuorateReplicaLagging
        expr: max by (job, instance) (quorate_group_replication_lag_entries) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A replica is {{ $value }} entries behind its leader {{ $labels.instance }}"
          description: "If the replica is a voter, its group has less redundancy than it appears to. quorate_group_replication_lag_entries says which groups."
          runbook: docs/operations/alerts.md#quoratereplicalagging
      - alert: QuoratePlacementViolated
        expr: sum by (job) (quorate_placement_violations) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} groups have misplaced replicas"
          description: "Their voters are too few, on lost nodes, or in fewer zones than the live nodes allow: the loss of one more node or zone may stop them."
          runbook: docs/operations/alerts.md#quorateplacementviolated

  - name: quorate-durability
    rules:
      - alert: QuorateLogWaitsForSpace
        expr: quorate_log_waits_for_space == 1
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "An append to the log is waiting for space. Until space is freed, the node acknowledges nothing that needs its disk."
          runbook: docs/operations/alerts.md#quoratelogwaitsforspace
      - alert: QuorateDiskLow
        expr: quorate_disk_free_bytes / quorate_disk_size_bytes < 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          description: "When the disk is full, the node stops acknowledging."
          runbook: docs/operations/alerts.md#quoratedisklow
      - alert: QuorateDiskNearlyFull
        expr: quorate_disk_low == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} accepts no messages: its disk is nearly full"
          description: "Free space is below storage.disk_soft_bytes. Publishers on this node are refused or paused until space is freed."
          runbook: docs/operations/alerts.md#quoratedisknearlyfull
      - alert: QuorateFsyncSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(quorate_log_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Syncs take {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "The 99th percentile of log sync time is above 100 ms. Every acknowledgement waits for a sync on a majority; much slower syncs put the 700 ms lease at risk."
          runbook: docs/operations/alerts.md#quoratefsyncslow
      - alert: QuoratePublishSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(quorate_publish_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Publishes take {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "The 99th percentile of commit latency for durable publishes is above 500 ms."
          runbook: docs/operations/alerts.md#quoratepublishslow
      - alert: QuorateMessagesDropped
        expr: sum by (job, instance, reason) (rate(quorate_messages_dropped_total{reason!~"message_expired|session_ended|clean_start"}[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is dropping messages: {{ $labels.reason }}"
          description: "{{ $value | humanize }} messages per second were dropped at a limit. This excludes expired messages and ended sessions."
          runbook: docs/operations/alerts.md#quoratemessagesdropped

  - name: quorate-clients
    rules:
      - alert: QuorateConnectionsRefused
        expr: sum by (job, instance) (rate(quorate_connections_refused_total[5m])) + sum by (job, instance) (rate(quorate_connects_refused_total[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is refusing {{ $value | humanize }} connections per second"
          description: "Connections are refused at a listener limit or at CONNECT. The reason label of quorate_connections_refused_total and quorate_connects_refused_total says why."
          runbook: docs/operations/alerts.md#quorateconnectionsrefused
      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_expiry_timestamp_seconds{listener!="peer"} - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Clients will reject the certificate once it expires."
          runbook: docs/operations/alerts.md#quoratecertificateexpiressoon
      - alert: QuoratePeerCertificateExpiresSoon
        expr: quorate_certificate_expiry_timestamp_seconds{listener="peer"} - time() < 30 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} for links between nodes expires in {{ $value | humanizeDuration }}"
          description: "Once the certificate expires, broken links cannot reconnect: after two restarts the cluster may have no quorum."
          runbook: docs/operations/alerts.md#quoratepeercertificateexpiressoon
      - alert: QuorateCertificateUnusable
        expr: increase(quorate_certificate_reloads_total{result="kept"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "New certificates on {{ $labels.instance }} cannot be used"
          description: "A listener found changed certificates that cannot be used and keeps the old ones, which will expire."
          runbook: docs/operations/alerts.md#quoratecertificateunusable

  - name: quorate-access
    rules:
      - alert: QuorateTokenSecretDiffers
        expr: quorate_token_secrets_differing > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lacks a shared secret for tokens"
          description: "An issuer lists a secret that this node does not hold, so the node refuses the tokens that it signs."
          runbook: docs/operations/alerts.md#quoratetokensecretdiffers
      - alert: QuorateJwksFailing
        expr: max by (job) (quorate_jwks_fetches_failing) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} cannot fetch an issuer's keys"
          description: "The old keys stay in force. Tokens signed with a new key are refused, and a withdrawn key still counts."
          runbook: docs/operations/alerts.md#quoratejwksfailing
      - alert: QuorateRevocationListBroken
        expr: quorate_revocation_list_broken == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The revocation list of listener {{ $labels.listener }} on {{ $labels.instance }} cannot be used"
          description: "The previous list stays in force, so newly revoked certificates are accepted. The node would not start again."
          runbook: docs/operations/alerts.md#quoraterevocationlistbroken
      - alert: QuorateRevocationListExpired
        expr: quorate_revocation_list_expired == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The revocation list of listener {{ $labels.listener }} on {{ $labels.instance }} has expired"
          description: "The list still applies, but later revocations are missing from it."
          runbook: docs/operations/alerts.md#quoraterevocationlistexpired
      - alert: QuorateLoginsRefused
        expr: sum by (job, instance) (rate(quorate_logins_total{result=~"failed|busy"}[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanize }} logins per second"
          description: "Clients have wrong or ended credentials, somebody is guessing passwords, or too many slow password checks are waiting."
          runbook: docs/operations/alerts.md#quorateloginsrefused

  - name: quorate-flows
    rules:
      # A report of trouble counts for a minute after its worker has left, and another node's worker may be running by then.
      - alert: QuorateFlowStopped
        expr: max by (job, flow) (quorate_flow_worker_state{state="stopped"}) == 1 unless max by (job, flow) (quorate_flow_worker_state{state="running"}) == 1 unless max by (job, flow) (quorate_flow_paused) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Flow {{ $labels.flow }} has stopped"
          description: "It stands still until somebody removes the cause, which its status names. Its messages wait in the backlog."
          runbook: docs/operations/alerts.md#quorateflowstopped
      # A worker in trouble gives up its session from time to time; that case has its own alerts.
      - alert: QuorateFlowWithoutWorker
        expr: max by (job, flow) (quorate_flow_has_worker) == 0 unless max by (job, flow) (quorate_flow_worker_state{state=~"retrying|stopped"}) == 1 unless max by (job, flow) (quorate_flow_paused) == 1 unless on (job) max by (job) (quorate_site_active) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Flow {{ $labels.flow }} has no worker"
          description: "No process has taken the flow's session for two minutes. Its messages wait in the backlog."
          runbook: docs/operations/alerts.md#quorateflowwithoutworker
      - alert: QuorateFlowRetrying
        expr: max by (job, flow) (quorate_flow_worker_state{state="retrying"}) == 1 unless max by (job, flow) (quorate_flow_worker_state{state="running"}) == 1 unless max by (job, flow) (quorate_flow_paused) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Flow {{ $labels.flow }} has been retrying for five minutes"
          description: "Its database or remote is unreachable or cannot take messages. The flow continues automatically when that is over."
          runbook: docs/operations/alerts.md#quorateflowretrying
      - alert: QuorateFlowBacklogHigh
        expr: max by (job, flow) (quorate_flow_backlog_ratio) >= 0.5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The backlog of flow {{ $labels.flow }} is at {{ $value | humanizePercentage }} of its bound"
          description: "The flow stands still, or is slower than messages arrive."
          runbook: docs/operations/alerts.md#quorateflowbackloghigh
      - alert: QuorateFlowBacklogNearlyFull
        expr: max by (job, flow) (quorate_flow_backlog_ratio) >= 0.8
        labels:
          severity: critical
        annotations:
          summary: "The backlog of flow {{ $labels.flow }} is nearly full: {{ $value | humanizePercentage }}"
          description: "At the bound, the cluster refuses publishes to the flow's topics or drops its oldest messages."
          runbook: docs/operations/alerts.md#quorateflowbacklognearlyfull
      - alert: QuorateFlowDropping
        expr: max by (job, flow) (increase(quorate_flow_dropped_total[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Flow {{ $labels.flow }} is dropping messages"
          description: "Its backlog is full. About {{ $value | humanize }} messages were dropped in five minutes and are lost."
          runbook: docs/operations/alerts.md#quorateflowdropping
      - alert: QuorateFlowRefusing
        expr: max by (job, flow) (increase(quorate_flow_refused_total[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Flow {{ $labels.flow }} is refusing publishes"
          description: "Its backlog is full. About {{ $value | humanize }} publishes to the flow's topics were refused in five minutes."
          runbook: docs/operations/alerts.md#quorateflowrefusing
      # The part after `or` finds a counter that was above zero at its first scrape, which `increase` misses.
      - alert: QuorateFlowDeadLetters
        expr: sum by (job, flow) (increase(quorate_flow_messages_total{outcome="dead"}[1h]) > 0 or (quorate_flow_messages_total{outcome="dead"} > 0 unless last_over_time(quorate_flow_messages_total{outcome="dead"}[1h] offset 1h)))
        labels:
          severity: warning
        annotations:
          summary: "Flow {{ $labels.flow }} has new dead letters"
          description: "About {{ $value | humanize }} messages could not be written or carried in the last hour. Each is kept with its reason."
          runbook: docs/operations/alerts.md#quorateflowdeadletters
      - alert: QuorateFlowGap
        expr: sum by (job, flow) (increase(quorate_flow_gaps_total[1h]) > 0 or (quorate_flow_gaps_total > 0 unless last_over_time(quorate_flow_gaps_total[1h] offset 1h)))
        labels:
          severity: critical
        annotations:
          summary: "The database of flow {{ $labels.flow }} has lost rows"
          description: "The database came back without commits that it had confirmed. The cluster cannot deliver those messages again."
          runbook: docs/operations/alerts.md#quorateflowgap
      - alert: QuorateFlowReplicaDiffers
        expr: max by (job, flow) (quorate_flow_replica_differences) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The table of flow {{ $labels.flow }} differs on the replica"
          description: "The columns on the SQL Server replica are not those on the primary. The flow's status names the differences."
          runbook: docs/operations/alerts.md#quorateflowreplicadiffers

  - name: quorate-care
    rules:
      - alert: QuorateOnceNearlyFull
        expr: quorate_once_identifiers / quorate_once_identifiers_max >= 0.8
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} holds {{ $value | humanizePercentage }} of the identifiers that it can remember for once"
          description: "At the bound, the cluster refuses messages with a new identifier until old ones expire."
          runbook: docs/operations/alerts.md#quorateoncenearlyfull
      - alert: QuorateConfigurationBroken
        expr: quorate_configuration_broken == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} would not start again with its configuration"
          description: "The file on disk has been invalid for five minutes. The node still uses the last valid configuration."
          runbook: docs/operations/alerts.md#quorateconfigurationbroken
      - alert: QuorateBackupOld
        expr: time() - (max by (job) (quorate_backup_last_timestamp_seconds) > 0) > 2 * 86400 unless on (job) max by (job) (quorate_site_active) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: "No node has completed a backup since then."
          runbook: docs/operations/alerts.md#quoratebackupold
      - alert: QuorateRetainedGrowing
        expr: min by (job) (delta(quorate_retained_messages[1h])) > 5000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} retains {{ $value | humanize }} more topics than an hour ago"
          description: "Retained messages stay until they are deleted, and new subscribers to a wildcard get all of them."
          runbook: docs/operations/alerts.md#quorateretainedgrowing

  - name: quorate-process
    rules:
      - alert: QuorateMemoryHigh
        expr: process_resident_memory_bytes{job="quorate"} / on (job, instance) quorate_memory_limit_bytes > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its memory"
          description: "The kernel kills the process if it exceeds its limit."
          runbook: docs/operations/alerts.md#quoratememoryhigh
      - alert: QuorateMemoryNearlyFull
        expr: quorate_memory_pressure == 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is refusing clients and messages: its memory is nearly full"
          description: "More than 90 % of the memory budget is in use. The node resumes automatically below 85 %."
          runbook: docs/operations/alerts.md#quoratememorynearlyfull
      - alert: QuorateFilesHigh
        expr: process_open_fds{job="quorate"} / process_max_fds{job="quorate"} > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptors"
          description: "Each connection needs a file descriptor. When none are left, new connections wait in the kernel's queue."
          runbook: docs/operations/alerts.md#quoratefileshigh

  - name: quorate-publisher
    rules:
      - alert: QuoratePublisherDisconnected
        expr: max by (job, flow) (quorate_publisher_connected) == 0 unless on (job) max by (job) (quorate_site_active) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Publisher {{ $labels.flow }} has had no connection for five minutes"
          description: "Its events wait in the cluster, so machines are switched neither on nor off."
          runbook: docs/operations/alerts.md#quoratepublisherdisconnected
      - alert: QuoratePublisherConnectsFailing
        expr: sum by (job, flow) (increase(quorate_publisher_connection_failures_total[10m])) / sum by (job, flow) (increase(quorate_publisher_connection_attempts_total[10m])) > 0.1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of publisher {{ $labels.flow }} to connect have failed"
          description: "More than 10 % failed in the last ten minutes."
          runbook: docs/operations/alerts.md#quoratepublisherconnectsfailing
      - alert: QuoratePublisherPublishesFailing
        expr: sum by (job, flow) (increase(quorate_publisher_publish_failures_total[10m])) / sum by (job, flow) (increase(quorate_publisher_publishes_total[10m])) > 0.05
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The server of publisher {{ $labels.flow }} has refused {{ $value | humanizePercentage }} of its messages"
          description: "More than 5 % were refused in the last ten minutes."
          runbook: docs/operations/alerts.md#quoratepublisherpublishesfailing
      - alert: QuoratePublisherQueueOld
        expr: max by (job, flow) (quorate_flow_lag_seconds) > 900 and on (job, flow) quorate_publisher_connected
        labels:
          severity: critical
        annotations:
          summary: "A message of publisher {{ $labels.flow }} has waited for {{ $value | humanizeDuration }}"
          description: "The machine that it is meant for may be in the wrong state."
          runbook: docs/operations/alerts.md#quoratepublisherqueueold
      - alert: QuoratePublisherEventOverdue
        expr: max by (job, flow) (quorate_publisher_overdue_resources) > 0
        labels:
          severity: critical
        annotations:
          summary: "The server of publisher {{ $labels.flow }} keeps refusing the newest event of a resource"
          description: "The event has used up its retries. It is never given up, and the machine may be in the wrong state until it is taken."
          runbook: docs/operations/alerts.md#quoratepublishereventoverdue

  - name: quorate-sites
    rules:
      - alert: QuorateSiteLagging
        expr: max by (job) (quorate_site_lag_seconds) > 30
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The standby is {{ $value | humanizeDuration }} behind the active site"
          description: "If the active site is lost now, the standby may lack the messages of that time."
          runbook: docs/operations/alerts.md#quoratesitelagging
      - alert: QuorateSiteLinkDown
        expr: max by (job) (quorate_site_link_up) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of this site hears the other site"
          description: "The other site is down, or the link is cut. The standby gets no new messages."
          runbook: docs/operations/alerts.md#quoratesitelinkdown
      - alert: QuorateSiteRefilled
        expr: max by (job) (increase(quorate_site_refills_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "The standby had to be filled again"
          description: "It could not continue from the log of the active site. It cannot take over until the fill is complete."
          runbook: docs/operations/alerts.md#quoratesiterefilled
      - alert: QuorateSiteArbiterDown
        expr: max by (job) (quorate_site_arbiter_up) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "No node of this site can count on the arbiter"
          description: "The arbiter does not answer, or has no record of the two sites. If the link between the sites fails too, the active site stops."
          runbook: docs/operations/alerts.md#quoratesitearbiterdown
      - alert: QuorateSiteLowerTermMet
        expr: min by (job) (quorate_site_lower_term_age_seconds) < 3600
        labels:
          severity: critical
        annotations:
          summary: "The other site claimed to be active in a lower term"
          description: "It has not noticed that this site took over, and may hold acknowledged messages that this site lacks."
          runbook: docs/operations/alerts.md#quoratesitelowertermmet
