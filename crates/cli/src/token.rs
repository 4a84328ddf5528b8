//! `quorate token`: add, list and remove the named tokens of the admin listener.
//!
//! Owns: the flags and the table. Does not: generate tokens; the node does, and stores only a hash.
//! Invariants: `add` writes the token, and nothing else, to standard output, so that it can be redirected to a file.
//! See: docs/operations/exposure.md.

use anyhow::{Context, anyhow};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use quorate_api::definitions::Definition;
use quorate_api::tokens::{AdminRole, NewToken, TOKEN_KIND, TokenRequest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::access::end::{EndArgs, has_passed};
use crate::access::store;
use crate::exit::{Failure, Outcome};
use crate::operator::AdminArgs;
use crate::output::{self, Output};
use crate::table::Table;

/// Flags of `quorate token`.
#[derive(Args, Debug)]
#[command(after_help = "\
A viewer reads state, metrics and definitions. An operator also drains nodes, kicks clients, purges sessions and reads \
payloads. An admin also changes definitions and membership, and takes backups. The role events only posts the events of \
resources. See docs/operations/exposure.md.")]
pub struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Subcommand, Debug)]
enum TokenCommand {
    /// Create a token and print it; it cannot be shown again
    Add(AddArgs),
    /// List the tokens with their roles and ends
    List(AdminArgs),
    /// Remove a token
    Remove {
        /// Name of the token
        name: String,
        #[command(flatten)]
        asked: AdminArgs,
    },
}

#[derive(Args, Debug)]
struct AddArgs {
    /// The token's name, which change records and logs show
    name: String,
    /// What the holder may do
    #[arg(long, value_parser = PossibleValuesParser::new(["viewer", "operator", "admin", "events"]).try_map(|role| role.parse::<AdminRole>()))]
    role: AdminRole,
    #[command(flatten)]
    end: EndArgs,
    /// Replace an existing token of this name; the old one stops working at once
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    asked: AdminArgs,
}

/// A token as `list` shows it.
#[derive(Debug, Deserialize, Serialize)]
struct Listed {
    #[serde(default)]
    name: String,
    role: AdminRole,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    until: Option<String>,
}

/// Runs the command.
pub async fn run(args: TokenArgs) -> Outcome {
    match args.command {
        TokenCommand::Add(args) => add(args).await,
        TokenCommand::List(asked) => list(&asked).await,
        TokenCommand::Remove { name, asked } => remove(&name, &asked).await,
    }
}

async fn add(AddArgs { name, role, end, replace, asked }: AddArgs) -> Outcome {
    let until = end.resolve()?;
    let end = until.as_ref().map_or("never expires".to_owned(), |until| format!("expires at {until}"));
    let request = TokenRequest { name, role, until, replace };
    let added: NewToken = store::post(&asked.admin, "/v1/tokens", &request).await?;
    output::show(asked.output, &added, format!("{}\n", added.token))?;
    eprintln!(
        "The token {:?} has the role {role} and {end}. Keep it secret: it cannot be shown again.",
        request.name
    );
    Ok(())
}

async fn list(asked: &AdminArgs) -> Outcome {
    let mut tokens = Vec::new();
    for Definition { name, document, .. } in store::read(&asked.admin, Some(TOKEN_KIND)).await?.definitions {
        let listed: Listed =
            serde_json::from_value(document).with_context(|| format!("read the token {name:?}"))?;
        tokens.push(Listed { name, ..listed });
    }
    if tokens.is_empty() && asked.output == Output::Text {
        eprintln!("there are no named tokens");
        return Ok(());
    }
    output::show(asked.output, &json!({ "tokens": tokens }), render(&tokens))
}

async fn remove(name: &str, asked: &AdminArgs) -> Outcome {
    let removal = store::setting(TOKEN_KIND, name, Value::Null);
    let applied = store::change(&asked.admin, &removal, store::NOWHERE).await?;
    // A mistyped name must not look like a revocation.
    if applied.changes.is_empty() {
        return Err(Failure::from(anyhow!("there is no token named {name:?}"))
            .hint("`quorate token list` shows the names"));
    }
    store::show(asked, &applied)
}

fn render(tokens: &[Listed]) -> String {
    let mut table = Table::new(&["NAME", "ROLE", "EXPIRES"]);
    for Listed { name, role, until } in tokens {
        let end = match until {
            None => "never".to_owned(),
            Some(until) if has_passed(until) => {
                format!("{until} (expired)")
            }
            Some(until) => until.clone(),
        };
        table.row(vec![name.clone(), role.to_string(), end]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_marks_expired_tokens() {
        let listed = |name: &str, until: Option<&str>| Listed {
            name: name.to_owned(),
            role: AdminRole::Viewer,
            until: until.map(str::to_owned),
        };
        let tokens = [
            listed("a", None),
            listed("b", Some("2000-01-01T00:00:00Z")),
            listed("c", Some("9000-01-01T00:00:00Z")),
        ];
        let text = render(&tokens);
        let ends: Vec<_> = text.lines().skip(1).filter_map(|line| line.split_whitespace().last()).collect();
        assert_eq!(ends, ["never", "(expired)", "9000-01-01T00:00:00Z"]);
    }
}
