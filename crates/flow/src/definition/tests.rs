//! Tests of definitions: what a document means, and what is said about a wrong one.

use serde_json::{Value, json};

use super::limits::{FLOW_COLUMNS_MAX, FLOW_TOPICS_MAX};
use super::*;
use crate::database::Table;
use crate::value::Kind;

/// A valid document, with these keys replaced.
fn document(keys: &str) -> Value {
    let mut document = json!({
        "from": { "topics": ["plant/+/temp"] },
        "to": { "postgres": "env:URL", "table": "readings" },
        "columns": { "line": "topic:2" },
    });
    document.as_object_mut().unwrap().extend(toml::from_str::<serde_json::Map<String, Value>>(keys).unwrap());
    document
}

/// The example in the manual.
fn example() -> Value {
    let page = include_str!("../../../../docs/operations/flow-reference.md");
    let (_, rest) = page.split_once("```toml").unwrap();
    toml::from_str::<Value>(rest.split("```").next().unwrap()).unwrap()["flow"]["readings"].take()
}

fn problems(document: &Value) -> Vec<String> {
    Flow::read("f", document).unwrap_err().iter().map(Problem::to_string).collect()
}

/// Each case has one problem: at this path, and with these words.
#[track_caller]
fn check(cases: &[(&str, &str, &str)]) {
    for (keys, path, part) in cases {
        let found = problems(&document(keys));
        let is_right = |problem: &str| problem.starts_with(&format!("{path}: ")) && problem.contains(part);
        assert!(found.len() == 1 && is_right(&found[0]), "{keys}: {found:#?}");
    }
}

#[test]
fn documented_example_means_what_it_says() {
    let flow = Flow::read("readings", &example()).unwrap();
    let columns =
        [("at", Kind::Time), ("celsius", Kind::Float), ("line", Kind::Text), ("measured", Kind::Time)];
    let table = Table {
        replay: None,
        flow: "readings".into(),
        schema: Some("plant".into()),
        name: "readings".into(),
        columns: columns.map(|(name, kind)| (name.to_owned(), kind)).into(),
        key: vec![2],
    };
    let written = flow.clone().into_table().unwrap();
    assert_eq!(written.table(), table);
    assert_eq!(flow.topics[0].as_str(), "plant/+/temp");
    assert_eq!(
        (written.target.engine, written.target.primary),
        (Engine::Postgres, Secret::Env("DATABASE_URL".into()))
    );
    assert_eq!(flow.backlog, Backlog { messages: NonZeroU64::new(8_000_000), full: Full::Refuse });
    assert!(!flow.retained && !flow.paused);
}

#[test]
fn keys_beyond_the_example_are_read() {
    let keys = "to = { mssql = 'file:/run/secrets/db', replica = 'env:_R2', table = 'My Table' }
                retained = true\npaused = true\nbacklog = { messages = 5, full = 'drop' }";
    let flow = Flow::read("a-1_b.c", &document(keys)).unwrap();
    let Target { engine, primary, replica, schema, table, .. } = flow.clone().into_table().unwrap().target;
    assert_eq!((engine, schema, table.as_str()), (Engine::SqlServer, None, "My Table"));
    assert_eq!([primary.to_string(), replica.unwrap().to_string()], ["file:/run/secrets/db", "env:_R2"]);
    assert!(flow.retained && flow.paused && flow.backlog.full == Full::Drop);
}

#[test]
fn wrong_keys_say_where_and_what_to_do() {
    check(&[
        ("colums = 1", "colums", "did you mean `columns`?"),
        ("Paused = true", "Paused", "did you mean `paused`?"),
        (
            "filter = 1",
            "filter",
            "the keys are from, where, require, to, columns, key, retained, backlog, archive, paused",
        ),
        ("paused = 'yes'", "paused", "expected true or false, found a string"),
        ("from = 'a/#'", "from", "write { topics = "),
        ("from.topics = 'a/#'", "from.topics", "square brackets"),
        ("from.topics = []", "from.topics", "add a topic filter"),
        ("from.topics = ['a/#/b']", "from.topics.0", "write a topic filter"),
        ("from.topics = ['a/b', '$share/g/a']", "from.topics.1", "remove `$share/GROUP/`"),
        ("from.topics = ['a/b', 'a/b']", "from.topics.1", "twice"),
        ("require = ['version']", "require.0", "begins with a slash"),
        ("require = ['/a~b']", "require.0", "write ~0"),
        ("key = ['lin']", "key.0", "did you mean `line`?"),
        ("key = ['line', 'line']", "key.1", "twice"),
        (
            "key = ['c']\ncolumns.c = { from = 'json:/v', optional = true }",
            "columns.c.optional",
            "cannot be null",
        ),
        ("backlog.messages = 0", "backlog.messages", "at least 1"),
        ("backlog.full = 'wait'", "backlog.full", "the values are refuse, drop, archive"),
        ("backlog.full = 'archive'", "backlog.full", "that has an `archive`"),
        ("to = 's3://plant'", "to", "for an archive alone"),
        ("to = { postgres = 'env:A', table = 't', keep = '30d' }", "to.keep", "add `archive`"),
        ("backlog.full = 'drop'", "backlog.full", "add `messages`"),
        ("to = { table = 't' }", "to", "the database is missing"),
        ("to = { mssql = 'env:A' }", "to", "`table` is missing"),
        ("to = { mssql = 'env:A', postgres = 'env:B', table = 't' }", "to", "one database"),
        ("to = { mssql = 'env:', table = 't' }", "to.mssql", "environment variable"),
        ("to = { mssql = 'env:A', table = 'a.b.c' }", "to.table", "more than one dot"),
        ("to = { mssql = 'env:A', table = '[dbo].[t]' }", "to.table", "without them"),
        ("to = { mssql = 'env:A', table = 's.' }", "to.table", "1 to 63 bytes"),
        ("to = { mssql = 'env:A', table = 's.Quorate_Dead' }", "to.table", "their own records"),
        (
            "to = { mssql = 'env:A', table = 't' }\ncolumns = { A = 'qos', a = 'qos' }",
            "columns.a",
            "the same as `A`",
        ),
    ]);
}

#[test]
fn wrong_columns_say_where_and_what_to_do() {
    check(&[
        ("columns = {}", "columns", "there is no column"),
        ("columns.' c' = 'qos'", "columns. c", "white space"),
        ("columns.c = 7", "columns.c", "\"const:7\""),
        ("columns.c = 'celsius'", "columns.c", "the sources are topic, "),
        ("columns.c = 'property:'", "columns.c", "unknown source"),
        ("columns.c = 'topic:0'", "columns.c", "write topic:1 for the first"),
        ("columns.c = 'topic:4'", "columns.c", "no topic of the flow has 4 levels"),
        ("columns.c = 'json:$.value'", "columns.c", "begins with a slash"),
        ("columns.c = \"const:\\u0000\"", "columns.c", "control character"),
        ("columns.c = { type = 'text' }", "columns.c", "`from` is missing"),
        (
            "columns.c = { from = 'json:/v', type = 'flaot', default = [] }",
            "columns.c.type",
            "did you mean `float`?",
        ),
        (
            "columns.c = { from = 'json:/v', unit = 'ms' }",
            "columns.c.unit",
            "the values are seconds, milliseconds",
        ),
        (
            "columns.c = { from = 'json:/v', type = 'float', unit = 'seconds' }",
            "columns.c.unit",
            "only for times",
        ),
        ("columns.c = { from = 'received', zone = 'UTC' }", "columns.c.zone", "only for times"),
        ("columns.c = { from = 'json:/v', zone = 'Europe/Berlin' }", "columns.c.zone", "fixed offset"),
        ("columns.c = { from = 'json:/v', zone = '+01:60' }", "columns.c.zone", "fixed offset"),
        (
            "columns.c = { from = 'topic', type = 'text', decimal_comma = true }",
            "columns.c.decimal_comma",
            "numbers",
        ),
        ("columns.c = { from = 'topic', encoding = 'latin-1' }", "columns.c.encoding", "in the payload"),
        (
            "columns.c = { from = 'json:/v', optional = true, default = 1 }",
            "columns.c.optional",
            "remove one",
        ),
        (
            "columns.c = { from = 'json:/v', type = 'integer', default = 0.5 }",
            "columns.c.default",
            "fraction",
        ),
        (
            "columns.c = { from = 'json:/v', default = 0.12345678901234567891 }",
            "columns.c.default",
            "double quotes",
        ),
        ("columns.c = { from = 'const:x', type = 'integer' }", "columns.c.from", "not a number"),
        (
            "columns = { a = { from = 'payload', encoding = 'utf-8' }, b = { from = 'json:/v', encoding = 'latin-1' } }",
            "columns.b.encoding",
            "column `a` names another",
        ),
    ]);
}

#[test]
fn wrong_conditions_say_where_and_what_to_do() {
    check(&[
        ("where = 'value > 5'", "where", "expected a table, found a string; write {"),
        ("where.value = 5", "where.value", "unknown source"),
        ("where.received = 5", "where.received", "what a publisher sends"),
        ("where.'topic:4' = { min = 1, max = 2 }", "where.topic:4", "4 levels"),
        ("where.qos = {}", "where.qos", "there is no test"),
        ("where.qos = []", "where.qos", "empty"),
        ("where.qos = [1, '2']", "where.qos.1", "expected a number"),
        ("where.qos = { above = 1 }", "where.qos.above", "the keys are is, not, min, max, exists"),
        ("where.qos = { min = 'one' }", "where.qos.min", "expected a number"),
        ("where.qos = { min = 2, max = 1 }", "where.qos.min", "no message passes"),
        ("where.qos = { is = 2, exists = false }", "where.qos.exists", "no message passes"),
        ("where.payload = { not = '' }", "where.payload", "{ exists = true }"),
    ]);
}

#[test]
fn counts_and_lengths_are_bounded() {
    let topics =
        |count| format!("from.topics = {:?}", (0..count).map(|n| format!("a/{n}")).collect::<Vec<_>>());
    let columns = |count| (0..count).map(|n| format!("columns.c{n} = 'qos'\n")).collect::<String>();
    assert!(
        Flow::read("f", &document(&format!("{}\n{}", topics(FLOW_TOPICS_MAX), columns(FLOW_COLUMNS_MAX))))
            .is_ok()
    );
    let long = "c".repeat(64);
    check(&[
        (&topics(FLOW_TOPICS_MAX + 1), "from.topics", "keep at most 64"),
        (&columns(FLOW_COLUMNS_MAX + 1), "columns", "keep at most 256"),
        (&format!("columns.{long} = 'qos'"), &format!("columns.{long}"), "1 to 63 bytes"),
        (&format!("columns.c = 'const:{}'", "x".repeat(1024)), "columns.c", "longer than 1024 bytes"),
        (&format!("require = ['{}']", "/a".repeat(33)), "require.0", "more than 32 steps"),
    ]);
    for name in ["", "a/b", "a+", "..", "ä", &long] {
        assert!(
            Flow::read(name, &document("")).unwrap_err()[0].message.contains("name is not valid"),
            "{name}"
        );
    }
}

#[test]
fn all_problems_are_reported_at_once() {
    let keys = "from.topics = ['#/', 1]\nto = { postgres = 'x', tabel = 't' }\nkey = ['z']\npause = true
                columns = { a = 'x', b = { from = 'y', type = 'z' } }";
    let found = Flow::read("f", &document(keys)).unwrap_err();
    let paths: Vec<String> = found.iter().map(|problem| problem.path.join(".")).collect();
    let expected = "from.topics.0 from.topics.1 to.postgres to to.tabel columns.a columns.b.from columns.b.type key.0 pause";
    assert_eq!(paths.join(" "), expected);
    assert_eq!(problems(&json!({})).len(), 3);
    assert_eq!(problems(&json!([])).len(), 1);
}

#[test]
fn connection_string_is_refused_and_not_repeated() {
    for string in [
        "postgres://user:hunter2@db/plant",
        "host=db password=hunter2",
        "Server=tcp:db,1433;Password=hunter2",
        "env:postgres://user:hunter2@db",
        "env:URL=hunter2",
        "file:postgres://user:hunter2@db",
        "file:Server=db;Password=hunter2",
    ] {
        for to in [
            format!("'{string}'"),
            format!("{{ postgres = '{string}', table = 't' }}"),
            format!("{{ mssql = 'env:A', replica = '{string}', table = 't' }}"),
            format!("{{ mssql = 'env:A', url = '{string}', table = 't' }}"),
        ] {
            let found = problems(&document(&format!("to = {to}")));
            assert!(found.len() == 1 && !found[0].contains("hunter2"), "{found:?}");
        }
    }
}

#[test]
fn any_value_in_any_place_gives_a_flow_or_a_problem() {
    fn places(value: &Value, at: &str, all: &mut Vec<String>) {
        all.push(at.to_owned());
        for (key, inner) in value.as_object().into_iter().flatten() {
            places(inner, &format!("{at}/{}", key.replace('/', "~1")), all);
        }
        for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
            places(inner, &format!("{at}/{index}"), all);
        }
    }
    let (example, mut all) = (example(), Vec::new());
    places(&example, "", &mut all);
    for place in all {
        for value in
            json!([null, true, -1, 1e300, "", "ä:ä", [], [null], [[]], {}, { "": null }]).as_array().unwrap()
        {
            let mut document = example.clone();
            *document.pointer_mut(&place).unwrap() = value.clone();
            if let Err(problems) = Flow::read("f", &document) {
                let says_what_to_do = |problem: &Problem| problem.message.contains("; ");
                assert!(!problems.is_empty() && problems.iter().all(says_what_to_do), "{place} = {value}");
            }
        }
    }
}
