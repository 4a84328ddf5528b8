//! What every database must do for a flow, as one suite that each database's test runs against its server.

use std::ops::Range;

use jiff::Timestamp;
use quorate_codec::{QoS, Text, TopicName};
use quorate_flow::database::{Connector, Database, Table};
use quorate_flow::definition::{Flow, TableFlow};
use quorate_flow::message::Message;
use quorate_flow::position::{History, Position};
use quorate_flow::writer::{Cut, Retry, Session, Stop, Writer, adopt, retry_dead};
use serde_json::json;

/// A server, as its administrator uses it.
pub trait Server {
    /// How a flow reaches it.
    type Connector: Connector;

    /// A way to it.
    fn connector(&self) -> Self::Connector;

    /// Runs the SQL that the crate prints for this table.
    async fn make_tables(&self, table: &Table);

    /// Runs a statement of standard SQL.
    async fn execute(&self, sql: &str);

    /// Runs a query for one `bigint` column.
    async fn numbers(&self, sql: &str) -> Vec<i64>;
}

const FIRST: Session = Session { history: History(u64::MAX), partition: 3, epoch: 5 };

/// Runs the whole suite. Its tables begin with `contract_`.
pub async fn hold_contract(server: &impl Server) {
    bad_row_becomes_a_dead_letter_and_is_retried(server).await;
    two_owners_at_once_write_each_message_once(server).await;
    newest_row_of_a_key_wins(server).await;
    other_history_waits_to_be_adopted(server).await;
}

/// A flow into a new table whose `amount` is a `smallint`.
async fn flow(server: &impl Server, name: &str, has_key: bool) -> TableFlow {
    let name = format!("contract_{name}");
    let mut document = json!({
        "from": { "topics": ["t/#"] },
        "to": { "postgres": "env:UNUSED", "table": name },
        "columns": { "amount": "json:/amount", "line": "topic:2", "seq": "json:/seq" },
    });
    if has_key {
        document["key"] = json!(["line"]);
    }
    create(server, &name, "smallint", has_key).await;
    let flow = Flow::read(&name, &document).unwrap().into_table().unwrap();
    server.make_tables(&flow.table()).await;
    flow
}

async fn create(server: &impl Server, name: &str, amount: &str, has_key: bool) {
    let key = if has_key { " PRIMARY KEY" } else { "" };
    let columns =
        format!("seq bigint NOT NULL CHECK (seq >= 0), line int NOT NULL{key}, amount {amount} NOT NULL");
    server.execute(&format!("CREATE TABLE {name} ({columns})")).await;
}

async fn written(server: &impl Server, flow: &TableFlow) -> Vec<i64> {
    server.numbers(&format!("SELECT seq FROM {} ORDER BY seq", flow.table().name)).await
}

fn message(place: u32, seq: i64, amount: i64) -> Message {
    Message {
        position: Some(Position { index: u64::from(1 + place / 3), offset: u32::MAX - 3 + place % 3 }),
        topic: TopicName::new(format!("t/{}", place % 2).try_into().unwrap()).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: false,
        properties: Vec::new(),
        payload: json!({ "seq": seq, "amount": amount }).to_string().into(),
        more: None,
        received: Timestamp::from_second(1_700_000_000).unwrap(),
        origin: None,
    }
}

fn messages(places: Range<u32>) -> Vec<Message> {
    places.map(|place| message(place, place.into(), 1)).collect()
}

fn writer<S: Server>(server: &S, flow: &TableFlow, session: Session) -> Writer<S::Connector> {
    Writer::new(server.connector(), flow, session, Position::START)
}

async fn bad_row_becomes_a_dead_letter_and_is_retried(server: &impl Server) {
    let flow = flow(server, "dead", false).await;
    let mut batch = messages(0..10_000);
    // Too large for its column, against a constraint, and no JSON.
    batch[777] = message(777, 777, 100_000);
    batch[5000] = message(5000, -1, 1);
    batch[9999].payload = b"\0\xff'); DROP TABLE quorate_dead; --"[..].into();
    let text = |text: &str| Text::try_from(text).unwrap();
    batch[9999].properties = vec![(text("k"), text("\"é'\u{1f600}")), (text("k"), text(""))];
    let outcome = writer(server, &flow, FIRST).write(&mut batch).await.unwrap();
    assert_eq!((outcome.settled, outcome.rows, outcome.dead), (10_000, 9_997, 3));
    let good: Vec<i64> = (0..9999).filter(|seq| ![777, 5000].contains(seq)).collect();
    assert_eq!(written(server, &flow).await, good);

    let mut database = server.connector().connect(&flow.table()).await.unwrap();
    let letters = database.read_dead(0, 10).await.unwrap();
    let kept: Vec<&Message> = letters.iter().map(|stored| &stored.letter.message).collect();
    assert_eq!(kept, [&batch[777], &batch[5000], &batch[9999]]);
    assert!(letters[0].letter.reason.contains("amount"), "{}", letters[0].letter.reason);
    drop(database);

    server.execute("DROP TABLE contract_dead").await;
    create(server, "contract_dead", "int", false).await;
    let mut database = server.connector().connect(&flow.table()).await.unwrap();
    for rows in [1, 0] {
        let retried = retry_dead(&mut database, &flow, Retry::default()).await.unwrap();
        assert_eq!((retried.rows, retried.remaining.len()), (rows, 2));
        assert_eq!(written(server, &flow).await, [777]);
    }
}

async fn two_owners_at_once_write_each_message_once(server: &impl Server) {
    let flow = flow(server, "owners", false).await;
    let work = async |session, step: usize| {
        let mut writer = writer(server, &flow, session);
        for batch in messages(0..200).chunks(step) {
            let mut outcome = writer.write(&mut batch.to_vec()).await;
            // Two writers may meet in a deadlock, and one of them goes again.
            for _ in 0..10 {
                if matches!(outcome, Err(Stop::Trouble(_))) {
                    outcome = writer.write(&mut batch.to_vec()).await;
                }
            }
            outcome?;
        }
        Ok(())
    };
    let (old, new) = tokio::join!(work(FIRST, 11), work(Session { epoch: 6, ..FIRST }, 17));
    assert!(matches!((&old, &new), (Ok(()) | Err(Stop::Superseded { epoch: 6 }), Ok(()))), "{old:?} {new:?}");
    assert_eq!(written(server, &flow).await, (0..200).collect::<Vec<_>>());
}

async fn newest_row_of_a_key_wins(server: &impl Server) {
    let flow = flow(server, "keys", true).await;
    let mut writer = writer(server, &flow, FIRST);
    writer.write(&mut messages(0..5)).await.unwrap();
    assert_eq!(written(server, &flow).await, [3, 4]);
    let mut batch = vec![message(5, 5, 1), message(6, 6, 1), message(7, -7, 1)];
    assert_eq!(writer.write(&mut batch).await.unwrap().dead, 1);
    assert_eq!(written(server, &flow).await, [5, 6]);
}

async fn other_history_waits_to_be_adopted(server: &impl Server) {
    let flow = flow(server, "history", false).await;
    writer(server, &flow, FIRST).write(&mut messages(0..5)).await.unwrap();
    let restored = Session { history: History(2), epoch: 1, ..FIRST };
    let mut writer = writer(server, &flow, restored);
    let mut batch = [messages(0..3), vec![message(3, 103, 1)]].concat();
    let stop = Stop::OtherHistory { stored: FIRST.history, present: restored.history };
    assert_eq!(writer.write(&mut batch).await, Err(stop));
    let mut database = server.connector().connect(&flow.table()).await.unwrap();
    adopt(&mut database, restored, &[Cut { history: FIRST.history, index: 1, is_switched: false }])
        .await
        .unwrap();
    assert_eq!(writer.write(&mut batch).await.unwrap().repeated, 3);
    assert_eq!(written(server, &flow).await, [0, 1, 2, 3, 4, 103]);
}
