//! The rule of `writer`, against the model.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};
use quorate_codec::{QoS, TopicName};
use serde_json::json;

use super::model::Model;
use super::*;
use crate::definition::Flow;
use crate::limits::REASON_BYTES_MAX;
use crate::value::Value;

const FIRST: Session = Session { history: History(1), partition: 3, epoch: 5 };

fn flow(key: &[&str]) -> TableFlow {
    let mut document = json!({
        "from": { "topics": ["t/#"] },
        "to": { "postgres": "env:DATABASE_URL", "table": "readings" },
        "columns": { "line": "topic:2", "number": "json:/n" },
    });
    if !key.is_empty() {
        document["key"] = json!(key);
    }
    Flow::read("readings", &document).unwrap().into_table().unwrap()
}

/// Three messages to an entry, as the index alone must not be enough.
fn at(place: u64) -> Position {
    Position { index: 1 + place / 3, offset: 100 * u32::try_from(place % 3).unwrap() }
}

fn message(place: u64, line: u8, number: impl std::fmt::Display) -> Message {
    Message {
        position: Some(at(place)),
        topic: TopicName::new(format!("t/{line}").try_into().unwrap()).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: false,
        properties: Vec::new(),
        payload: format!("{{\"n\":{number}}}").into(),
        more: None,
        received: jiff::Timestamp::UNIX_EPOCH,
        origin: None,
    }
}

fn messages(numbers: impl IntoIterator<Item = i64>) -> Vec<Message> {
    (0..).zip(numbers).map(|(place, number)| message(place, 1, number)).collect()
}

fn writer(model: &Model, session: Session) -> Writer<Model> {
    Writer::new(model.clone(), &flow(&[]), session, Position::START)
}

/// The model never waits.
fn run<T>(work: impl Future<Output = T>) -> T {
    let Poll::Ready(done) = std::pin::pin!(work).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!()
    };
    done
}

fn numbers(model: &Model) -> Vec<i64> {
    let rows = model.state().committed.rows.clone();
    rows.iter()
        .map(|row| if let Value::Integer(number) = row[1] { number } else { panic!("{row:?}") })
        .collect()
}

fn dead(model: &Model) -> Vec<Position> {
    model.state().committed.dead.iter().map(|stored| stored.letter.message.position.unwrap()).collect()
}

#[test]
fn redeliveries_are_settled_and_not_written() {
    let model = Model::default();
    let all = messages(0..6);
    assert_eq!(run(writer(&model, FIRST).write(&mut all[..2].to_vec())).unwrap().rows, 2);
    let mut again = [&all[..4], &all[1..]].concat();
    let written = run(writer(&model, Session { epoch: 6, ..FIRST }).write(&mut again));
    assert_eq!(written, Ok(Written { settled: 9, rows: 4, repeated: 5, ..Written::default() }));
    assert_eq!(numbers(&model), [0, 1, 2, 3, 4, 5]);
    assert_eq!(model.state().committed.progress[0].messages, 6);
}

#[test]
fn former_owner_writes_nothing_once_its_successor_has() {
    let model = Model::default();
    let (mut old, mut new) = (writer(&model, FIRST), writer(&model, Session { epoch: 6, ..FIRST }));
    for writer in [&mut old, &mut new] {
        run(writer.write(&mut Vec::new())).unwrap();
    }
    run(old.write(&mut messages(0..2))).unwrap();
    assert_eq!(run(new.write(&mut messages(0..3))).unwrap().repeated, 2);
    assert_eq!(run(old.write(&mut messages(0..4))), Err(Stop::Superseded { epoch: 6 }));
    assert_eq!(numbers(&model), [0, 1, 2]);
}

#[test]
fn one_bad_row_among_ten_thousand_is_found_by_halving_and_written_by_a_retry() {
    let model = Model::default();
    let mut batch = messages((0..10_000).map(|number| if number == 777 { -1 } else { number }));
    let written = run(writer(&model, FIRST).write(&mut batch)).unwrap();
    assert_eq!((written.settled, written.rows, dead(&model)), (10_000, 9_999, vec![at(777)]));
    assert!(numbers(&model).is_sorted() && model.state().statements < 40);
    let reason = model.state().committed.dead[0].letter.reason.clone();
    assert!(reason.len() <= REASON_BYTES_MAX && !reason.contains('\0'));

    let mut database = run(model.connect(&flow(&[]).table())).unwrap();
    assert_eq!(
        run(retry_dead(&mut database, &flow(&[]), Retry::default())).unwrap().remaining,
        [(1, reason)]
    );
    model.state().takes_negative = true;
    let retried = run(retry_dead(&mut database, &flow(&[]), Retry::default())).unwrap();
    assert_eq!((retried.rows, numbers(&model).len(), dead(&model)), (1, 10_000, vec![]));
    assert_eq!(run(retry_dead(&mut database, &flow(&[]), retried.next.unwrap())), Ok(Retried::default()));
}

#[test]
fn flow_stops_at_the_thousandth_dead_letter_in_a_row_however_they_are_batched() {
    // The table refuses the first, and the mapping the second.
    for (bad, batch_size) in [("-1", 5000), ("-1", 300), ("\"text\"", 5000)] {
        let model = Model::default();
        let number = |place| if place == 10 || place == 2500 { "1" } else { bad };
        let mut waiting: Vec<Message> = (0..2501).map(|place| message(place, 1, number(place))).collect();
        let mut writer = writer(&model, FIRST);
        for (stopped_at, rows) in [(1011, 1), (2011, 1), (2501, 2)] {
            while !waiting.is_empty() {
                let mut batch = waiting[..batch_size.min(waiting.len())].to_vec();
                match run(writer.write(&mut batch)) {
                    Ok(written) => drop(waiting.drain(..written.settled)),
                    Err(Stop::TooManyDead) => break,
                    Err(stop) => panic!("{stop}"),
                }
            }
            assert_eq!((numbers(&model).len(), dead(&model).len()), (rows, stopped_at - rows));
            assert_eq!(writer.confirmed(), at(stopped_at as u64 - 1));
            assert_eq!(writer.has_stopped(), !waiting.is_empty());
            writer = self::writer(&model, FIRST);
        }
    }
}

#[test]
fn newest_row_of_a_key_wins_unless_it_is_refused() {
    let (model, flow) = (Model::default(), flow(&["line"]));
    let mut batch = vec![message(0, 1, 10), message(1, 2, 20), message(2, 1, 11), message(3, 2, -21)];
    run(Writer::new(model.clone(), &flow, FIRST, Position::START).write(&mut batch)).unwrap();
    assert_eq!((numbers(&model), dead(&model)), (vec![20, 11], vec![at(3)]));

    model.state().takes_negative = true;
    let mut database = run(model.connect(&flow.table())).unwrap();
    assert!(matches!(run(retry_dead(&mut database, &flow, Retry::default())), Err(Trouble::Lasting(_))));
    run(retry_dead(&mut database, &flow, Retry { replaces_newer: true, after: 0 })).unwrap();
    assert_eq!(numbers(&model), [11, -21]);
}

#[test]
fn message_without_a_position_is_written_at_most_once_wherever_the_connection_breaks() {
    let mut seen = Vec::new();
    for statements in 0..10 {
        let model = Model::default();
        model.state().breaks_after = Some(statements);
        let mut batch = vec![Message { position: None, ..message(0, 1, 7) }, message(0, 1, 8)];
        let mut writer = writer(&model, FIRST);
        run(writer.write(&mut batch)).or_else(|_| run(writer.write(&mut batch))).unwrap();
        seen.push(numbers(&model));
    }
    seen.dedup();
    assert_eq!(seen, [vec![7, 8], vec![8], vec![7, 8]], "lost only with a commit that did not happen");
}

#[test]
fn commits_that_the_database_has_lost_are_named_once() {
    let model = Model::default();
    let (all, mut writer) = (messages(0..9), writer(&model, FIRST));
    run(writer.write(&mut all[..2].to_vec())).unwrap();
    let replica = model.state().committed.clone();
    run(writer.write(&mut all[2..7].to_vec())).unwrap();
    model.state().committed = replica;
    let gap = Err(Stop::Gap { after: at(1), through: at(6) });
    assert_eq!(run(Writer::new(model.clone(), &flow(&[]), FIRST, at(6)).write(&mut Vec::new())), gap);
    assert_eq!(run(writer.write(&mut all[7..].to_vec())), gap);
    run(writer.write(&mut all[7..].to_vec())).unwrap();
    assert_eq!(numbers(&model), [0, 1, 7, 8]);
}

#[test]
fn restored_cluster_writes_nothing_until_it_is_adopted_and_then_skips_nothing_new() {
    let model = Model::default();
    run(writer(&model, FIRST).write(&mut messages(0..9))).unwrap();
    // The backup had two entries, and an older epoch.
    let restored = Session { history: History(2), epoch: 2, ..FIRST };
    let (mut writer, mut batch) = (writer(&model, restored), messages([0, 1, 2, 3, 4, 5, 106, 107]));
    assert_eq!(
        run(writer.write(&mut batch)),
        Err(Stop::OtherHistory { stored: History(1), present: History(2) })
    );
    let mut database = run(model.connect(&flow(&[]).table())).unwrap();
    for _ in 0..2 {
        run(adopt(&mut database, restored, &[Cut { history: History(1), index: 2, is_switched: false }]))
            .unwrap();
        run(writer.write(&mut batch)).unwrap();
        assert_eq!(numbers(&model), [0, 1, 2, 3, 4, 5, 6, 7, 8, 106, 107]);
    }
}

/// Owners of one session come and go, former ones go on writing what they hold, and connections break at any statement. Says whether
/// rows and dead letters are the messages, each once and in order.
fn survives(seed: u8, skips_comparison: bool) -> bool {
    let mut random = TestRng::from_seed(RngAlgorithm::XorShift, &[seed.wrapping_add(1); 16]);
    let mut below = move |bound: usize| random.next_u32() as usize % bound;
    let sent: Vec<i64> = (1..=600).map(|number| if below(40) == 0 { -number } else { number }).collect();
    let all = messages(sent.clone());
    let model = Model::default();
    model.state().skips_comparison = skips_comparison;
    // Each owner with the first message that it has not settled; the last one has the session.
    let mut owners = VecDeque::from([(writer(&model, FIRST), 0)]);
    let (mut acknowledged, mut epoch) = (0, FIRST.epoch);
    while acknowledged < all.len() {
        if below(6) == 0 {
            epoch += 1;
            owners.push_back((writer(&model, Session { epoch, ..FIRST }), acknowledged));
            owners.drain(..owners.len().saturating_sub(3));
        }
        model.state().breaks_after = (below(4) == 0).then(|| below(10));
        let (place, present) = (below(owners.len()), owners.len() - 1);
        let (writer, next) = &mut owners[place];
        let mut batch: Vec<Message> = all.iter().skip(*next).take(below(12)).cloned().collect();
        match run(writer.write(&mut batch)) {
            Ok(written) => *next += written.settled,
            Err(Stop::Trouble(Trouble::Passing(_))) => {}
            Err(Stop::Superseded { .. }) if place != present => {}
            Err(_) => return false,
        }
        if place == present && below(3) > 0 {
            acknowledged = *next;
        }
    }
    let bad = (0..).zip(&sent).filter(|(_, number)| **number < 0).map(|(place, _)| at(place));
    numbers(&model).iter().eq(sent.iter().filter(|number| **number > 0)) && dead(&model).into_iter().eq(bad)
}

#[test]
fn every_message_is_one_row_or_one_dead_letter_through_crashes_and_former_owners() {
    assert_eq!((0..20).find(|seed| !survives(*seed, false)), None);
}

#[test]
fn without_the_comparison_of_positions_that_check_fails() {
    assert!((0..20).any(|seed| !survives(seed, true)));
}

#[test]
fn message_that_a_promoted_site_passes_on_again_is_written_once() {
    let passed_on =
        |place, origin: &str, number| Message { origin: origin.parse().ok(), ..message(place, 1, number) };
    for (is_switched, expected) in [(true, vec![1, 2, 3, 4]), (false, vec![1, 2, 3, 1, 2, 4])] {
        let model = Model::default();
        // The standby has the first two in partition 2, and none in the flow's.
        let mut lost = vec![passed_on(3, "2:1:8", 1), passed_on(4, "2:1:9", 2), passed_on(5, "2:1:10", 3)];
        run(writer(&model, FIRST).write(&mut lost)).unwrap();
        let (session, cut) =
            (Session { history: History(2), ..FIRST }, Cut { history: History(1), index: 1, is_switched });
        run(adopt(&mut run(model.connect(&flow(&[]).table())).unwrap(), session, &[cut])).unwrap();

        let mut again = vec![passed_on(6, "2:1:8", 1), passed_on(7, "2:1:9", 2)];
        let written = run(writer(&model, session).write(&mut again)).unwrap();
        assert_eq!((written.settled, written.repeated), (2, if is_switched { 2 } else { 0 }));
        // The next worker knows them as acknowledged, and must find no gap.
        let mut next = Writer::new(model.clone(), &flow(&[]), session, at(7));
        assert_eq!(run(next.write(&mut vec![passed_on(8, "2:2:10", 4)])).unwrap().rows, 1);
        assert_eq!(numbers(&model), expected);
    }
}
