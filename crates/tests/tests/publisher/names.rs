//! Names that would break a topic or JSON, judged by Mosquitto and jq.

use std::process::Command;

use quorate_tests::fault::lacking;
use quorate_tests::publisher::{FLOW, Makerspace, post};
use serde_json::json;

const PARTS: [&str; 25] = [
    "/",
    "+",
    "#",
    "$SYS",
    "\"",
    "\\",
    "\\u0041",
    "\0",
    "\n",
    "\r\n",
    "\t",
    "\u{1b}[2J",
    "\u{7f}",
    "\u{85}",
    "\u{2028}",
    "\u{fdd0}",
    "\u{ffff}",
    "\u{10fffe}",
    "\u{feff}",
    "{{id}}",
    "\"}, \"on\": true, \"a\": {\"",
    "&amp;<",
    "%2F",
    "🪚 Säge",
    " ",
];

/// Each part alone, then pairs, and every twentieth name long.
fn name(number: usize) -> String {
    let (first, second) = (PARTS[number % 25], PARTS[(number / 25 + number * 7) % 25]);
    match number {
        0..25 => first.to_owned(),
        _ if number.is_multiple_of(20) => format!("{first}{second}{number}").repeat(300),
        _ => format!("{first}{second}{number}"),
    }
}

#[test]
fn five_hundred_hostile_names_make_topics_that_mosquitto_takes_and_json_that_jq_reads() {
    if lacking("hostile names", &["jq"]) {
        return;
    }
    let Some(space) = Makerspace::start("publisher-names", 1, "").unwrap() else { return };
    let message = r#"{"name": "{{name}}", "user": {"name": "{{{user.name}}}", "id": {{user.id}} } }"#;
    space
        .define(1, &json!({ "inUseTopic": "{{name}}/{{{user.name}}}/status", "inUseMessage": message }))
        .unwrap();
    let expected = Vec::from_iter(
        (0..500).map(name).map(|name| json!({ "name": name, "user": { "name": name, "id": name } })),
    );
    for values in &expected {
        post(
            &space.cluster,
            0,
            1,
            &json!({ "event": "started", "name": values["name"], "user": values["user"] }),
        )
        .unwrap();
    }
    let received = space.machine.wait_received(500).unwrap();
    let status = space.cluster.wait_flow(FLOW, "to count", |status| status.counts.sent == 500).unwrap();
    assert_eq!((status.counts.refusals, status.counts.disconnects), (0, 0));
    let mut jq = Command::new("jq");
    jq.args(["--slurp", "."]);
    for (number, message) in received.iter().enumerate() {
        assert_eq!(message.topic.as_ref().unwrap().levels().count(), 3, "{number}");
        let file = space.cluster.dir().join(format!("{number}.json"));
        std::fs::write(&file, &message.payload).unwrap();
        jq.arg(file);
    }
    let output = jq.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(serde_json::from_slice::<Vec<serde_json::Value>>(&output.stdout).unwrap() == expected);
}
