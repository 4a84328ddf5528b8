//! Definitions through the admin API: how changes are taken or refused, and where they last.
//!
//! Owns: the cases. Does not: check every key of a document, which the server's unit tests do, or the rights of clients.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_tests::access::{Administer, Through, change};
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, Serve, wait_for};
use serde_json::{Value, json};

const WRONG_PASSWORD: u8 = 0x86;

/// The format of `mosquitto_passwd`; no password is known for it.
fn imported_hash() -> String {
    format!("$7$101${}${}==", "A".repeat(16), "A".repeat(86))
}

fn get(node: &impl Administer, path: &str) -> Value {
    node.demand(&format!("GET {path}"), &Value::Null).unwrap()
}

fn post(node: &impl Administer, path: &str, body: &Value) -> Value {
    node.demand(&format!("POST {path}"), body).unwrap()
}

/// Status and code of an answer, as in `409 user_exists`, and its body.
fn refusal(node: &impl Administer, line: &str, body: &Value) -> (String, Value) {
    let answer = node.call(line, body).unwrap();
    (format!("{} {}", answer.status, answer.code()), answer.json().unwrap())
}

/// One field of each item of an array.
fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

fn login(port: u16, user: &str, password: &str) -> u8 {
    Raw::reason(port, &Connect::transient("probe").login(user, password)).unwrap()
}

fn leave_session(port: u16, connect: &Connect, filter: &str) {
    let (mut client, _) = Raw::connect(port, connect).unwrap();
    client.subscribe(filter).unwrap();
    client.disconnect().unwrap();
}

/// Defines something of each kind, ends in `enforce`, and returns the secret of the user bob.
fn define_a_plant(cluster: &Cluster) -> String {
    let issuer = json!({ "algorithm": "HS256", "secrets": [{ "fingerprint": "0123456789abcdef", "until": "2001-01-01T00:00:00Z" }] });
    cluster
        .apply(&[
            ("role", "sensor", json!({ "rules": ["allow publish plant/%u/#", "allow subscribe plant/#"] })),
            ("grant", "certificate", json!({ "roles": ["sensor"] })),
            ("topic", "plant/+/state", json!({ "payload_max": "1KiB" })),
            ("ban", "client:noisy", json!({ "reason": "floods" })),
            ("issuer", "retired", issuer),
        ])
        .unwrap();
    let secret = cluster.add_user("bob", &["sensor"]).unwrap();
    cluster.enforce().unwrap();
    secret
}

fn everything(node: &impl Administer) -> [Value; 2] {
    [get(node, "/v1/definitions"), get(node, "/v1/definitions/log")]
}

#[test]
fn change_with_problems_changes_nothing_and_lists_them_all() {
    let cluster = Cluster::start("definitions-atomic", 1).unwrap();
    let good = ("role", "sensor", json!({ "rules": ["allow publish a/#"] }));
    let wrong = change(&[
        good.clone(),
        ("role", "typo", json!({ "rules": ["allow publish a", "alow publish b"], "wyde": true })),
        ("user", "bob", json!({ "roles": ["sensor", "absent"], "password": "marked-password" })),
    ]);
    let (outcome, body) = refusal(&cluster, "POST /v1/definitions", &wrong);
    assert_eq!(outcome, "400 definitions_invalid");
    assert_eq!(column(&body["problems"], "name"), json!(["typo", "typo", "bob"]));
    assert_eq!(column(&body["problems"], "path"), json!([["rules", "1"], ["wyde"], ["roles", "1"]]));
    assert!(!body.to_string().contains("marked"), "{body}");

    let mut dry = change(&[good]);
    dry["dry_run"] = true.into();
    let added = json!([{ "kind": "role", "name": "sensor", "change": "added" }]);
    assert_eq!(post(&cluster, "/v1/definitions", &dry)["changes"], added);
    let [page, log] = everything(&cluster);
    assert_eq!(
        [&page["revision"], &page["definitions"], &log["records"]],
        [&json!(0), &json!([]), &json!([])]
    );

    cluster.add_user("amy", &[]).unwrap();
    let both = json!({ "names": ["zoe", "amy"] });
    assert_eq!(refusal(&cluster, "POST /v1/users", &both).0, "409 user_exists");
    assert_eq!(refusal(&cluster, "GET /v1/users/zoe", &Value::Null).0, "404 user_not_found");
    cluster.check_log().unwrap();
}

#[test]
fn same_definitions_again_make_no_revision_and_show_no_hash() {
    let cluster = Cluster::start("definitions-again", 1).unwrap();
    define_a_plant(&cluster);
    let users = [
        ("user", "amy", json!({ "password": "marked-password" })),
        ("user", "cy", json!({ "password": "marked-password", "scram": true })),
        ("user", "dee", json!({ "credentials": [{ "verifier": imported_hash() }] })),
    ];
    let revision = cluster.apply(&users).unwrap();
    assert_eq!(cluster.apply(&users).unwrap(), revision);
    for user in ["amy", "cy"] {
        assert_eq!(login(cluster.node(0).mqtt_port, user, "marked-password"), 0);
    }

    let [page, log] = everything(&cluster);
    let kinds = quorate_api::definitions::KINDS;
    let written_back =
        post(&cluster, "/v1/definitions", &json!({ "prune": kinds, "definitions": page["definitions"] }));
    assert_eq!([&written_back["revision"], &written_back["changes"]], [&json!(revision), &json!([])]);
    let shown = format!("{page}{log}{}", cluster.log().unwrap());
    for secret in ["marked", "$argon2id$", "$secret$", "$7$", "SCRAM-SHA-256$", "sha256:"] {
        assert!(!shown.contains(secret), "{secret} in {shown}");
    }
    let record = &log["records"][0];
    let what = "added user amy; added user cy; added user dee";
    assert_eq!([&record["who"], &record["from"], &record["what"]], ["harness", "127.0.0.1 via n1", what]);
}

#[test]
fn large_change_is_taken_whole_and_listed_in_pages() {
    let cluster = Cluster::start("definitions-large", 1).unwrap();
    let document = json!({ "credentials": [{ "verifier": imported_hash() }] });
    let names: Vec<String> = (0..25_001).map(|number| format!("u{number:05}")).collect();
    let users: Vec<_> = names.iter().map(|name| ("user", name.as_str(), document.clone())).collect();
    assert_eq!(refusal(&cluster, "POST /v1/definitions", &change(&users)).0, "413 change_too_large");
    cluster.apply(&users[..2_500]).unwrap();

    let (mut listed, mut after) = (Vec::new(), String::new());
    loop {
        let page = get(&cluster, &format!("/v1/definitions?kind=user&prefix=u01&limit=400{after}"));
        assert_eq!(page["total"], 1_000);
        listed.extend(column(&page["definitions"], "name").as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(listed, names[1_000..2_000]);
    assert_eq!(get(&cluster, "/v1/definitions?kind=user&name=u00007")["total"], 1);
    assert_eq!(get(&cluster, "/v1/definitions?kind=user&name=u0000")["total"], 0);
}

#[test]
fn later_administrators_are_told_the_revision_that_they_missed() {
    let cluster = Cluster::start("definitions-race", 3).unwrap();
    let at_once = |body: &(dyn Fn(usize) -> Value + Sync)| -> Vec<(String, Value)> {
        std::thread::scope(|scope| {
            let cluster = &cluster;
            let send = |number| {
                scope.spawn(move || {
                    refusal(&Through(cluster, number % 3), "POST /v1/definitions", &body(number))
                })
            };
            let senders: Vec<_> = (0..6).map(send).collect();
            senders.into_iter().map(|sender| sender.join().unwrap()).collect()
        })
    };
    let role = |number: usize| change(&[("role", &format!("r{number}"), json!({}))]);

    let answers = at_once(&|number| json!({ "revision": 0, "definitions": role(number)["definitions"] }));
    let (won, lost): (Vec<_>, Vec<_>) = answers.iter().partition(|(outcome, _)| outcome.starts_with("200"));
    assert_eq!(won.len(), 1, "{answers:?}");
    let what = format!("added role {}", won[0].1["changes"][0]["name"].as_str().unwrap());
    for (outcome, body) in lost {
        assert_eq!(outcome, "409 revision_missed");
        assert_eq!([&body["missed"]["revision"], &body["missed"]["what"]], [&json!(1), &json!(what)]);
    }

    // Without a revision, each node tries again, and nobody's change is lost.
    let answers = at_once(&|number| role(10 + number));
    assert!(answers.iter().all(|(outcome, _)| outcome.starts_with("200")), "{answers:?}");
    let newest = get(&cluster, "/v1/definitions/log?limit=4");
    assert_eq!(column(&newest["records"], "revision"), json!([7, 6, 5, 4]));
    let oldest = get(&cluster, &format!("/v1/definitions/log?before={}", newest["next"]));
    assert_eq!([&column(&oldest["records"], "revision"), &oldest["next"]], [&json!([3, 2, 1]), &Value::Null]);
    cluster.check_log().unwrap();
}

#[test]
fn node_never_answers_a_change_from_stale_definitions() {
    let cluster = Cluster::start("definitions-stale", 3).unwrap();
    let disabled = |disabled: bool| [("user", "bob", json!({ "disabled": disabled }))];
    cluster.apply(&disabled(true)).unwrap();
    cluster.signal(2, "STOP").unwrap();
    wait_for("a change without n3", || cluster.apply(&disabled(false)).ok()).unwrap();

    // n3 still has bob as disabled, and nobody can tell it otherwise.
    (0..2).for_each(|place| cluster.signal(place, "STOP").unwrap());
    cluster.signal(2, "CONT").unwrap();
    let alone = refusal(&Through(&cluster, 2), "POST /v1/definitions", &change(&disabled(true)));
    (0..2).for_each(|place| cluster.signal(place, "CONT").unwrap());
    assert_eq!(alone.0, "503 undecided");

    wait_for("a change through n3", || Through(&cluster, 2).apply(&disabled(true)).ok()).unwrap();
    wait_for("n1 to have it", || (get(&cluster, "/v1/users/bob")["disabled"] == true).then_some(())).unwrap();
    assert_eq!(get(&Through(&cluster, 2), "/v1/definitions")["revision"], 3);
}

#[test]
fn no_change_locks_administrators_out() {
    let cluster = Cluster::start("definitions-lockout", 1).unwrap();
    let enforce = change(&[("policy", "settings", json!({ "mode": "enforce" }))]);
    assert_eq!(refusal(&cluster, "POST /v1/definitions", &enforce).0, "403 enforce_needs_token");
    define_a_plant(&cluster);

    for last in [change(&[("token", "harness", json!({ "role": "viewer" }))]), json!({ "prune": ["token"] })]
    {
        assert_eq!(refusal(&cluster, "POST /v1/definitions", &last).0, "409 last_administrator");
    }
    post(
        &cluster,
        "/v1/definitions",
        &json!({ "prune": ["user", "role", "grant", "topic", "ban", "issuer"] }),
    );
    let page = get(&cluster, "/v1/definitions");
    assert_eq!(
        [&page["mode"], &column(&page["definitions"], "kind")],
        [&json!("enforce"), &json!(["policy", "token"])]
    );

    cluster.add_token("ada", "admin").unwrap();
    cluster.apply(&[("token", "harness", Value::Null)]).unwrap();
    assert_eq!(cluster.call("GET /v1/definitions", &Value::Null).unwrap().status, 401);
}

#[test]
fn rotation_overlaps_and_removal_deletes_the_sessions_of_the_user_alone() {
    let cluster = Cluster::start("definitions-users", 3).unwrap();
    let port = |place: usize| cluster.node(place).mqtt_port;
    let first = define_a_plant(&cluster);
    let rotate = |overlap_s: u64| {
        let rotated = post(&cluster, "/v1/users/bob/rotate", &json!({ "overlap_s": overlap_s }));
        rotated["secret"].as_str().unwrap().to_owned()
    };
    let second = rotate(3_600);
    assert_eq!(login(port(2), "bob", &first), 0);
    let shown = get(&cluster, "/v1/users/bob");
    let present = |field| [0, 1].map(|place| shown["credentials"][place][field].is_string());
    assert_eq!([present("until"), present("last_used")], [[true, false]; 2], "{shown}");
    assert_eq!(login(port(1), "bob", &second), 0);
    let third = rotate(0);
    assert_eq!(
        [&first, &second, &third].map(|secret| login(port(1), "bob", secret)),
        [WRONG_PASSWORD, WRONG_PASSWORD, 0]
    );

    let others = cluster.add_users(&["amy".to_owned(), "cy".to_owned()], &["sensor"]).unwrap();
    for (client_id, user, secret) in
        [("k1", "bob", &third), ("k2", "bob", &third), ("bob", "amy", &others[0]), ("k3", "cy", &others[1])]
    {
        leave_session(port(0), &Connect::durable(client_id).login(user, secret), "plant/#");
    }
    let sessions = || column(&get(&cluster, "/v1/sessions?online=false")["sessions"], "client_id");
    let wait_for_sessions =
        |left: Value| wait_for("the sessions", || (sessions() == left).then_some(())).unwrap();
    wait_for_sessions(json!(["bob", "k1", "k2", "k3"]));
    for (answer, count) in [
        (cluster.demand("DELETE /v1/users/bob", &Value::Null).unwrap(), 2),
        (post(&cluster, "/v1/definitions", &change(&[("user", "cy", Value::Null)])), 1),
    ] {
        // On a slow machine the answer does not wait for the purge.
        assert_eq!(answer["sessions_purged"], if answer["purging"] == true { 0 } else { count }, "{answer}");
    }
    wait_for_sessions(json!(["bob"]));
    assert_eq!(refusal(&cluster, "DELETE /v1/users/bob", &Value::Null).0, "404 user_not_found");
    cluster.check_log().unwrap();
}

#[test]
fn report_test_and_explanation_name_the_rule() {
    let mut cluster = Cluster::start("definitions-report", 3).unwrap();
    cluster.add_role("reader", &["allow subscribe a/#", "deny publish a/#"]).unwrap();
    let secret = cluster.add_user("bob", &["reader"]).unwrap();
    let bob = Connect::durable("k").login("bob", &secret);
    let access = |cluster: &Cluster| {
        let subscriptions = get(cluster, "/v1/sessions/k")["session"]["subscriptions"].clone();
        subscriptions.is_array().then(|| column(&subscriptions, "access"))
    };
    ["a/1", "b"].iter().for_each(|filter| leave_session(cluster.node(0).mqtt_port, &bob, filter));
    wait_for("no decisions in open", || access(&cluster).filter(|access| *access == json!([null, null])))
        .unwrap();
    cluster.set_mode("report").unwrap();
    let decisions = access(&cluster).unwrap();
    assert_eq!(column(&decisions, "allowed"), json!([true, false]));
    assert_eq!(column(&decisions, "rule"), json!(["allow subscribe a/#", null]));

    let question = json!({ "user": "bob", "action": "publish", "topic": "a/1" });
    let answer = post(&cluster, "/v1/policy/test", &question);
    assert_eq!([&answer["mode"], &answer["decision"]["rule"]], ["report", "deny publish a/#"]);

    for place in [1, 2] {
        let connect = Connect::transient("p").login("bob", &secret);
        Raw::connect(cluster.node(place).mqtt_port, &connect)
            .unwrap()
            .0
            .publish_acked("a/1", b"", false)
            .unwrap();
    }
    let row = wait_for("both refusals", || {
        let report = get(&cluster, "/v1/policy/report");
        report["refusals"]
            .as_array()?
            .iter()
            .find(|row| row["action"] == "publish" && row["count"] == 2)
            .cloned()
    });
    let row = row.unwrap();
    assert_eq!([&row["nodes"], &row["enforced"]], [&json!(["n2", "n3"]), &json!(false)]);
    assert_eq!(row["reason"], answer["decision"]["reason"]);
    cluster.kill(2).unwrap();
    assert_eq!(get(&cluster, "/v1/policy/report")["missing_nodes"], json!(["n3"]));
}

#[test]
fn definitions_survive_restarts_and_reach_a_joining_node() {
    let mut cluster = Cluster::start("definitions-restart", 3).unwrap();
    cluster.prepare(1).unwrap();
    let secret = define_a_plant(&cluster);
    let before = everything(&cluster);
    // One node stops in order, and the others crash.
    cluster.stop(0).unwrap();
    (1..3).for_each(|place| cluster.kill(place).unwrap());
    for places in [0..3, 3..4] {
        places.clone().for_each(|place| cluster.restart(place).unwrap());
        for place in places {
            cluster.wait_ready(place).unwrap();
            assert_eq!(everything(&Through(&cluster, place)), before, "node {place}");
            let port = cluster.node(place).mqtt_port;
            assert_eq!([login(port, "bob", &secret), login(port, "bob", "wrong")], [0, WRONG_PASSWORD]);
        }
    }
    assert_eq!(Through(&cluster, 3).apply(&[("role", "new", json!({}))]).unwrap() - 1, before[0]["revision"]);
}

#[test]
fn share_group_keeps_the_messages_of_a_member_that_lost_its_right() {
    const SHARE: &str = "$share/workers/jobs";
    let cluster = Cluster::start("definitions-share", 1).unwrap();
    let port = cluster.node(0).mqtt_port;
    let rules = ["allow subscribe jobs", "allow publish jobs"];
    let [revoked, heir] = ["revoked", "heir"].map(|name| {
        cluster.add_role(name, &rules).unwrap();
        Connect::durable(name).login(name, &cluster.add_user(name, &[name]).unwrap())
    });
    cluster.enforce().unwrap();
    [&revoked, &heir].into_iter().for_each(|connect| leave_session(port, connect, SHARE));
    let publisher = Connect { login: heir.login.clone(), ..Connect::transient("publisher") };
    let (mut publisher, _) = Raw::connect(port, &publisher).unwrap();
    (0..20).for_each(|job| publisher.publish_acked("jobs", &[job], false).unwrap());

    // The group hands its queue to the first member that returns.
    cluster.add_role("revoked", &[]).unwrap();
    let (mut first, _) = Raw::connect(port, &revoked).unwrap();
    assert!(first.subscribe(SHARE).is_err());
    let (mut second, _) = Raw::connect(port, &heir).unwrap();
    let mut jobs: Vec<u8> = (0..20).map(|_| second.receive().unwrap().payload[0]).collect();
    jobs.sort_unstable();
    assert_eq!(jobs, (0..20).collect::<Vec<u8>>());
}

#[test]
fn definitions_survive_backup_and_restore() {
    let mut node = Serve::new("definitions-restored").unwrap();
    let cluster = Cluster::start("definitions-backup", 1).unwrap();
    let secret = define_a_plant(&cluster);
    let before = everything(&cluster);
    let taken = cluster.operate(0, &["backup", &node.dir().join("backup").to_string_lossy()]).unwrap();
    assert!(taken.status.success(), "{taken:?}");
    cluster.add_role("later", &[]).unwrap();

    let check: Value =
        serde_json::from_slice(&node.run("restore backup --check --output json").unwrap().stdout).unwrap();
    let port = node.admin().rsplit(':').next().unwrap().parse::<u16>().unwrap() - 1;
    let sections = format!(
        "[cluster]\npartitions = {}\n[[listener]]\nbind = \"127.0.0.1:{port}\"\n",
        check["partitions"]
    );
    node.configure(&sections).unwrap();
    let restored = node.run("restore backup --config quorate.toml").unwrap();
    assert!(restored.status.success(), "{restored:?}");
    node.start(&sections).unwrap();

    assert_eq!(node.call("GET /v1/definitions", &Value::Null).unwrap().status, 401);
    std::fs::copy(cluster.token_file(), node.token_file()).unwrap();
    assert_eq!(everything(&node), before);
    assert_eq!([login(port, "bob", &secret), login(port, "bob", "wrong")], [0, WRONG_PASSWORD]);
    assert_eq!(node.apply(&[("role", "new", json!({}))]).unwrap() - 1, before[0]["revision"]);
}

#[test]
fn user_removed_while_a_node_is_down_loses_its_sessions_too() {
    let mut cluster = Cluster::start("definitions-purge-behind", 3).unwrap();
    let secret = define_a_plant(&cluster);
    let port = cluster.ports_from(0)[0];
    for client_id in ["k1", "k2", "k3", "k4"] {
        leave_session(port, &Connect::durable(client_id).login("bob", &secret), "plant/#");
    }
    cluster.kill(2).unwrap();
    assert_eq!(cluster.demand("DELETE /v1/users/bob", &Value::Null).unwrap()["existed"], true);
    let is_empty = |page: Value| page["sessions"] == json!([]) && page["missing_partitions"][0].is_null();
    let listed = || cluster.demand("GET /v1/sessions", &Value::Null).ok();
    wait_for("the purge", || listed().is_some_and(is_empty).then_some(())).unwrap();
}

#[test]
fn user_rotate_under_load_fails_no_publish_and_the_old_secret_is_dead_after_its_end() {
    let cluster = Cluster::start("definitions-rotate", 3).unwrap();
    let (old, ports) = (define_a_plant(&cluster), cluster.ports_from(0));
    let (secret, stop, rounds) = (Mutex::new(old.clone()), AtomicBool::new(false), AtomicUsize::new(0));
    let publish = || {
        for port in ports.iter().cycle().take_while(|_| !stop.load(Ordering::SeqCst)) {
            let secret = secret.lock().unwrap().clone();
            let (mut raw, _) =
                Raw::connect(*port, &Connect::transient("pump").login("bob", &secret)).unwrap();
            (0..5).for_each(|_| raw.publish_acked("plant/bob/level", b"7", false).unwrap());
            raw.disconnect().unwrap();
            rounds.fetch_add(1, Ordering::SeqCst);
        }
    };
    let under_load = || {
        let wanted = rounds.load(Ordering::SeqCst) + 2 * ports.len();
        wait_for("publishes on every node", || (rounds.load(Ordering::SeqCst) >= wanted).then_some(()))
            .unwrap();
    };
    let operate = || {
        under_load();
        let rotated = cluster.operate(0, &["user", "rotate", "bob", "--overlap", "1h"]).unwrap();
        assert!(rotated.status.success(), "{rotated:?}");
        under_load();
        *secret.lock().unwrap() = String::from_utf8(rotated.stdout).unwrap().trim().to_owned();
        under_load();

        let stored = get(&cluster, "/v1/users/bob")["credentials"].clone();
        let ended =
            json!([{ "id": stored[0]["id"], "until": "2001-01-01T00:00:00Z" }, { "id": stored[1]["id"] }]);
        cluster.apply(&[("user", "bob", json!({ "roles": ["sensor"], "credentials": ended }))]).unwrap();
        assert!(ports.iter().all(|port| login(*port, "bob", &old) == WRONG_PASSWORD));
        under_load();
    };
    std::thread::scope(|scope| {
        scope.spawn(publish);
        let outcome = scope.spawn(operate).join();
        stop.store(true, Ordering::SeqCst);
        outcome.unwrap();
    });
}

#[test]
fn cluster_definitions_count_from_the_first_start_and_only_then_and_wrong_ones_stop_the_node() {
    let mut node = Serve::new("definitions-first-start").unwrap();
    let (dir, port) = (node.dir().to_owned(), node.port);
    let sections =
        format!("[cluster]\ndefinitions = [\"access.toml\"]\n[[listener]]\nbind = \"127.0.0.1:{port}\"\n");
    let sections = format!("token_file = \"token\"\n{sections}");
    let define = |role: &str| {
        let user = format!("[user.bob]\nroles = [\"{role}\"]\npassword_file = \"password\"\n");
        std::fs::write(
            dir.join("access.toml"),
            format!("[policy]\nmode = \"enforce\"\n[role.sensor]\n{user}"),
        )
        .unwrap();
    };
    std::fs::write(dir.join("token"), "t".repeat(64)).unwrap();
    std::fs::write(dir.join("password"), "chosen").unwrap();

    define("misspelt");
    assert!(node.start(&sections).is_err(), "the node became ready");
    assert_eq!(node.wait().unwrap().code(), Some(78));
    assert!(node.log().unwrap().contains("access.toml:5:10"), "{}", node.log().unwrap());

    for role in ["sensor", "misspelt"] {
        define(role);
        node.start(&sections).unwrap();
        assert_eq!(
            ["wrong", "chosen"].map(|password| login(port, "bob", password)),
            [WRONG_PASSWORD, 0],
            "{role}"
        );
        node.signal("TERM").unwrap();
        assert!(node.wait().unwrap().success());
    }
}
