//! A missing table or a refused login stops a flow with the reason. It makes no dead letters, and shows no password.

use quorate_tests::flows::{Database, PASSWORD};

use crate::plant::Plant;

const WRONG_PASSWORD: &str = "marked-Wrong-90be";

#[test]
fn missing_table_and_wrong_password_stop_a_flow_into_postgres() {
    let Some(plant) = Plant::postgres("flow-trouble", 1) else { return };
    stop_and_mend(&plant);
}

#[test]
fn missing_table_and_wrong_password_stop_a_flow_into_tdsim() {
    stop_and_mend(&Plant::tdsim("flow-trouble-tds", 1));
}

fn stop_and_mend(plant: &Plant<impl Database>) {
    let (url, file) = (plant.database.url(), plant.database.url_file());
    let keys = plant.keys("readings", "");
    plant.add("readings", "");
    plant.publish("readings", 0..5);
    plant.expect("readings", 0..5);

    plant.sql("DROP TABLE readings");
    plant.publish("readings", 5..10);
    plant.wait_stopped("readings", "readings");
    assert_shows_no_password(plant, 1);
    plant.create_table("readings");
    plant.run("flow resume readings", 0);
    plant.expect("readings", 5..10);

    let refused = url.replace(PASSWORD, WRONG_PASSWORD);
    let unreadable = format!("{url}{}", plant.dialect("?sslmode=perhaps", ";Encrypt=perhaps"));
    let cases =
        [(refused, plant.dialect("password", "18456")), (unreadable, plant.dialect("sslmode", "ncrypt"))];
    for ((text, reason), bound) in cases.into_iter().zip(100..) {
        std::fs::write(&file, text).unwrap();
        // A changed definition makes the worker read the file again.
        plant.cluster.apply_flow("readings", &format!("{keys}backlog = {{ messages = {bound} }}")).unwrap();
        plant.wait_stopped("readings", reason);
        plant.wait_logged(&["readings", reason]);
        assert_shows_no_password(plant, 1);
    }
    plant.publish("readings", 10..15);
    plant.wait_backlog("readings", 5);

    std::fs::write(&file, url).unwrap();
    plant.run("flow resume readings", 0);
    plant.expect("readings", 5..15);
    assert_eq!(plant.count("quorate_dead"), 0);
    assert_shows_no_password(plant, 0);
}

/// `flow check` must end with `check_code`.
#[track_caller]
fn assert_shows_no_password(plant: &Plant<impl Database>, check_code: i32) {
    let mut shown = vec![format!("{:?}", plant.run("flow check readings", check_code))];
    for command in ["flow status readings", "flow list", "flow dead list readings", "policy show"] {
        let words: Vec<&str> = command.split(' ').collect();
        shown.push(format!("{:?}", plant.cluster.operate(0, &words).unwrap()));
    }
    for path in ["/v1/flows", "/v1/definitions", "/v1/sessions/flow%2Freadings", "/metrics"] {
        let (status, body) = plant.cluster.get(0, path).unwrap();
        assert_eq!(status, 200, "{path}: {body}");
        shown.push(body);
    }
    shown.push(plant.cluster.log().unwrap());
    for text in shown {
        assert!([PASSWORD, WRONG_PASSWORD, "panicked at"].iter().all(|word| !text.contains(word)), "{text}");
    }
}
