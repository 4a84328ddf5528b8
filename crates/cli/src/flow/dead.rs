//! `quorate flow dead`: the messages that a flow could not write or carry.
//!
//! Owns: the flags, the layout, consent. Does not: map or write a letter, which `quorate_flow::writer` does; handle those of a bridge,
//! which `letters` does.
//! Invariants: `drop` deletes only letters that it has counted before it asks. A retry ends even while new letters arrive.
//! Limits: REPORT_EXAMPLES_MAX.

use anyhow::anyhow;
use clap::{ArgGroup, Args, Subcommand};
use quorate_flow::database::{Database, StoredLetter, Trouble};
use quorate_flow::limits::RETRIED_LETTERS_MAX as PAGE_LETTERS;
use quorate_flow::writer::{self, Retry};
use serde::Serialize;
use serde_json::{Value, json};

use super::letters::{self, beginning};
use super::{cluster, database};
use crate::access::store::counted;
use crate::exit::{Failure, Outcome};
use crate::limits::REPORT_EXAMPLES_MAX;
use crate::operator::{AdminArgs, ConfirmArgs, agree};
use crate::output::{self, Output};
use crate::table::{printable, thousands};

/// Flags of `quorate flow dead`.
#[derive(Args, Debug)]
#[command(after_help = "\
The cluster keeps the dead letters of a bridge. Those of a table are in its database, to which these commands connect with the \
variables and files of their own environment.")]
pub struct DeadArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List a flow's dead letters, oldest first
    List(ListArgs),
    /// Write the dead letters that fit now, or hand them back to their bridge
    #[command(after_help = "The exit code is 1 if any dead letter remains.")]
    Retry(RetryArgs),
    /// Delete dead letters
    Drop(DropArgs),
}

#[derive(Args, Debug)]
struct ListArgs {
    /// Name of the flow
    name: String,
    /// Start after this id
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Maximum letters; 0 for all
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
struct RetryArgs {
    /// Name of the flow
    name: String,
    /// For a flow with a key: let the row of an old letter replace a newer row
    #[arg(long)]
    replace_newer: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("letters").args(["ids", "all"]).required(true))]
struct DropArgs {
    /// Name of the flow
    name: String,
    /// The letters with these ids
    #[arg(long = "id", value_name = "ID", num_args = 1.., value_delimiter = ',')]
    ids: Vec<String>,
    /// All letters of the flow
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What a retry has come to.
#[derive(Default, Serialize)]
struct Tally {
    rows: u64,
    remaining: u64,
    /// The first letters that remain.
    examples: Vec<Remaining>,
}

#[derive(Serialize)]
struct Remaining {
    id: i64,
    reason: String,
}

/// Runs the command.
pub async fn run(args: DeadArgs) -> Outcome {
    match args.action {
        Action::List(args) => list(args).await,
        Action::Retry(args) => retry(args).await,
        Action::Drop(args) => drop_letters(args).await,
    }
}

async fn list(ListArgs { name, after, limit, admin }: ListArgs) -> Outcome {
    let Some(flow) = cluster::definition(&admin.admin, &name).await?.into_table() else {
        return letters::list(&admin, &name, after, limit).await;
    };
    let after = after.map(|id| number(&id, 0)).transpose()?;
    let mut database = database::connect(&flow).await?;
    let (mut documents, mut shown) = (Vec::new(), 0_u64);
    let limit = if limit == 0 { usize::MAX } else { limit };
    let next = each_letter(&mut database, after.unwrap_or(0), limit, |stored| {
        shown += 1;
        match admin.output {
            Output::Json => documents.push(letter_json(stored)),
            Output::Text => output::print(&letter_text(stored))?,
        }
        Ok(())
    })
    .await?;
    match (admin.output, next) {
        (Output::Json, _) => output::print_json(&json!({ "letters": documents, "next": next }))?,
        (Output::Text, Some(next)) => {
            eprintln!("there are more: continue with --after {next}, or use --limit 0")
        }
        (Output::Text, None) if shown == 0 => {
            let after = after.map(|id| format!(" after id {id}")).unwrap_or_default();
            output::print(&format!("flow {name} has no dead letters{after}\n"))?;
        }
        (Output::Text, None) => {}
    }
    Ok(())
}

/// The id of a letter in a database.
fn number(id: &str, least: i64) -> Outcome<i64> {
    id.parse().ok().filter(|id| *id >= least).ok_or_else(|| {
        Failure::usage(format!("{id:?} is not the id of a dead letter")).hint("copy the id from the list")
    })
}

/// Visits up to `limit` letters. If there are more, it returns the id of the last one visited.
async fn each_letter(
    database: &mut impl Database,
    mut after: i64,
    mut limit: usize,
    mut visit: impl FnMut(&StoredLetter) -> Outcome,
) -> Outcome<Option<i64>> {
    loop {
        let most = limit.saturating_add(1).min(PAGE_LETTERS);
        let page = database.read_dead(after, most).await.map_err(database::failure)?;
        for stored in &page {
            if limit == 0 {
                return Ok(Some(after));
            }
            visit(stored)?;
            (after, limit) = (stored.id, limit - 1);
        }
        if page.len() < most {
            return Ok(None);
        }
    }
}

/// Three lines for each letter: a table would cut off the reason.
fn letter_text(StoredLetter { id, at, letter }: &StoredLetter) -> String {
    let message = &letter.message;
    let place =
        message.position.map_or_else(|| "QoS 0".to_owned(), |position| format!("position {position}"));
    [
        format!("{id}  {at:.3}  {}  {place}", message.topic.as_str()),
        format!("  reason   {}", letter.reason),
        format!("  payload  {}", beginning(&message.payload, message.payload.len() as u64)),
    ]
    .map(|line| printable(line) + "\n")
    .concat()
}

fn letter_json(StoredLetter { id, at, letter }: &StoredLetter) -> Value {
    let message = &letter.message;
    let payload = std::str::from_utf8(&message.payload).ok();
    let hex = || message.payload.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let properties: Vec<_> =
        message.properties.iter().map(|(name, value)| [name.as_str(), value.as_str()]).collect();
    json!({
        "id": id,
        "at": format!("{at:.3}"),
        "history": letter.history.to_string(),
        "position": message.position.map(|position| position.to_string()),
        "topic": message.topic.as_str(),
        "qos": message.qos as u8,
        "retain": message.retain,
        "properties": properties,
        "payload": payload,
        "payload_hex": payload.is_none().then(hex),
        "received": format!("{:.3}", message.received),
        "reason": letter.reason,
    })
}

async fn retry(RetryArgs { name, replace_newer, admin }: RetryArgs) -> Outcome {
    let Some(flow) = cluster::definition(&admin.admin, &name).await?.into_table() else {
        return letters::retry(&admin, &name).await;
    };
    if !flow.key.is_empty() && !replace_newer {
        return Err(Failure::usage(format!(
            "flow {name} has a key, so an old message could replace a newer row"
        ))
        .hint("add --replace-newer to allow that, or drop the letters"));
    }
    let mut database = database::connect(&flow).await?;
    flow.mapping
        .check(database.kinds())
        .map_err(|unfit| database::failure(Trouble::Lasting(unfit.to_string())))?;
    let (mut tally, mut next) = (Tally::default(), Some(Retry { after: 0, replaces_newer: replace_newer }));
    while let Some(retry) = next {
        let retried = writer::retry_dead(&mut database, &flow, retry).await.map_err(|trouble| {
            eprintln!("stopped after {}", counted(tally.rows, "row"));
            database::failure(trouble)
        })?;
        // A short page is the last one. Whatever follows it has only just failed.
        next = retried.next.filter(|_| retried.rows + retried.remaining.len() >= PAGE_LETTERS);
        tally.add(retried.rows, retried.remaining);
    }
    output::show(admin.output, &tally, tally.text())?;
    if tally.remaining == 0 {
        return Ok(());
    }
    Err(Failure::from(anyhow!("{} could not be written", counted(tally.remaining, "dead letter")))
        .hint(format!("correct the mapping or the table, then repeat `quorate flow dead retry {name}`")))
}

impl Tally {
    fn add(&mut self, rows: usize, remaining: Vec<(i64, String)>) {
        self.rows += rows as u64;
        self.remaining += remaining.len() as u64;
        let room = REPORT_EXAMPLES_MAX.saturating_sub(self.examples.len());
        self.examples.extend(remaining.into_iter().take(room).map(|(id, reason)| Remaining { id, reason }));
    }

    fn text(&self) -> String {
        let mut text =
            format!("wrote {}; {} left\n", counted(self.rows, "row"), counted(self.remaining, "dead letter"));
        text.extend(
            self.examples
                .iter()
                .map(|Remaining { id, reason }| printable(format!("  {id}  {reason}")) + "\n"),
        );
        let more = self.remaining.saturating_sub(self.examples.len() as u64);
        text.extend((more > 0).then(|| format!("  and {} more\n", thousands(more))));
        text
    }
}

async fn drop_letters(DropArgs { name, ids, all, confirm, admin }: DropArgs) -> Outcome {
    let Some(flow) = cluster::definition(&admin.admin, &name).await?.into_table() else {
        return letters::discard(&admin, &name, ids, confirm).await;
    };
    let mut ids = ids.iter().map(|id| number(id, 1)).collect::<Outcome<Vec<_>>>()?;
    let mut database = database::connect(&flow).await?;
    ids.sort_unstable();
    ids.dedup();
    for id in &ids {
        let found = database.read_dead(id - 1, 1).await.map_err(database::failure)?;
        if found.first().is_none_or(|stored| stored.id != *id) {
            return Err(Failure::from(anyhow!("flow {name} has no dead letter {id}; nothing was dropped"))
                .hint(format!("`quorate flow dead list {name}` shows the ids")));
        }
    }
    if all {
        let note = |stored: &StoredLetter| {
            ids.push(stored.id);
            Ok(())
        };
        each_letter(&mut database, 0, usize::MAX, note).await?;
    }
    let mut dropped = 0;
    if !ids.is_empty() {
        agree(confirm, &format!("delete {} of flow {name}", counted(ids.len() as u64, "dead letter")))?;
        dropped = delete(&mut database, &ids).await.map_err(database::failure)?;
    }
    output::show(
        admin.output,
        &json!({ "dropped": dropped }),
        format!("dropped {}\n", counted(dropped, "dead letter")),
    )
}

async fn delete(database: &mut impl Database, ids: &[i64]) -> Result<u64, Trouble> {
    let mut dropped = 0;
    database.begin().await?;
    for page in ids.chunks(PAGE_LETTERS) {
        dropped += database.delete_dead(page).await?;
    }
    database.commit().await?;
    Ok(dropped)
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use quorate_codec::QoS;
    use quorate_flow::database::DeadLetter;
    use quorate_flow::message::Message;
    use quorate_flow::position::{History, Position};

    use super::*;

    #[test]
    fn letter_shows_its_bytes_and_cannot_control_the_terminal() {
        let message = Message {
            position: Some(Position { index: 9, offset: 1 }),
            topic: quorate_client::topic_name("a/b").unwrap(),
            qos: QoS::AtLeastOnce,
            retain: false,
            properties: Vec::new(),
            payload: bytes::Bytes::from_static(b"\xef\xbb\xbfK\xf6ln\x1b"),
            more: None,
            received: Timestamp::UNIX_EPOCH,
            origin: None,
        };
        let letter = DeadLetter { history: History(1), message, reason: "too\nlong".into() };
        let stored = StoredLetter { id: 7, at: Timestamp::UNIX_EPOCH, letter };
        assert_eq!(
            letter_text(&stored),
            "7  1970-01-01T00:00:00.000Z  a/b  position 000000000000000900000001\n  reason   too\\nlong\n  \
             payload  \\u{feff}K\\xf6ln\\u{1b}\n"
        );
        let document = letter_json(&stored);
        assert_eq!(
            (&document["payload"], &document["payload_hex"]),
            (&Value::Null, &json!("efbbbf4bf66c6e1b"))
        );
        assert_eq!(document["qos"], 1);
    }

    #[test]
    fn retry_names_the_first_letters_that_remain() {
        let mut tally = Tally::default();
        tally.add(1, Vec::new());
        assert_eq!(tally.text(), "wrote 1 row; 0 dead letters left\n");
        tally.add(2, (1..=12).map(|id| (id, "a\x1b".to_owned())).collect());
        let text = tally.text();
        assert!(text.starts_with("wrote 3 rows; 12 dead letters left\n  1  a\\u{1b}\n"), "{text}");
        assert!(text.ends_with("  10  a\\u{1b}\n  and 2 more\n"), "{text}");
    }
}
