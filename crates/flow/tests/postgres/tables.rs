//! Creating the tables, and comparing them with what a flow needs.

use quorate_flow::database::{Database, Table, Trouble};
use quorate_flow::postgres::tables;
use quorate_flow::value::{Kind, Value};

use crate::fixture::{Fixture, assert_trouble, at, numbers, write};

#[tokio::test]
async fn printed_sql_is_repeatable_and_takes_odd_names() {
    use Kind::{Boolean, Bytes, Decimal, Float, Integer, Json, Text, Time, Uuid};
    let Some(mut fixture) = Fixture::new("odd", "", &["n"]).await else { return };
    let kinds = [Integer, Boolean, Float, Decimal, Text, Bytes, Time, Json, Uuid];
    let names = ["Se\"lect", "select", "a b", "ä", "x'y", "$1", "a\\", "a.b", "--"];
    let columns = names.map(str::to_owned).into_iter().zip(kinds).collect();
    let (flow, schema, name) =
        ("it's \\'".to_owned(), "O\"d'd $$ \\".to_owned(), "My.\"Table\"; '".to_owned());
    fixture.table = Table { flow, replay: None, schema: Some(schema), name, columns, key: vec![0] };
    fixture.sql.run(&tables(&fixture.table).repeat(2)).await;
    let mut row = vec![Value::Null; 9];
    for (index, key) in [(0, vec![0]), (1, vec![])] {
        fixture.table.key = key;
        let mut database = fixture.connect().await;
        assert_eq!(database.kinds(), kinds);
        database.add_progress(&at(0)).await.unwrap();
        row[0] = Value::Integer(index.into());
        database.begin().await.unwrap();
        assert!(database.advance(at(index).position, &at(index + 1)).await.unwrap());
        database.write_rows(std::slice::from_ref(&row)).await.unwrap();
        database.commit().await.unwrap();
        assert_eq!(database.progress().await.unwrap(), [at(index + 1)]);
    }
    assert_eq!(fixture.sql.run(r#"SELECT count(*) FROM "O""d'd $$ \"."My.""Table""; '""#).await, ["2"]);
}

#[tokio::test]
async fn every_difference_is_named() {
    let setup = "CREATE UNLOGGED TABLE t (id serial, k int, \"Temp\" int, ip inet, needed int NOT NULL, \
        twice int GENERATED ALWAYS AS (k * 2) STORED, UNIQUE (k, id), UNIQUE (k) DEFERRABLE); \
        CREATE UNIQUE INDEX ON t (k) WHERE k > 0";
    let Some(mut fixture) = Fixture::new("differs", setup, &["k", "temp", "gone", "ip", "twice"]).await
    else {
        return;
    };
    fixture.table.key = vec![0];
    fixture
        .sql
        .run("DROP TABLE quorate_dead; ALTER TABLE quorate_position DROP epoch, ALTER messages TYPE int")
        .await;
    let outcome = fixture.connect_to(&fixture.url).await;
    assert!(!format!("{outcome:?}").contains("\\\"id\\\""));
    let words = [
        "is unlogged",
        r#"no column "temp"; it has "Temp""#,
        r#"table "differs"."t" has no column "gone""#,
        r#"column "ip" of "differs"."t" has type inet"#,
        r#"column "needed" of "differs"."t" is NOT NULL"#,
        r#"column "twice" of "differs"."t" is generated"#,
        r#"CREATE UNIQUE INDEX ON "differs"."t" ("k")"#,
        r#"table "differs"."quorate_dead" does not exist"#,
        r#""quorate_position" has no column "epoch""#,
        "has type integer; change it to bigint",
    ];
    assert_trouble(outcome, Trouble::Lasting, &words);
    fixture.table.name = "absent".to_owned();
    assert_trouble(fixture.connect_to(&fixture.url).await, Trouble::Lasting, &[r#""absent" does not exist"#]);
}

#[tokio::test]
async fn privileges_that_are_asked_for_suffice() {
    let Some(fixture) = Fixture::new("rights", "GRANT USAGE ON SCHEMA rights TO guest", &["n"]).await else {
        return;
    };
    let guest = format!("postgres://guest:guest@127.0.0.1:{}/plant", fixture.cluster.port);
    let words = [r#"GRANT INSERT ON "rights"."t""#, r#"GRANT UPDATE ON "rights"."quorate_position""#];
    assert_trouble(fixture.connect_to(&guest).await, Trouble::Lasting, &words);
    fixture.sql.run("GRANT INSERT ON t TO guest; GRANT SELECT, INSERT ON quorate_dead TO guest").await;
    fixture.sql.run("GRANT SELECT, INSERT, UPDATE ON quorate_position TO guest").await;
    let mut database = fixture.connect_to(&guest).await.unwrap();
    database.add_progress(&at(0)).await.unwrap();
    crate::fixture::step(&mut database, 1).await;
    database.commit().await.unwrap();

    fixture.sql.run("REVOKE INSERT ON t FROM guest").await;
    database.begin().await.unwrap();
    assert_trouble(database.write_rows(&[numbers(&[2])]).await, Trouble::Lasting, &["42501"]);
}

#[tokio::test]
async fn table_that_changes_under_a_connection_is_neither_misread_nor_blamed_on_a_row() {
    let Some(fixture) = Fixture::new("changes", "", &["n"]).await else { return };
    for (change, value) in [
        ("ALTER n TYPE real", 1),
        ("ALTER n TYPE smallint", 1),
        ("ALTER n TYPE bigint", i64::MAX),
        ("ADD needed int NOT NULL", 1),
    ] {
        fixture.sql.run("DROP TABLE t; CREATE TABLE t (n int)").await;
        let mut database = fixture.connect().await;
        fixture.sql.run(&format!("ALTER TABLE t {change}")).await;
        database.begin().await.unwrap();
        assert_trouble(database.write_rows(&[numbers(&[value])]).await, Trouble::Passing, &["have changed"]);
        assert!(database.commit().await.is_err());
        assert_eq!(fixture.sql.run("SELECT count(*) FROM t").await, ["0"]);
    }
    fixture.sql.run("ALTER TABLE t DROP needed").await;
    let mut database = fixture.connect().await;
    write(&mut database, &[numbers(&[1])]).await;
    fixture.sql.run("DROP TABLE t").await;
    database.begin().await.unwrap();
    assert_trouble(database.write_rows(&[numbers(&[1])]).await, Trouble::Lasting, &["changes.t", "42P01"]);
}
