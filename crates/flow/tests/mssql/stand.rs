//! A stand-in in a temporary folder, and what the tests have in common.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use jiff::Timestamp;
use quorate_codec::{QoS, TopicName};
use quorate_flow::database::{Connector, Database, DeadLetter, Progress, Table, Trouble};
use quorate_flow::message::Message;
use quorate_flow::mssql::{Connection, SqlServer, tables};
use quorate_flow::position::{History, Position};
use quorate_flow::value::{Kind, Row, Value};
use quorate_tdsim::{Options, PASSWORD, Server, USER};

pub const HISTORY: History = History(u64::MAX - 1);

pub struct Stand {
    pub server: Server,
    pub folder: Folder,
}

pub struct Folder(pub PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Stand {
    pub fn start() -> Stand {
        Stand::with(|_| {})
    }

    pub fn with(change: impl FnOnce(&mut Options)) -> Stand {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("quorate-mssql-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let folder = Folder(std::env::temp_dir().join(name));
        std::fs::create_dir_all(&folder.0).unwrap();
        let mut options = Options::new(folder.0.join("db"));
        change(&mut options);
        Stand { server: Server::start(options).unwrap(), folder }
    }

    /// A stand-in with the tables of [`readings`], which holds a constraint.
    pub fn with_readings() -> Stand {
        let stand = Stand::start();
        stand.run(
            "CREATE TABLE readings (id bigint IDENTITY(1, 1) PRIMARY KEY, n int NOT NULL CHECK (n >= 0))",
        );
        stand.run(&tables(&readings()));
        stand
    }

    /// The rows of a result, each with `|` between its values.
    pub fn run(&self, sql: &str) -> Vec<String> {
        let rows = self.server.run(sql).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        let line = |row: Vec<Option<String>>| {
            row.iter().map(|cell| cell.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|")
        };
        rows.into_iter().map(line).collect()
    }

    pub fn written(&self) -> Vec<i64> {
        self.run("SELECT n FROM readings ORDER BY id").iter().map(|n| n.parse().unwrap()).collect()
    }

    /// Later settings replace earlier ones.
    pub fn string(&self, more: &str) -> String {
        string(&self.server, more)
    }

    pub async fn connect(&self, table: &Table) -> Connection {
        connect(&self.string(""), table).await.unwrap()
    }
}

impl crate::common::Server for Stand {
    type Connector = SqlServer;

    fn connector(&self) -> SqlServer {
        SqlServer::new(&self.string(""), None).unwrap()
    }

    async fn make_tables(&self, table: &Table) {
        self.run(&tables(table));
    }

    async fn execute(&self, sql: &str) {
        self.run(sql);
    }

    async fn numbers(&self, sql: &str) -> Vec<i64> {
        self.run(sql).iter().map(|number| number.parse().unwrap()).collect()
    }
}

pub fn string(server: &Server, more: &str) -> String {
    format!(
        "Server=tcp:127.0.0.1,{};Database=plant;User ID={USER};Password={PASSWORD};TrustServerCertificate=True;{more}",
        server.port()
    )
}

pub async fn connect(string: &str, table: &Table) -> Result<Connection, Trouble> {
    SqlServer::new(string, None)?.connect(table).await
}

pub fn table(name: &str, columns: &[(&str, Kind)], key: &[usize]) -> Table {
    let columns = columns.iter().map(|(name, kind)| ((*name).to_owned(), *kind)).collect();
    Table {
        flow: "plant".to_owned(),
        replay: None,
        schema: None,
        name: name.to_owned(),
        columns,
        key: key.to_vec(),
    }
}

pub fn readings() -> Table {
    table("readings", &[("n", Kind::Integer)], &[])
}

pub fn rows(numbers: impl IntoIterator<Item = i64>) -> Vec<Row> {
    numbers.into_iter().map(|number| vec![Value::Integer(number)]).collect()
}

pub fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

pub fn at(index: u64) -> Progress {
    Progress {
        history: HISTORY,
        partition: 2,
        epoch: 4,
        position: Position { index, offset: 0 },
        messages: index,
        origins: Default::default(),
    }
}

pub fn letter(payload: &[u8]) -> DeadLetter {
    let message = Message {
        position: Some(Position::end_of(u64::MAX >> 1)),
        topic: TopicName::new("plant/1".try_into().unwrap()).unwrap(),
        qos: QoS::ExactlyOnce,
        retain: true,
        properties: Vec::new(),
        payload: payload.to_vec().into(),
        more: None,
        received: Timestamp::new(1_700_000_000, 123_456_700).unwrap(),
        origin: None,
    };
    DeadLetter { history: HISTORY, message, reason: "it's unfit".to_owned() }
}

/// Writes rows in a transaction of their own, which also commits if they are unfit.
pub async fn write(database: &mut Connection, rows: &[Row]) -> Result<(), Trouble> {
    database.begin().await?;
    let outcome = database.write_rows(rows).await;
    if matches!(outcome, Ok(()) | Err(Trouble::Unfit(_))) {
        database.commit().await?;
    }
    outcome
}

/// A flow's whole transaction, from position 0 to `count`.
pub async fn transact(database: &mut Connection, count: u32) -> Result<(), Trouble> {
    database.add_progress(&at(0)).await?;
    database.begin().await?;
    assert!(database.advance(Position::START, &at(count.into())).await?);
    database.write_rows(&rows(0..count.into())).await?;
    database.commit().await
}

#[track_caller]
pub fn assert_trouble<T>(outcome: Result<T, Trouble>, kind: fn(String) -> Trouble, parts: &[&str]) {
    let Err(trouble) = outcome else { panic!("no trouble, where {parts:?} was expected") };
    let said = trouble.to_string();
    assert_eq!(trouble, kind(said.clone()));
    assert!(parts.iter().all(|part| said.contains(part)), "{parts:?} in: {said}");
    assert!(!said.contains(PASSWORD), "{said}");
}

#[track_caller]
pub fn assert_all<T: PartialEq<U> + Debug, U: Debug>(found: &[T], count: usize, expected: U) {
    assert_eq!(found.len(), count);
    assert!(found.iter().all(|one| *one == expected), "{:?} is not {expected:?}", found.first());
}
