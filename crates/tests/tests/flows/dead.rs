//! Messages that do not fit become dead letters, one by one, and a flow that makes nothing else stops.

use quorate_api::flows::FlowState;
use quorate_tests::flows::{self, Database};

use crate::plant::Plant;

const WIDE: &str = "readings/a-topic-that-is-too-wide";

#[test]
fn one_row_too_wide_among_ten_thousand_is_one_dead_letter_until_postgres_is_altered() {
    let Some(plant) = Plant::postgres("flow-wide", 1) else { return };
    one_too_wide(&plant, 10_000);
}

#[test]
fn one_row_too_wide_is_one_dead_letter_until_tdsim_is_altered() {
    one_too_wide(&Plant::tdsim("flow-wide-tds", 1), 1_000);
}

fn one_too_wide(plant: &Plant<impl Database>, count: u32) {
    let (all, wide) = (u64::from(count), u64::from(count) * 2 / 3);
    let alter = |width: u32| {
        let word = plant.dialect("TYPE", "");
        plant.sql(&format!("ALTER TABLE readings ALTER COLUMN topic {word} varchar({width})"));
    };
    plant.create_table("readings");
    alter(12);
    plant.cluster.add_flow("readings", &plant.keys("readings", ""), &plant.database).unwrap();
    plant.run("flow check readings", 0);
    let topic = |n| if n == wide { WIDE } else { "readings/a" };
    flows::publish(plant.port(), (0..all).map(|n| (topic(n).to_owned(), n.to_string()))).unwrap();

    let fitting = (0..all).filter(|n| *n != wide);
    plant.expect("readings", fitting.clone());
    assert_eq!(plant.count("quorate_dead"), 1);
    assert_eq!(plant.sql("SELECT messages FROM quorate_position"), [all.to_string()]);
    let listed = plant.json("flow dead list readings", 0);
    let [letter] = listed["letters"].as_array().unwrap().as_slice() else { panic!("{listed}") };
    assert!(letter["topic"] == WIDE && letter["payload"].as_str() == Some(&wide.to_string()), "{letter}");
    assert!(!letter["reason"].as_str().unwrap().is_empty(), "{letter}");
    plant.wait_metric("readings", "messages_total outcome=\"row\"", f64::from(count - 1));
    plant.wait_metric("readings", "messages_total outcome=\"dead\"", 1.0);
    plant.wait_metric("readings", "dead_letters", 1.0);

    assert_eq!(plant.json("flow dead retry readings", 1)["remaining"], 1);
    alter(100);
    assert_eq!(plant.json("flow dead retry readings", 0)["rows"], 1);
    assert_eq!(plant.json("flow dead retry readings", 0)["rows"], 0);
    assert_eq!(plant.count("quorate_dead"), 0);
    assert_eq!(letter["position"], plant.place("readings", wide));

    // The worker has been running since before the column was widened.
    flows::publish(plant.port(), [(WIDE.to_owned(), all.to_string())]).unwrap();
    plant.expect("readings", fitting.chain([wide, all]));
}

#[test]
fn thousand_dead_letters_in_a_row_stop_the_flow_until_it_is_resumed() {
    let Some(plant) = Plant::postgres("flow-thousand", 1) else { return };
    let unfit = |count| {
        let messages = std::iter::repeat_n(("readings/a".to_owned(), "no number".to_owned()), count);
        flows::publish(plant.port(), messages).unwrap();
    };
    plant.add("readings", "");
    unfit(999);
    plant.publish("readings", 0..1);
    unfit(1_005);
    plant.publish("readings", 1..2);

    plant.wait_stopped("readings", "dead letters");
    plant.wait_backlog("readings", 6);
    plant.wait_metric("readings", "worker_state state=\"stopped\"", 1.0);
    assert_eq!((plant.count("quorate_dead"), plant.numbers("readings")), (1_999, vec![0]));

    plant.run("flow resume readings", 0);
    plant.expect("readings", 0..2);
    plant.run("flow dead drop readings --all", 2);
    assert_eq!(plant.json("flow dead drop readings --all --yes", 0)["dropped"], 2_004);
    assert_eq!(plant.count("quorate_dead"), 0);
    plant.wait_state("readings", FlowState::Running);
}
