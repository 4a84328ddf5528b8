//! A flow into PostgreSQL continues by itself after both kinds of switch, and a replay of the rest adds only what is missing.

use quorate_tests::flows::{Database, Postgres};
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::{Cluster, wait_for};

use super::lost::lose;
use super::switch::switch;
use super::traffic::{Numbers, Traffic, assert_same, firsts, numbers};
use super::{FULL, SINGLE};

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_flow() {
    write_through_switches("site_flow", FULL, 10, 500);
}

#[test]
fn flow_continues_through_both_kinds_of_switch() {
    write_through_switches("flow_of_sites", SINGLE, 2, 100);
}

fn write_through_switches(test: &str, plan: Plan, switches: usize, rate: usize) {
    let Some(database) = Postgres::start(test).unwrap() else { return };
    let mut sites = Sites::start(test, plan).unwrap();
    database.sql("CREATE TABLE plant (id bigserial PRIMARY KEY, n bigint, topic varchar(100))").unwrap();
    let columns = r#"{ n = { from = "payload", type = "integer" }, topic = "topic" }"#;
    let keys = format!("from = {{ topics = [\"plant/#\"] }}\n{}\ncolumns = {columns}", database.to("plant"));
    sites.site(0).add_flow("plant", &keys, &database).unwrap();
    let (mut expected, mut replayed) = (Numbers::new(), 0);
    for round in 0..switches {
        let (active, name) = (round % 2, format!("plant/{round}"));
        // Each site is lost in turn: planned, lost, lost, planned.
        if matches!(round % 4, 1 | 2) {
            replayed += lose_and_replay(&mut sites, active, (&name, rate), &database, &mut expected);
        } else {
            let traffic = Traffic::start(&name, &sites.mqtt_ports(), rate);
            traffic.wait_progress(rate / 4);
            switch(&sites, active);
            let has_no_worker = || sites.site(active).flow_child(0, "plant").is_none().then_some(());
            wait_for("the standby to end its worker", has_no_worker).unwrap();
            traffic.wait_progress(rate / 4);
            let records = traffic.finish();
            expected.extend(records.iter().flat_map(|record| record.topics()));
            wait_written(&sites, 1 - active, &database, &expected);
            let mut written = rows(&database);
            // QoS 1 may repeat when an overloaded node has dropped a publisher.
            for record in records.iter().step_by(2).filter(|record| record.connections > 2) {
                for (topic, sent) in record.topics() {
                    assert_same(&firsts(&written[&topic]), &sent, &topic);
                    expected.extend(written.remove_entry(&topic));
                }
            }
        }
        assert_rows(&database, &expected);
    }
    assert_eq!(database.count("quorate_dead").unwrap(), 0);
    sites.check_logs().unwrap();
    let count = database.count("plant WHERE n >= 0").unwrap();
    println!(
        "{test}: {switches} switches of both kinds, {count} rows in order, each once; replays added {replayed}"
    );
}

/// Returns how many rows the replay has added.
fn lose_and_replay(
    sites: &mut Sites,
    active: usize,
    (name, rate): (&str, usize),
    database: &Postgres,
    expected: &mut Numbers,
) -> u64 {
    // The old site writes only a part of its rest: the database puts later numbers off.
    let limit = rate * 5 / 8;
    database
        .sql(&format!(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
             IF NEW.n > {limit} THEN RAISE EXCEPTION 'later' USING ERRCODE = 'serialization_failure'; END IF; RETURN NEW; END $$; \
             CREATE TRIGGER refuse BEFORE INSERT ON plant FOR EACH ROW EXECUTE FUNCTION refuse()"
        ))
        .unwrap();
    let witness = neighbour_of_flow(sites.site(active), &name.replace('/', "-"));
    let loss = lose(sites, active, (name, &witness), rate, rate / 4);
    database.sql("DROP FUNCTION refuse CASCADE").unwrap();
    expected.extend(loss.survived.clone());
    wait_written(sites, 1 - active, database, expected);
    let (written, before) = (rows(database), database.count("plant").unwrap());
    for (topic, survived) in &loss.survived {
        let all = expected.entry(topic.clone()).or_default();
        all.extend(loss.rest.get(topic).into_iter().flatten());
        let found = written.get(topic).cloned().unwrap_or_default();
        assert_same(
            &found,
            &all[..found.len().clamp(survived.len(), all.len())],
            &format!("{topic} before the replay"),
        );
    }
    for _ in 0..2 {
        sites.run(1 - active, &format!("flow replay plant --rest {} --yes", loss.file)).unwrap();
        assert_rows(database, expected);
    }
    database.count("plant").unwrap() - before
}

/// A client identifier with the flow's partition. Each partition has a cut of its own, so no other one has the same messages.
fn neighbour_of_flow(cluster: &Cluster, prefix: &str) -> String {
    let partition = cluster.flow_status("plant").unwrap().partition;
    let is_neighbour = |id: &String| {
        let (_, body) = cluster.get(0, &format!("/v1/sessions/{id}")).unwrap();
        serde_json::from_str::<serde_json::Value>(&body).unwrap()["partition"] == partition
    };
    (0..1000).map(|number| format!("{prefix}-witness-{number}")).find(is_neighbour).unwrap()
}

fn wait_written(sites: &Sites, active: usize, database: &Postgres, expected: &Numbers) {
    let count = expected.values().map(Vec::len).sum::<usize>() as u64;
    let waited = database.wait_count("plant WHERE n >= 0", count);
    assert!(waited.is_ok(), "{waited:?}: {:?}", sites.site(active).flow_status("plant"));
    sites.site(active).wait_flow_dry("plant").unwrap();
}

fn rows(database: &Postgres) -> Numbers {
    numbers(database.sql("SELECT topic || ' ' || n FROM plant ORDER BY id").unwrap())
}

#[track_caller]
fn assert_rows(database: &Postgres, expected: &Numbers) {
    let written = rows(database);
    assert!(written.keys().eq(expected.keys()), "topics in the table: {:?}", written.keys());
    expected.iter().for_each(|(topic, numbers)| assert_same(&written[topic], numbers, topic));
}
