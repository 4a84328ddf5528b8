//! Keeps log filters working that name a module by its path in an earlier release.
//!
//! A log target is the path of the module that logs, so it changes when code moves.

const CRATE: &str = "quorate_server::";

/// Former module paths, each with a module that now logs its lines.
const MOVED: &[(&str, &str)] = &[
    ("apart", "watch::split_cluster"),
    ("boot", "disk::data_dir"),
    ("client_config", "worker::client_settings"),
    ("client_log", "status::client_log"),
    ("compaction", "disk::compaction"),
    ("connection_task", "clients::connection"),
    ("daemon", "serve::boot"),
    ("daemon", "serve::daemon"),
    ("daemon", "serve::first_start"),
    ("daemon", "serve::threads"),
    ("daemon::anew", "serve::recovery"),
    ("edge", "worker::drain"),
    ("event_loop", "worker::event_loop"),
    ("exit", "process::exit"),
    ("founding", "disk::founding"),
    ("founding", "peers::bootstrap"),
    ("join", "peers::join"),
    ("keeper", "disk::checkpoint_writer"),
    ("log_writer", "disk::log_writer"),
    ("logging", "process::logging"),
    ("lookout", "watch::sampler"),
    ("memory", "watch::memory"),
    ("net::listen_socket", "clients::listen_socket"),
    ("net::listener", "clients::listener"),
    ("net::peer_certificates", "peers::certificates"),
    ("notify", "serve::systemd"),
    ("reload", "admin::reload"),
    ("reload::disk", "serve::config_check"),
    ("repair", "disk::scrub"),
    ("repair", "peers::repair"),
    ("rescue", "disk::rescue"),
    ("room", "watch::disk_space"),
    ("snapshots", "disk::snapshots"),
    ("space", "disk::disk_full"),
    ("telemetry::exporter", "status::opentelemetry::exporter"),
    ("witness", "peers::witness"),
];

/// Adds a directive for each current module that a directive of `filter` selects by its former path.
pub fn expand(filter: &str) -> String {
    let mut named: Vec<(&str, &str)> = filter
        .split(',')
        .filter_map(|directive| directive.trim().strip_prefix(CRATE))
        .map(|directive| directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
        .filter(|(module, _)| !module.is_empty())
        .collect();
    // Of two directives for one target the later wins: so the more specific one comes later, and the filter itself last.
    named.sort_by_key(|(module, _)| module.len());
    let mut directives = Vec::new();
    for (module, rest) in named {
        let moved = MOVED.iter().filter(|(former, _)| former.starts_with(module));
        directives.extend(moved.map(|(_, current)| format!("{CRATE}{current}{rest}")));
    }
    directives.push(filter.to_owned());
    directives.join(",")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing_subscriber::EnvFilter;

    use super::*;

    #[test]
    fn former_paths_set_the_level_of_the_current_module() {
        for (filter, expected) in [
            ("info,quorate_server=debug", None),
            ("quorate_server::net::peer=debug", None),
            ("info,quorate_server::net=debug", Some("=debug")),
            ("quorate_server::net::listener", Some("=trace")),
            ("quorate_server::net::listener[span]=warn", Some("[span]=warn")),
            ("quorate_server::net::listener=off,quorate_server::net=debug", Some("=off")),
            ("quorate_server::clients::listener=warn,quorate_server::net=debug", Some("=warn")),
        ] {
            let parsed = EnvFilter::try_new(expand(filter)).unwrap().to_string();
            let found =
                parsed.split(',').find_map(|part| part.strip_prefix("quorate_server::clients::listener"));
            assert_eq!(found, expected, "{filter}");
        }
    }

    #[test]
    fn every_alias_names_an_existing_module() {
        for (_, current) in MOVED {
            let file = format!("src/{}.rs", current.replace("::", "/"));
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(file).is_file(), "{current}");
        }
    }
}
