//! `quorate retained`: list, read and delete retained messages.
//!
//! Owns: the flags, the layout. Does not: decode Base64: a payload is shown as the server gives it, or as text by
//! `quorate sub --retained-only`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_api::usage::{RetainedUsage, TopicUsage};
use quorate_api::{RetainedDeleted, RetainedDeletedPage, RetainedMessage, RetainedPage, RetainedSummary};

use crate::duration;
use crate::exit::Outcome;
use crate::http::{Method, ask};
use crate::operator::{AdminArgs, ConfirmArgs, Query, agree, warn_incomplete};
use crate::output::{self, Output};
use crate::paging::Pages;
use crate::queues::age;
use crate::table::{Table, bytes, printable, thousands};
use crate::watch::WatchFlags;

/// Flags of `quorate retained`.
#[derive(Args, Debug)]
pub struct RetainedArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List retained messages, by topic
    List(ListArgs),
    /// Show a topic's retained message, with the payload in Base64
    Get(OneArgs),
    /// Show the topic prefixes with the most retained data
    Usage(UsageArgs),
    /// Delete retained messages without notifying subscribers
    Delete(DeleteArgs),
}

#[derive(Args, Debug)]
struct ListArgs {
    /// Only topics that match this filter
    #[arg(long, value_name = "FILTER", default_value = "#")]
    filter: String,
    /// Only messages at least this old, such as 30d
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    older_than: Option<Duration>,
    /// Start after this topic
    #[arg(long, value_name = "TOPIC")]
    after: Option<String>,
    /// Maximum rows; 0 for all
    #[arg(long, value_name = "N", default_value_t = 1000)]
    limit: usize,
    #[command(flatten)]
    watch: WatchFlags,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
struct OneArgs {
    /// Topic name
    topic: String,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
struct UsageArgs {
    /// Number of topic levels to group by
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=8))]
    levels: u8,
    /// Number of rows, at most 100
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=100))]
    top: u16,
    #[command(flatten)]
    watch: WatchFlags,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args, Debug)]
struct DeleteArgs {
    /// Topic name; omit to select with --filter
    #[arg(required_unless_present = "filter", conflicts_with_all = ["filter", "older_than"])]
    topic: Option<String>,
    /// Delete topics that match this filter; # for all
    #[arg(long, value_name = "FILTER")]
    filter: Option<String>,
    /// Only messages at least this old, such as 30d
    #[arg(long, value_name = "TIME", requires = "filter", value_parser = duration::parse)]
    older_than: Option<Duration>,
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// Runs the command.
pub async fn run(args: RetainedArgs) -> Outcome {
    match args.action {
        Action::List(args) => list(args).await,
        Action::Get(args) => get(args).await,
        Action::Usage(args) => args.watch.show(args.admin.output, async || usage_frame(&args).await).await,
        Action::Delete(args) => delete(args).await,
    }
}

fn path(topic: &str) -> Query {
    Query::new("/v1/retained/message").with("topic", Some(topic))
}

fn query(filter: &str, older_than: Option<Duration>) -> Query {
    Query::new("/v1/retained")
        .with("filter", Some(filter))
        .with("older_than_s", older_than.map(|time| time.as_secs()))
}

async fn usage_frame(args: &UsageArgs) -> Outcome<String> {
    let query =
        Query::new("/v1/retained/usage").with("levels", Some(args.levels)).with("top", Some(args.top));
    let found: RetainedUsage = ask(Method::Get, &args.admin.admin, query.as_str(), None).await?;
    warn_incomplete(&found.missing_partitions, found.complete);
    Ok(match args.admin.output {
        Output::Json => output::json(&found)?,
        Output::Text => usage_table(&found.topics).render(),
    })
}

/// As `quorate top` shows them, too.
pub fn usage_table(topics: &[TopicUsage]) -> Table {
    let mut table = Table::new(&["RETAINED", ">MESSAGES", ">BYTES"]);
    for topic in topics {
        table.row(vec![topic.filter.clone(), thousands(topic.messages), bytes(topic.bytes)]);
    }
    table
}

async fn list(args: ListArgs) -> Outcome {
    args.watch.show(args.admin.output, async || frame(&args).await).await
}

/// One list, as text or JSON.
async fn frame(args: &ListArgs) -> Outcome<String> {
    let query = query(&args.filter, args.older_than);
    let pages = Pages::new(Method::Get, &args.admin.admin, query).range(args.after.clone(), args.limit);
    pages.render(args.admin.output, |all: &RetainedPage| render(&all.messages)).await
}

fn render(messages: &[RetainedSummary]) -> String {
    let mut table = Table::new(&["TOPIC", ">QOS", ">PAYLOAD BYTES", ">EXPIRES IN", ">AGE"]);
    for message in messages {
        table.row(vec![
            message.topic.clone(),
            message.qos.to_string(),
            thousands(message.payload_bytes),
            expiry(message.expiry_s),
            age(message.age_s.map(|seconds| seconds * 1000)),
        ]);
    }
    table.render()
}

fn expiry(expiry_s: Option<u32>) -> String {
    expiry_s.map_or_else(|| "never".to_owned(), |seconds| format!("{} s", thousands(seconds.into())))
}

async fn get(args: OneArgs) -> Outcome {
    let message: RetainedMessage =
        ask(Method::Get, &args.admin.admin, path(&args.topic).as_str(), None).await?;
    match args.admin.output {
        Output::Json => output::print_json(&message)?,
        Output::Text => output::print(&render_one(&message))?,
    }
    Ok(())
}

fn render_one(message: &RetainedMessage) -> String {
    let topic = printable(message.topic.clone());
    let mut text = format!("topic         {topic}\nqos           {}\n", message.qos);
    text.push_str(&format!("expires in    {}\n", expiry(message.expiry_s)));
    if let Some(content_type) = &message.content_type {
        text.push_str(&format!("content type  {}\n", printable(content_type.clone())));
    }
    for (name, value) in &message.user_properties {
        text.push_str(&format!("property      {}\n", printable(format!("{name}: {value}"))));
    }
    let bytes = thousands(message.payload_bytes);
    text.push_str(&format!("payload       {bytes} bytes, in Base64 below\n\n{}\n", message.payload_base64));
    text
}

async fn delete(args: DeleteArgs) -> Outcome {
    let DeleteArgs { topic, filter, older_than, dry_run, admin, confirm } = args;
    let Some(topic) = topic else {
        let filter = filter.unwrap_or_default();
        return delete_chosen(&filter, older_than, dry_run, &admin, confirm).await;
    };
    if dry_run {
        return Ok(output::print(&format!("would delete the retained message of {topic:?}\n"))?);
    }
    agree(confirm, &format!("delete the retained message of {topic:?}"))?;
    let deleted: RetainedDeleted = ask(Method::Delete, &admin.admin, path(&topic).as_str(), None).await?;
    match admin.output {
        Output::Json => output::print_json(&deleted)?,
        Output::Text => output::print(&match deleted.existed {
            true => format!("the retained message of {topic:?} is deleted\n"),
            false => format!("{topic:?} has no retained message\n"),
        })?,
    }
    Ok(())
}

/// Deletes all that are chosen, page by page. They are counted first.
async fn delete_chosen(
    filter: &str,
    older_than: Option<Duration>,
    dry_run: bool,
    admin: &AdminArgs,
    confirm: ConfirmArgs,
) -> Outcome {
    if !confirm.yes || dry_run {
        let (mut count, mut bytes_in_all) = (0_u64, 0);
        let add = |page: RetainedPage| {
            count += page.messages.len() as u64;
            bytes_in_all += page.messages.iter().map(|message| message.payload_bytes).sum::<u64>();
        };
        Pages::new(Method::Get, &admin.admin, query(filter, older_than)).for_each(add).await?;
        let what = format!("delete {} retained messages with {}", thousands(count), bytes(bytes_in_all));
        if dry_run {
            return Ok(output::print(&format!("would {what}\n"))?);
        }
        if count == 0 {
            return Ok(output::print("no retained messages match\n")?);
        }
        agree(confirm, &what)?;
    }
    let all: RetainedDeletedPage =
        Pages::new(Method::Delete, &admin.admin, query(filter, older_than)).collect().await?;
    match admin.output {
        Output::Json => Ok(output::print_json(&all)?),
        Output::Text => {
            Ok(output::print(&format!("{} retained messages deleted\n", thousands(all.deleted)))?)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_shown_with_what_it_has() {
        let mut message = RetainedMessage {
            topic: "a/b".to_owned(),
            qos: 1,
            payload_base64: "aGVsbG8=".to_owned(),
            payload_bytes: 5,
            ..RetainedMessage::default()
        };
        let plain = "topic         a/b\nqos           1\nexpires in    never\npayload       5 bytes, in Base64 below\n\naGVsbG8=\n";
        assert_eq!(render_one(&message), plain);
        message.expiry_s = Some(3600);
        message.content_type = Some("text/plain".to_owned());
        message.user_properties = vec![("k".to_owned(), "v".to_owned())];
        let text = render_one(&message);
        assert!(text.contains("3,600 s\ncontent type  text/plain\nproperty      k: v\n"), "{text}");
        let row = RetainedSummary {
            topic: "a".to_owned(),
            qos: 0,
            payload_bytes: 1200,
            expiry_s: None,
            age_s: Some(180),
            log_index: Some(7),
        };
        let text = render(&[row]);
        let cells: Vec<&str> = text.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(cells, ["a", "0", "1,200", "never", "3", "min"]);
    }
}
