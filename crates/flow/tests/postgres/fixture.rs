//! A flow's table in a schema of its own, and a plain SQL connection beside the one under test.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use quorate_flow::database::{Connector, Database, Progress, Table, Trouble};
use quorate_flow::position::{History, Position};
use quorate_flow::postgres::{Connection, Postgres, tables};
use quorate_flow::value::{Kind, Row, Value};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::servers::{Cluster, PATIENCE, url};

pub struct Sql(Client);

impl Sql {
    pub async fn connect(text: &str) -> Sql {
        let (client, connection) = tokio_postgres::connect(text, NoTls).await.unwrap();
        tokio::spawn(connection);
        Sql(client)
    }

    /// Runs statements. Each row of their results is one text, with `|` between the columns.
    pub async fn run(&self, statements: &str) -> Vec<String> {
        let answers =
            self.0.simple_query(statements).await.unwrap_or_else(|error| panic!("{statements}: {error:?}"));
        let rows = answers.iter().filter_map(|answer| match answer {
            SimpleQueryMessage::Row(row) => {
                Some((0..row.len()).map(|index| row.get(index).unwrap_or("NULL")))
            }
            _ => None,
        });
        rows.map(|row| row.collect::<Vec<_>>().join("|")).collect()
    }

    /// Waits until the query gives true.
    pub async fn until(&self, query: &str) {
        let deadline = Instant::now() + PATIENCE;
        while self.run(query).await != ["t"] {
            assert!(Instant::now() < deadline, "never true: {query}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

pub struct Fixture {
    pub cluster: &'static Cluster,
    /// Its search path is the test's schema.
    pub sql: Sql,
    pub table: Table,
    pub url: String,
}

impl Fixture {
    /// Runs `setup`, which may create the table `t`, and then the SQL of `tables`. The flow has the schema's name.
    pub async fn new(schema: &str, setup: &str, columns: &[&str]) -> Option<Fixture> {
        Fixture::in_database("plant", schema, setup, columns).await
    }

    pub async fn in_database(database: &str, schema: &str, setup: &str, columns: &[&str]) -> Option<Fixture> {
        let cluster = Cluster::shared()?;
        let sql = Sql::connect(&cluster.local("flow", database)).await;
        let columns = columns.iter().map(|name| ((*name).to_owned(), Kind::Integer)).collect();
        let table = Table {
            replay: None,
            flow: schema.to_owned(),
            schema: Some(schema.to_owned()),
            name: "t".to_owned(),
            columns,
            key: vec![],
        };
        sql.run(&format!(
            "CREATE SCHEMA {schema}; SET search_path = {schema}; SET timezone = 'UTC'; {setup}"
        ))
        .await;
        sql.run(&tables(&table)).await;
        Some(Fixture { cluster, sql, table, url: url(cluster.port, database) })
    }

    pub async fn connect(&self) -> Connection {
        self.connect_to(&self.url).await.unwrap()
    }

    pub async fn connect_to(&self, text: &str) -> Result<Connection, Trouble> {
        Postgres::new(text, None)?.connect(&self.table).await
    }
}

/// Writes the rows in one transaction.
pub async fn write(database: &mut Connection, rows: &[Row]) {
    database.begin().await.unwrap();
    database.write_rows(rows).await.unwrap();
    database.commit().await.unwrap();
}

/// Begins a transaction that moves the position from `index - 1` to `index`, and writes `index` as a row.
pub async fn step(database: &mut Connection, index: u32) {
    database.begin().await.unwrap();
    assert!(database.advance(at(index - 1).position, &at(index)).await.unwrap());
    database.write_rows(&[numbers(&[index.into()])]).await.unwrap();
}

pub fn at(index: u32) -> Progress {
    let position = Position { index: index.into(), offset: 0 };
    Progress {
        history: History(7),
        partition: 1,
        epoch: 1,
        position,
        messages: index.into(),
        origins: Default::default(),
    }
}

pub fn numbers(values: &[i64]) -> Row {
    values.iter().copied().map(Value::Integer).collect()
}

pub fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

/// Asserts the kind of trouble, that its text has all of `words`, and that it lacks the password.
#[track_caller]
pub fn assert_trouble<T: Debug>(outcome: Result<T, Trouble>, kind: fn(String) -> Trouble, words: &[&str]) {
    let trouble = outcome.unwrap_err();
    let text = trouble.to_string();
    assert_eq!(trouble, kind(text.clone()));
    assert!(words.iter().all(|word| text.contains(word)) && !text.contains("hunter"), "{words:?}: {text}");
}
