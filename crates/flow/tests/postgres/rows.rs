//! Rows and dead letters: what arrives, and what is unfit.

use std::time::Instant;

use quorate_codec::{QoS, Text, TopicName};
use quorate_flow::database::{Connector, Database, DeadLetter, Trouble};
use quorate_flow::message::Message;
use quorate_flow::position::{History, Position};
use quorate_flow::postgres::Postgres;
use quorate_flow::value::{Kind, Row, Value};

use crate::fixture::{Fixture, assert_trouble, at, numbers, text, write};

pub const EVERY_TYPE: &str = "CREATE TYPE \"Mood\" AS ENUM ('ok', 'bad'); CREATE DOMAIN feeling AS \"Mood\"; \
    CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE DOMAIN percent AS positive CHECK (VALUE <= 100); \
    CREATE TABLE t (id bigint PRIMARY KEY, i2 smallint, i4 int, f4 real, f8 float8, n numeric(4, 2), b bool, s text, \
    v varchar(3), c char(3), e feeling, d percent, y bytea, tz timestamptz, ts timestamp, j json, jb jsonb, u uuid)";

pub const EVERY_COLUMN: [&str; 18] =
    ["id", "i2", "i4", "f4", "f8", "n", "b", "s", "v", "c", "e", "d", "y", "tz", "ts", "j", "jb", "u"];

/// Writes good values and each kind of bad one, by COPY and then with a key.
pub async fn write_every_type(fixture: &mut Fixture) {
    let time = |text: &str| Value::Time(text.parse().unwrap());
    let json = |text: &str| Value::Json(text.to_owned());
    let good = vec![
        Value::Integer(i64::MIN),
        Value::Integer(-32_768),
        Value::Integer(2_147_483_647),
        Value::Float(0.1),
        Value::Float(-1e300),
        Value::Decimal { digits: -12_345, scale: 3 },
        Value::Boolean(true),
        text("ä'\\\t"),
        text("äöü"),
        text("a"),
        text("bad"),
        Value::Integer(100),
        Value::Bytes(b"\0\xff"[..].into()),
        time("2024-02-29T12:00:00.1234567+01:00"),
        time("1969-12-31T23:59:59.9999995Z"),
        json("{\"b\":  1.0}"),
        json("{\"b\":  1.0}"),
        Value::Uuid([0xab; 16]),
    ];
    let shown = "-9223372036854775808|-32768|2147483647|0.1|-1e+300|-12.35|t|ä'\\\t|äöü|a  |bad|100|\\x00ff|\
        2024-02-29 11:00:00.123456+00|1969-12-31 23:59:59.999999|{\"b\":  1.0}|{\"b\": 1.0}|\
        abababab-abab-abab-abab-abababababab";
    let only = |id: i64, column: &str, value: Value| -> Row {
        let mut row = vec![Value::Null; EVERY_COLUMN.len()];
        row[0] = Value::Integer(id);
        row[EVERY_COLUMN.iter().position(|name| *name == column).unwrap()] = value;
        row
    };
    let bad = [
        ("id", Value::Null, "23502"),
        ("i2", Value::Integer(32_768), "column i2: 32768 is out of range"),
        ("i4", Value::Integer(-2_147_483_649), "column i4"),
        ("i4", text("1"), "not of kind Integer"),
        ("f4", Value::Float(1e39), "column f4"),
        ("f4", Value::Float(1e-50), "column f4"),
        ("n", Value::Decimal { digits: 100, scale: 0 }, "22003"),
        ("s", text("a\0"), "22021"),
        ("v", text("abcd"), "22001"),
        ("c", text("abcd"), "22001"),
        ("e", text("fine"), "22P02"),
        ("d", Value::Integer(101), "23514"),
        ("tz", time("-009000-01-01T00:00:00Z"), "22008"),
        ("jb", json("\"\\u0000\""), "22P05"),
        ("jb", json(&("[".repeat(100_000) + &"]".repeat(100_000))), "54001"),
    ];
    for key in [vec![], vec![0]] {
        fixture.table.key = key;
        let mut database = fixture.connect().await;
        let kinds = format!("{:?}", database.kinds());
        assert_eq!(
            kinds,
            "[Integer, Integer, Integer, Float, Float, Decimal, Boolean, Text, Text, Text, Text, Integer, Bytes, \
             Time, Time, Json, Json, Uuid]"
        );
        write(&mut database, std::slice::from_ref(&good)).await;
        database.begin().await.unwrap();
        database.write_rows(&[only(1, "s", Value::Null)]).await.unwrap();
        for (column, value, reason) in &bad {
            let rows = [only(2, "s", Value::Null), only(3, column, value.clone())];
            assert_trouble(database.write_rows(&rows).await, Trouble::Unfit, &[reason]);
        }
        database.commit().await.unwrap();
        let rows = fixture.sql.run("SELECT * FROM t ORDER BY id; TRUNCATE t").await;
        assert_eq!(rows, [shown.to_owned(), format!("1{}", "|NULL".repeat(17))]);
    }
}

#[tokio::test]
async fn every_type_arrives_and_bad_values_are_unfit() {
    let Some(mut fixture) = Fixture::new("every", EVERY_TYPE, &EVERY_COLUMN).await else { return };
    write_every_type(&mut fixture).await;
}

#[tokio::test]
async fn decimals_of_every_length_and_scale_arrive_exactly() {
    let Some(fixture) = Fixture::new("decimals", "CREATE TABLE t (id serial, n numeric)", &["n"]).await
    else {
        return;
    };
    let powers = (0..38).flat_map(|power| [10_i128.pow(power), 1 - 10_i128.pow(power + 1)]);
    let all = powers.chain([0, 12_345_678_901_234_567_890_123_456_789_012_345_678]);
    let (mut rows, mut expected) = (Vec::new(), Vec::new());
    for (digits, scale) in all.flat_map(|digits| (0..=38).map(move |scale| (digits, scale))) {
        rows.push(vec![Value::Decimal { digits, scale }]);
        let padded = format!("{:01$}", digits.abs(), usize::from(scale) + 1);
        let (whole, fraction) = padded.split_at(padded.len() - usize::from(scale));
        let sign = if digits < 0 { "-" } else { "" };
        expected.push(format!("{sign}{whole}.{fraction}").trim_end_matches('.').to_owned());
    }
    write(&mut fixture.connect().await, &rows).await;
    assert_eq!(fixture.sql.run("SELECT n FROM t ORDER BY id").await, expected);
}

#[tokio::test]
async fn key_replaces_rows_and_keys_that_the_server_finds_equal_are_unfit() {
    let setup = "CREATE EXTENSION citext; CREATE TABLE t (n int, k citext, kept int DEFAULT 1, UNIQUE (k) INCLUDE (n))";
    let Some(mut fixture) = Fixture::new("keys", setup, &["k", "n"]).await else { return };
    fixture.table.key = vec![0];
    let row = |key, number| vec![text(key), Value::Integer(number)];
    let mut database = fixture.connect().await;
    write(&mut database, &[row("a", 1), row("b", 2)]).await;
    fixture.sql.run("UPDATE t SET kept = 9").await;
    write(&mut database, &[row("A", 3), row("c", 4)]).await;
    database.begin().await.unwrap();
    assert_trouble(database.write_rows(&[row("b", 5), row("B", 6)]).await, Trouble::Unfit, &["21000"]);
    // Random digits do not compress below the size of an index entry.
    let long = fixture.sql.run("SELECT string_agg(md5(n::text), '') FROM generate_series(1, 200) n").await;
    assert_trouble(database.write_rows(&[row(&long[0], 7)]).await, Trouble::Unfit, &["54000"]);
    database.commit().await.unwrap();

    fixture.table.columns.truncate(1);
    write(&mut fixture.connect().await, &[vec![text("a")], vec![text("d")]]).await;
    assert_eq!(fixture.sql.run("SELECT * FROM t ORDER BY k").await, ["3|a|9", "2|b|9", "4|c|1", "NULL|d|1"]);
}

#[tokio::test]
async fn deferred_constraints_and_triggers_refuse_the_row_and_not_the_commit() {
    let setup = "CREATE TABLE known (n int PRIMARY KEY); INSERT INTO known VALUES (1), (2), (3), (4); \
        CREATE TABLE t (n int UNIQUE REFERENCES known INITIALLY DEFERRED, filled int NOT NULL); \
        CREATE TABLE audit (n int REFERENCES t (n) INITIALLY DEFERRED); \
        CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
          IF NEW.n = 3 THEN RAISE 'three is unlucky'; END IF; \
          IF NEW.n = 4 THEN RAISE 'try later' USING ERRCODE = '40001'; END IF; \
          INSERT INTO deferred.audit VALUES (NEW.n); NEW.filled = 0; RETURN NEW; END $$; \
        CREATE TRIGGER guard BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION guard()";
    let Some(fixture) = Fixture::new("deferred", setup, &["n"]).await else { return };
    let mut database = fixture.connect().await;
    database.begin().await.unwrap();
    database.write_rows(&[numbers(&[1])]).await.unwrap();
    assert_trouble(
        database.write_rows(&[numbers(&[2]), numbers(&[9])]).await,
        Trouble::Unfit,
        &["23503", "(9)"],
    );
    assert_trouble(database.write_rows(&[numbers(&[3])]).await, Trouble::Unfit, &["three is unlucky"]);
    database.write_rows(&[numbers(&[2])]).await.unwrap();
    database.commit().await.unwrap();
    assert_eq!(fixture.sql.run("SELECT n FROM t ORDER BY n").await, ["1", "2"]);

    database.begin().await.unwrap();
    assert_trouble(database.write_rows(&[numbers(&[4])]).await, Trouble::Passing, &["40001"]);
    assert_trouble(database.commit().await, Trouble::Passing, &["earlier call"]);
}

#[tokio::test]
async fn partitions_views_and_row_security_take_rows() {
    let setup = "CREATE TABLE t (n int) PARTITION BY RANGE (n); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (9); \
        CREATE VIEW small AS SELECT n FROM t WHERE n < 5 WITH CHECK OPTION; \
        ALTER TABLE low ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY open ON low USING (true)";
    let Some(mut fixture) = Fixture::new("shapes", setup, &["n"]).await else { return };
    for (name, good, bad) in [("t", 1, 9), ("small", 2, 5), ("low", 3, 9)] {
        fixture.table.name = name.to_owned();
        let mut database = fixture.connect().await;
        write(&mut database, &[numbers(&[good])]).await;
        database.begin().await.unwrap();
        assert_trouble(database.write_rows(&[numbers(&[bad])]).await, Trouble::Unfit, &[]);
    }
    assert_eq!(fixture.sql.run("SELECT n FROM t ORDER BY n").await, ["1", "2", "3"]);
}

#[tokio::test]
async fn dead_letters_hold_any_message_in_any_encoding() {
    let parse = |text: &str| Text::parse(text).unwrap();
    let odd = Message {
        position: Some(Position { index: u64::MAX >> 1, offset: u32::MAX }),
        topic: TopicName::new(parse("ä;/€\u{1f600}/'\\\u{1}")).unwrap(),
        qos: QoS::ExactlyOnce,
        retain: true,
        properties: vec![(parse("k"), parse("\"\\u0000€\u{1f600}\n")), (parse("k"), parse(""))],
        payload: (0..=255).collect::<Vec<u8>>().into(),
        more: None,
        received: "2024-01-01T00:00:00.123456Z".parse().unwrap(),
        origin: None,
    };
    let empty = Message {
        position: None,
        qos: QoS::AtMostOnce,
        properties: vec![],
        payload: "".into(),
        ..odd.clone()
    };
    let large = Message { payload: vec![0; 9 << 20].into(), ..odd.clone() };
    let messages = [odd, large, empty];
    let letters = messages.clone().map(|message| DeadLetter {
        history: History(u64::MAX),
        message,
        reason: "5 €".into(),
    });
    for (name, reason) in [("plant", "5 €"), ("latin", "5 \\u{20ac}")] {
        let Some(mut fixture) = Fixture::in_database(name, "dead", "CREATE TABLE t (s text)", &["s"]).await
        else {
            return;
        };
        let mut database = fixture.connect().await;
        database.begin().await.unwrap();
        assert_eq!(
            matches!(database.write_rows(&[vec![text("€")]]).await, Err(Trouble::Unfit(_))),
            name == "latin"
        );
        database.write_dead(&letters).await.unwrap();
        assert_eq!(database.read_dead(0, 1).await.unwrap().len(), 1);
        database.commit().await.unwrap();
        let stored = database.read_dead(0, usize::MAX).await.unwrap();
        assert!(stored.iter().map(|stored| &stored.letter.message).eq(&messages));
        assert_eq!((stored[0].letter.history, stored[0].letter.reason.as_str()), (History(u64::MAX), reason));
        assert_eq!(database.read_dead(stored[1].id, 5).await.unwrap(), stored[2..]);

        assert_eq!(database.delete_dead(&[stored[1].id, -1]).await, Ok(1));
        let found = Postgres::new(&fixture.url, None).unwrap().inspect(&fixture.table, None).await.unwrap();
        assert_eq!(found.dead_letters, 2);
        fixture.table.flow = "another".to_owned();
        let mut other = fixture.connect().await;
        assert_eq!(
            (other.read_dead(0, 5).await, other.delete_dead(&[stored[0].id]).await),
            (Ok(vec![]), Ok(0))
        );
    }
}

#[tokio::test]
#[ignore = "a measurement; run it with --release --nocapture"]
async fn rows_per_second() {
    let setup = "CREATE TABLE t (id bigint, at timestamptz, payload text); CREATE TABLE keyed (LIKE t, PRIMARY KEY (id))";
    let Some(mut fixture) = Fixture::new("speed", setup, &["id", "at", "payload"]).await else { return };
    let admin = crate::fixture::Sql::connect(&fixture.cluster.local("postgres", "postgres")).await;
    admin.run("ALTER SYSTEM SET fsync = on").await;
    admin.run("SELECT pg_reload_conf()").await;
    let mut index = 0;
    for (name, key) in [("t", vec![]), ("keyed", vec![0])] {
        (fixture.table.name, fixture.table.key) = (name.to_owned(), key);
        let postgres = Postgres::new(&format!("{}?sslmode=disable", fixture.url), None).unwrap();
        let mut database = postgres.connect(&fixture.table).await.unwrap();
        assert_eq!(database.kinds(), [Kind::Integer, Kind::Time, Kind::Text]);
        database.add_progress(&at(0)).await.unwrap();
        for size in [256, 1024, 4096] {
            let row =
                |id| vec![Value::Integer(id), Value::Time(jiff::Timestamp::now()), text(&"x".repeat(128))];
            let rows: Vec<_> = (0..size).map(row).collect();
            let (start, mut written) = (Instant::now(), 0);
            while start.elapsed().as_secs() < 2 {
                database.begin().await.unwrap();
                assert!(database.advance(at(index).position, &at(index + 1)).await.unwrap());
                database.write_rows(&rows).await.unwrap();
                database.commit().await.unwrap();
                (index, written) = (index + 1, written + rows.len());
            }
            println!(
                "{name}, {size} rows in a transaction: {:.0} rows/s",
                written as f64 / start.elapsed().as_secs_f64()
            );
        }
    }
}
