//! Nodes that are to be one cluster and are not, and nodes that have not started yet: each says so, and what helps.

use std::io::{Read, Write};

use super::*;
use crate::process::exit::ExitCode;

/// Starts a node as its packaged configuration does, alone, and ends it.
fn run_alone(config: &Config) {
    let mut alone = config.clone();
    (alone.peer, alone.cluster.bootstrap) = (None, Vec::new());
    let node = Running::start(&alone);
    node.wait_until_ready();
    node.stop();
}

#[test]
fn node_in_another_cluster_takes_no_clients_and_joins_without_its_data() {
    let folder = TestFolder::new();
    let configs = three(&folder);
    configs[..2].iter().for_each(run_alone);
    let mut nodes: Vec<Running> = std::thread::scope(|scope| {
        let starting: Vec<_> = configs.iter().map(|config| scope.spawn(|| Running::start(config))).collect();
        starting.into_iter().map(|node| node.join().unwrap()).collect()
    });
    // The third one joined the first or the second, whoever answered.
    let place = wait_for(|| {
        let answers = nodes.iter().map(|node| http_get(node.addresses().admin, "/readyz"));
        let apart: Vec<bool> =
            answers.map(|(status, body)| status == 503 && body.contains("it takes no clients")).collect();
        let ready = nodes.iter().filter(|node| http_get(node.addresses().admin, "/readyz").0 == 200).count();
        apart
            .iter()
            .position(|apart| *apart)
            .filter(|_| ready == 2)
            .ok_or("one node to be apart, and two to be ready")
    });
    assert!(place < 2);
    let node = nodes.remove(place);
    let refused = std::net::TcpStream::connect(node.mqtt()).unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
    let (_, why) = http_get(node.addresses().admin, "/v1/why");
    assert!(why.contains("\"other_cluster\"") && why.contains("move its data away (mv "), "{why}");
    wait_until("the others to tell of it", || {
        http_get(nodes[0].addresses().admin, "/v1/why").1.contains("\"nodes_apart\"")
    });
    node.stop();

    // What the node says that helps.
    let data = &configs[place].node.data_dir;
    std::fs::rename(data, data.with_extension("kept")).unwrap();
    let node = Running::start(&configs[place]);
    node.wait_until_ready();
    assert_eq!(state(&node).cluster_id, state(&nodes[0]).cluster_id);
    node.stop();
    nodes.into_iter().for_each(Running::stop);
}

#[test]
fn node_that_waits_for_the_other_first_ones_says_so() {
    let folder = TestFolder::new();
    let mut configs = three(&folder);
    let mut first = configs.remove(0);
    first.admin.bind = loopback(free_ports(1)[0]);
    let runtime = runtime();
    let (stop, stopped) = watch::channel(false);
    std::thread::scope(|scope| {
        // Dropped with this closure, so that the node ends if an assertion fails.
        let stop = stop;
        let starting = scope.spawn(|| Daemon::start(&first, runtime.handle(), stopped));
        let (status, body) = wait_for(|| {
            std::net::TcpStream::connect(first.admin.bind).or(Err("the admin port"))?;
            Some(http_get(first.admin.bind, "/readyz"))
                .filter(|(_, body)| body.contains("n2 at "))
                .ok_or("an answer that names n2")
        });
        assert!(status == 503 && body.contains("\"started\"") && body.contains("n3 at "), "{body}");
        assert_eq!(http_get(first.admin.bind, "/livez").0, 200);
        let (status, body) = http_get(first.admin.bind, "/v1/cluster/state");
        assert!(status == 503 && body.contains("first start waits for the other listed nodes"), "{body}");
        stop.send_replace(true);
        assert!(matches!(starting.join().unwrap(), Err(StartError::Stopped)));
    });
}

#[test]
fn admin_connection_from_before_the_start_reaches_the_running_node() {
    let folder = TestFolder::new();
    let mut configs = three(&folder);
    let admin = loopback(free_ports(1)[0]);
    configs[0].admin.bind = admin;
    std::thread::scope(|scope| {
        let first = scope.spawn(|| Running::start(&configs[0]));
        let mut stream = wait_for(|| std::net::TcpStream::connect(admin));
        // The answer to HEAD has no body, so it ends with the empty line.
        let mut status_of = |path: &str| {
            write!(stream, "HEAD {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
            let (mut head, mut byte) = (String::new(), [0]);
            while !head.ends_with("\r\n\r\n") {
                stream.read_exact(&mut byte).unwrap();
                head.push(char::from(byte[0]));
            }
            head.split(' ').nth(1).unwrap().to_owned()
        };
        let before = status_of("/metrics");
        let others = [&configs[1], &configs[2]].map(|config| scope.spawn(|| Running::start(config)));
        assert_eq!(before, "503");
        wait_until("the routes of the running node", || {
            assert_eq!(status_of("/livez"), "200");
            status_of("/metrics") == "200"
        });
        let nodes: Vec<Running> =
            others.into_iter().chain([first]).map(|node| node.join().unwrap()).collect();
        nodes.into_iter().for_each(Running::stop);
    });
}

#[test]
fn first_nodes_with_other_settings_name_the_keys() {
    let folder = TestFolder::new();
    let mut configs = three(&folder);
    configs[1].cluster.partitions = 5;
    let runtime = runtime();
    let (_stop, stopped) = watch::channel(false);
    let start = |config: &Config| Daemon::start(config, runtime.handle(), stopped.clone());
    let start = &start;
    let errors: Vec<String> = std::thread::scope(|scope| {
        let starting: Vec<_> = configs[..2].iter().map(|config| scope.spawn(move || start(config))).collect();
        starting.into_iter().map(|node| node.join().unwrap().err().unwrap().to_string()).collect()
    });
    assert!(errors[0].contains("cluster.partitions is 2 here and 5 there"), "{errors:?}");
    assert!(errors[1].contains("cluster.partitions is 5 here and 2 there"), "{errors:?}");
}

#[test]
fn folder_that_cannot_be_used_is_named_with_its_remedy() {
    let folder = std::path::Path::new("/var/lib/quorate/data");
    let error = |kind| {
        let source = std::io::Error::from(kind);
        let error = BootError::Identity(quorate_storage::IdentityError::Io { operation: "lock", source });
        error.in_folder(folder)
    };
    for (kind, code, remedy) in [
        (std::io::ErrorKind::PermissionDenied, ExitCode::Unavailable, "chown"),
        (std::io::ErrorKind::ReadOnlyFilesystem, ExitCode::Unavailable, "read-only"),
        (std::io::ErrorKind::Other, ExitCode::Disk, "check the disk"),
    ] {
        let error = error(kind);
        let text = error.to_string();
        assert!(text.contains("/var/lib/quorate/data") && text.contains(remedy), "{text}");
        assert_eq!(error.exit_code(), code, "{text}");
    }
    let locked = BootError::Identity(quorate_storage::IdentityError::Locked).in_folder(folder);
    assert!(matches!(locked, BootError::Identity(_)), "its text says all");
}
