//! `quorate pub`, `sub` and `rr` beside mosquitto's programs: the same arguments give the same output and the same exit code.
//!
//! What is meant to differ is in docs/operations/clients.md and not here. Without mosquitto's programs these tests say that they are skipped.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_tests::fault::lacking;
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, binary, wait_for};

/// What a program printed, and its exit code.
type Outcome = (String, Option<i32>);

/// Ours, or mosquitto's program of the same name.
fn program(name: &str, is_ours: bool) -> Command {
    if !is_ours {
        return Command::new(format!("mosquitto_{name}"));
    }
    let mut ours = Command::new(binary().unwrap());
    ours.arg(name);
    ours
}

fn run(mut command: Command, port: u16, arguments: &[&str], input: &str) -> Outcome {
    // A terminal's time zone and widths do not count.
    command.args(["-h", "127.0.0.1", "-p", &port.to_string()]).args(arguments).env("TZ", "UTC");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    // Who does not read it has ended, perhaps.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    (String::from_utf8_lossy(&output.stdout).into_owned(), output.status.code())
}

/// Both programs at once.
fn both(name: &str, port: u16, arguments: &[&str], input: &str) -> [Outcome; 2] {
    std::thread::scope(|scope| {
        let theirs = scope.spawn(|| run(program(name, false), port, arguments, input));
        [run(program(name, true), port, arguments, input), theirs.join().unwrap()]
    })
}

/// The time of day, which no two programs share.
fn without_time(outcome: Outcome) -> Outcome {
    let (printed, code) = outcome;
    let Some((before, rest)) = printed.split_once("\"tst\":\"") else { return (printed, code) };
    let after = rest.split_once('"').map_or("", |(_, after)| after);
    (format!("{before}{after}"), code)
}

#[test]
fn sub_prints_what_mosquitto_sub_prints() {
    if lacking("sub beside mosquitto_sub", &["mosquitto_sub"]) {
        return;
    }
    let cluster = Cluster::start("beside-sub", 1).unwrap();
    let port = cluster.node(0).mqtt_port;
    let mut publisher = Raw::connect(port, &Connect::transient("publisher")).unwrap().0;
    let kept: [(&str, &[u8]); 4] = [
        ("k/text", "größer als 5".as_bytes()),
        ("k/json", br#"{"on": true, "list": [1, 2, null]}"#),
        ("k/bytes", b"\x00\x01\xfe\xff%t"),
        ("k/lines", b"one\ntwo\n"),
    ];
    for (topic, payload) in kept {
        publisher.publish_acked(topic, payload, true).unwrap();
    }
    let one =
        |topic: &'static str, format: &'static str| vec!["-t", topic, "-C", "1", "-W", "5", "-F", format];
    let mut rows: Vec<Vec<&str>> = vec![
        vec!["-t", "k/text", "-C", "1", "-W", "5"],
        vec!["-t", "k/text", "-C", "1", "-W", "5", "-v"],
        vec!["-t", "k/text", "-C", "1", "-W", "5", "-N"],
        vec!["-t", "k/lines", "-C", "1", "-W", "5", "-v", "-N"],
        vec!["-t", "k/bytes", "-C", "1", "-W", "5", "-q", "2"],
        vec!["-t", "k/+", "-T", "k/json", "-T", "k/bytes", "-T", "k/lines", "-C", "1", "-W", "5", "-v"],
        vec!["-t", "k/text", "-C", "1", "-W", "5", "--retained-only"],
        vec!["-t", "k/text", "-R", "-W", "1"],
        vec!["-t", "nothing/here", "-W", "1"],
        vec!["-t", "k/text", "-E", "-W", "5"],
        vec!["-t", "k/text", "-V", "mqttv5", "-C", "1", "-W", "5", "-v"],
        vec!["-t", "k/text", "-V", "mqttv31", "-i", "old", "-C", "1", "-W", "5", "-v"],
        vec!["-t", "k/text", "-c", "-i", "kept-session", "-q", "1", "-C", "1", "-W", "5"],
    ];
    for format in [
        "%t %q %r %l",
        "%p",
        "%x",
        "%X",
        "%t|%p|%%|@@|\\\\",
        "\\t%t\\n\\a\\e\\r\\0",
        "[%20t] [%-20t] [%.3t]",
        "[%5l] [%05l] [%-5l]",
        "no sequence",
        "",
    ] {
        rows.push(one("k/json", format));
        rows.push(one("k/bytes", format));
    }
    rows.push(one("k/json", "%j"));
    rows.push(one("k/json", "%J"));
    for row in rows {
        let [ours, theirs] = both("sub", port, &row, "").map(without_time);
        assert_eq!(ours, theirs, "sub {row:?}");
    }
}

#[test]
fn pub_publishes_what_mosquitto_pub_publishes() {
    if lacking("pub beside mosquitto_pub", &["mosquitto_pub", "mosquitto_sub", "stdbuf"]) {
        return;
    }
    let cluster = Cluster::start("beside-pub", 1).unwrap();
    let port = cluster.node(0).mqtt_port;
    let file = cluster.dir().join("payload.bin");
    std::fs::write(&file, b"first\nsecond \x00\xff").unwrap();
    let file = file.to_str().unwrap();
    let five = ["-V", "5"];
    let rows: Vec<(Vec<&str>, &str, usize)> = vec![
        (vec!["-m", "text"], "", 1),
        (vec!["-m", "größer", "-q", "1"], "", 1),
        (vec!["-m", "twice", "-q", "2", "--repeat", "2", "--repeat-delay", "0.01"], "", 2),
        (vec!["-n"], "", 1),
        (vec!["-s"], "one\ntwo\n", 1),
        (vec!["-l"], "one\ntwo\nlast without an end", 3),
        (vec!["-l", "-q", "2"], "one\n\ntwo\n", 3),
        (vec!["-f", file, "-q", "1"], "", 1),
        (vec!["-m", "kept", "-r"], "", 1),
        (vec!["-m", "named", "-i", "a-name", "-k", "30", "-u", "me", "-P", "secret"], "", 1),
        (vec!["-m", "prefix", "-I", "a-prefix"], "", 1),
        (vec!["-m", "with a will", "--will-topic", "w", "--will-payload", "gone", "--will-qos", "1"], "", 1),
        ([&five[..], &["-m", "5", "-D", "publish", "content-type", "text/plain"]].concat(), "", 1),
        ([&five[..], &["-m", "5", "-D", "publish", "user-property", "a", "b c"]].concat(), "", 1),
        ([&five[..], &["-m", "5", "-D", "publish", "response-topic", "r", "-q", "1"]].concat(), "", 1),
        ([&five[..], &["-m", "5", "-D", "publish", "correlation-data", "data"]].concat(), "", 1),
        ([&five[..], &["-m", "5", "-D", "publish", "payload-format-indicator", "1"]].concat(), "", 1),
        ([&five[..], &["-m", "5", "-D", "publish", "message-expiry-interval", "5000"]].concat(), "", 1),
        (
            [&five[..], &["-m", "5", "-D", "connect", "session-expiry-interval", "5", "-i", "s"]].concat(),
            "",
            1,
        ),
    ];
    for (number, (arguments, input, messages)) in rows.iter().enumerate() {
        let published = |is_ours: bool| {
            // Own topics, so that nothing of the other program is taken for its own.
            let topic = format!("p{number}/{is_ours}");
            let seen = cluster.dir().join(format!("seen-{number}-{is_ours}"));
            let mut subscriber = subscriber(port, &topic, *messages, &seen);
            let all = [&["-t", &topic][..], arguments].concat();
            let (printed, code) = run(program("pub", is_ours), port, &all, input);
            assert!(subscriber.wait().unwrap().success(), "{arguments:?}: not all came");
            let seen = std::fs::read_to_string(seen).unwrap();
            let seen: Vec<String> =
                seen.lines().filter(|line| line.starts_with("SEEN")).map(str::to_owned).collect();
            (printed, code, seen)
        };
        assert_eq!(published(true), published(false), "pub {arguments:?}");
    }
}

/// Waits until it is subscribed, and then ends with so many messages.
fn subscriber(port: u16, topic: &str, messages: usize, seen: &Path) -> std::process::Child {
    // Otherwise it keeps what it says for itself until it ends.
    let mut command = Command::new("stdbuf");
    command.args([
        "-oL",
        "mosquitto_sub",
        "-h",
        "127.0.0.1",
        "-p",
        &port.to_string(),
        "-V",
        "5",
        "-q",
        "2",
        "-W",
        "10",
        "-d",
    ]);
    command.args(["-t", topic, "-C", &messages.to_string(), "-F", "SEEN %q %r %x|%C|%D|%F|%P|%R"]);
    let printed = std::fs::File::create(seen).unwrap();
    command.stdout(printed.try_clone().unwrap()).stderr(printed).stdin(Stdio::null());
    let child = command.spawn().unwrap();
    wait_for("subscribed", || std::fs::read_to_string(seen).ok()?.contains("Subscribed").then_some(()))
        .unwrap();
    child
}

#[test]
fn rr_asks_and_prints_as_mosquitto_rr_does() {
    if lacking("rr beside mosquitto_rr", &["mosquitto_rr"]) {
        return;
    }
    let cluster = Cluster::start("beside-rr", 1).unwrap();
    let port = cluster.node(0).mqtt_port;
    let mut responder = Raw::connect(port, &Connect::transient("responder")).unwrap().0;
    responder.subscribe("ask").unwrap();
    let rows: [&[&str]; 5] = [
        &["-m", "how warm"],
        &["-m", "how warm", "-v"],
        &["-n"],
        &["-V", "5", "-m", "how warm", "-q", "1"],
        &["-m", "how warm", "-F", "%t %x", "-N"],
    ];
    for row in rows {
        let mut asked = |is_ours: bool| {
            let answer = format!("answer/{is_ours}");
            let all = [&["-t", "ask", "-e", &answer, "-W", "10"][..], row].concat();
            let (printed, code) = std::thread::scope(|scope| {
                let asks = scope.spawn(|| run(program("rr", is_ours), port, &all, ""));
                let question = responder.receive().unwrap();
                let response = [b"to ", &question.payload[..]].concat();
                responder.publish_acked(&answer, &response, false).unwrap();
                asks.join().unwrap()
            });
            (printed.replace(&answer, "answer"), code)
        };
        let [ours, theirs] = [true, false].map(&mut asked);
        assert_eq!(ours, theirs, "rr {row:?}");
    }
}
