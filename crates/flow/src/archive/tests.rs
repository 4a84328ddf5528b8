//! Archives in a store in memory.

use std::io::Read;

use flate2::read::MultiGzDecoder;
use jiff::Timestamp;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorate_client::{text, topic_name};
use quorate_codec::{PublishProperties, QoS};

use super::*;
use crate::message::Message;
use crate::position::{History, Position};

const FOLDER: &str = "f/0000000000000001/000000/000";

fn at(index: u64) -> Position {
    Position { index, offset: 0 }
}

fn second(number: u64) -> Timestamp {
    Timestamp::from_second(i64::try_from(number).unwrap() * 100).unwrap()
}

fn message(number: u64) -> Message {
    Message {
        position: Some(at(number)),
        topic: topic_name("a/b").unwrap(),
        qos: QoS::AtLeastOnce,
        retain: false,
        properties: Vec::new(),
        more: None,
        payload: number.to_string().into(),
        received: second(number),
        origin: None,
    }
}

fn unpositioned(number: u64) -> Message {
    Message { position: None, qos: QoS::AtMostOnce, ..message(number) }
}

fn shelf(store: &Store) -> Shelf {
    Shelf::new(store, "f", History(1))
}

async fn chain(store: &Store, acknowledged: u64) -> Chain {
    Chain::open(shelf(store), 3, at(acknowledged)).await.unwrap()
}

/// Objects of three messages each, numbered from 1.
async fn filled(objects: u64) -> Store {
    let store = Store::in_memory();
    let mut chain = chain(&store, 0).await;
    for object in 0..objects {
        chain.append(&[1, 2, 3].map(|number| message(3 * object + number))).await.unwrap();
    }
    store
}

async fn numbers(store: &Store, span: Span, resume: Option<Position>) -> Vec<u64> {
    let (mut reader, mut numbers) = (Reader::open(shelf(store), span, resume).await.unwrap(), Vec::new());
    while let Some((_, messages)) = reader.next().await.unwrap() {
        numbers
            .extend(messages.iter().map(|it| str::from_utf8(&it.payload).unwrap().parse::<u64>().unwrap()));
    }
    numbers
}

async fn path(store: &Store, number: usize) -> String {
    format!("{FOLDER}/{}", store.list(FOLDER).await.unwrap()[number])
}

#[test]
fn object_unpacks_to_the_documented_lines() {
    let (_, bytes) =
        object::encode(None, at(4), &[message(5), Message { payload: vec![0xff].into(), ..unpositioned(6) }]);
    let mut lines = String::new();
    MultiGzDecoder::new(&bytes[..]).read_to_string(&mut lines).unwrap();
    let (header, messages) = lines.split_once('\n').unwrap();
    let expected =
        r#"{"number":0,"after":"000000000000000400000000","last":"000000000000000500000000","messages":2,"#;
    assert!(header.starts_with(expected), "{header}");
    assert_eq!(
        messages,
        r#"{"position":"000000000000000500000000","time":"1970-01-01T00:08:20Z","topic":"a/b","qos":1,"retain":false,"payload":"5"}
{"time":"1970-01-01T00:10:00Z","topic":"a/b","qos":0,"retain":false,"payload_base64":"/w=="}
"#
    );
}

#[test]
fn every_flipped_bit_and_every_cut_is_noticed() {
    let (_, bytes) = object::encode(None, at(0), &[message(1), message(2)]);
    for place in 0..bytes.len() {
        assert!(object::decode(&bytes[..place]).is_err(), "cut at {place}");
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[place] ^= 1 << bit;
            assert!(object::decode(&flipped).is_err(), "bit {bit} of byte {place}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(23), failure_persistence: None, ..ProptestConfig::with_cases(64) })]

    #[test]
    fn any_message_reads_back(payload in prop_oneof![any::<Vec<u8>>(), any::<String>().prop_map(Vec::from)], word in "[ -~é😀]{0,20}") {
        let word = text(&word).unwrap();
        let more = PublishProperties {
            content_type: Some(word.clone()),
            correlation_data: Some(payload.clone().into()),
            response_topic: topic_name("r").ok(),
            payload_is_utf8: Some(false),
            ..PublishProperties::default()
        };
        let messages =
            [Message { payload: payload.into(), properties: vec![(word.clone(), word); 2], more: Message::more_of(more), ..message(1) }];
        let (header, bytes) = object::encode(None, at(0), &messages);
        prop_assert_eq!(object::decode(&bytes).unwrap(), (header, messages.to_vec()));
    }

    /// Writers that know nothing of each other are offered overlapping runs, as after takeovers.
    #[test]
    fn racing_writers_store_each_message_once(steps in prop::collection::vec((0..3usize, 1..6u64, any::<bool>()), 1..40)) {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            let (store, mut writers) = (Store::in_memory(), Vec::new());
            for _ in 0..3 {
                writers.push((chain(&store, 0).await, 0));
            }
            let mut highest = 0;
            for (writer, count, restarts) in steps {
                let (known, done) = &mut writers[writer];
                if restarts {
                    *done = highest / 2;
                    *known = chain(&store, *done).await;
                }
                known.append(&(*done + 1..=*done + count).map(message).collect::<Vec<_>>()).await.unwrap();
                *done += count;
                highest = highest.max(*done);
            }
            assert_eq!(numbers(&store, Span::default(), None).await, Vec::from_iter(1..=highest));
            assert_eq!(verify(shelf(&store), Span::default(), Some(at(highest))).await.unwrap().faults, 0);
        });
    }
}

#[tokio::test]
async fn write_whose_answer_was_lost_is_recognised_also_without_positions() {
    let store = Store::in_memory();
    let (mut first, mut unanswered, mut other) =
        (chain(&store, 0).await, chain(&store, 0).await, chain(&store, 0).await);
    for writer in [&mut first, &mut unanswered] {
        assert_eq!(writer.append(&[unpositioned(1)]).await.unwrap().unwrap().header.number, 0);
    }
    assert_eq!(other.append(&[unpositioned(2)]).await.unwrap().unwrap().header.number, 1);
    assert_eq!(numbers(&store, Span::default(), None).await, [1, 2]);
}

#[tokio::test]
async fn span_is_found_by_time_and_by_position_across_folders() {
    let store = filled(1005).await;
    assert_eq!(chain(&store, 0).await.position(), at(3015));
    for (from, to) in [(1, 1), (2, 7), (2999, 3004), (3015, 3015)] {
        for bound in [|number| Bound::Time(second(number)), |number| Bound::Position(at(number))] {
            let span = Span { from: Some(bound(from)), to: Some(bound(to)) };
            assert_eq!(numbers(&store, span, None).await, Vec::from_iter(from..=to));
            assert_eq!(numbers(&store, span, Some(at(from))).await, Vec::from_iter(from + 1..=to));
        }
    }
}

#[tokio::test]
async fn qos_0_that_may_have_been_read_before_a_resumption_is_not_read_again() {
    let store = Store::in_memory();
    chain(&store, 0).await.append(&[message(1), unpositioned(2), message(3), unpositioned(4)]).await.unwrap();
    assert_eq!(numbers(&store, Span::default(), Some(at(1))).await, [3, 4]);
}

#[tokio::test]
async fn verify_names_what_is_damaged_or_missing() {
    let store = filled(6).await;
    let (damaged, missing) = (path(&store, 1).await, path(&store, 3).await);
    store.replace(&damaged, Vec::new()).await.unwrap();
    store.delete(&missing).await.unwrap();
    chain(&store, 20).await.append(&[message(21)]).await.unwrap();
    let found = verify(shelf(&store), Span::default(), Some(at(22))).await.unwrap();
    assert_eq!((found.objects, found.messages, found.faults), (5, 13, 4));
    let expected =
        [damaged, "number 3 is missing".to_owned(), format!("up to {}", at(20)), format!("up to {}", at(22))];
    assert!(found.examples.iter().zip(expected).all(|(told, part)| told.contains(&part)), "{found:?}");
    // A search passes them only if what it looks for is later.
    let from = |number| Span { from: Some(Bound::Position(at(number))), to: None };
    assert_eq!(numbers(&store, from(16), None).await, [16, 17, 18, 21]);
    assert_eq!(verify(shelf(&store), from(11), None).await.unwrap().examples[0], found.examples[1]);
}

#[tokio::test]
async fn prune_leaves_what_is_new_or_needed_and_the_last_object() {
    let store = filled(5).await;
    let pruned = async |before, needed: Option<u64>, is_dry_run| {
        prune(shelf(&store), second(before), needed.map(at), is_dry_run).await.unwrap()
    };
    assert_eq!(pruned(7, None, true).await, 2);
    assert_eq!(pruned(7, Some(5), false).await, 1);
    assert_eq!(numbers(&store, Span::default(), None).await, Vec::from_iter(4..=15));
    assert_eq!(pruned(99, None, false).await, 3);
    chain(&store, 0).await.append(&[message(15), message(16)]).await.unwrap();
    assert_eq!(numbers(&store, Span::default(), None).await, [13, 14, 15, 16]);
    assert_eq!(verify(shelf(&store), Span::default(), Some(at(16))).await.unwrap().faults, 0);
}

#[tokio::test]
async fn newer_manifest_stops_readers_and_writers() {
    let store = filled(1).await;
    store.replace("f/0000000000000001/manifest.json", br#"{"version":2}"#.to_vec()).await.unwrap();
    let faults = [
        Reader::open(shelf(&store), Span::default(), None).await.err(),
        Chain::open(shelf(&store), 3, at(0)).await.err(),
    ];
    assert!(faults.iter().flatten().filter(|fault| fault.to_string().contains("has version 2")).count() == 2);
}
