//! `quorate apply`: makes the cluster's definitions follow some files.
//!
//! Owns: the flags, and which kinds `--prune` removes. Does not: parse; `quorate_config::definitions` does.
//! Invariants: all files are one change, which the cluster takes whole or not at all.

use std::path::PathBuf;

use clap::Args;
use quorate_api::definitions::{DefinitionsChange, KINDS, Problem};

use super::store;
use crate::exit::{Failure, Outcome};
use crate::operator::{AdminArgs, ConfirmArgs};

/// Kinds that `--prune` leaves alone: losing the mode would open the cluster, and losing a token would lock its holder out.
/// Resources belong to the access system, which saves them itself.
const NEVER_PRUNED: [&str; 3] = ["policy", "token", "resource"];

/// Flags of `quorate apply`.
#[derive(Args, Debug)]
#[command(after_help = "\
Each table of a file, such as [role.sensor], replaces the definition of that name. If anything is wrong, nothing changes \
and the exit code is 2. docs/operations/definitions.md describes the format.")]
pub struct ApplyArgs {
    /// TOML files with definitions
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Also remove the users, roles, grants, topic rules, bans and issuers that the files leave out; refused if they leave out a flow
    #[arg(long)]
    prune: bool,
    /// Only check the files and show what would change
    #[arg(long)]
    dry_run: bool,
    /// Refuse unless the definitions are still at this revision
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub async fn run(args: ApplyArgs) -> Outcome {
    let files = quorate_config::definitions::read(&args.files).map_err(store::invalid)?;
    let definitions =
        files.documents().map(|(kind, name, document)| store::definition(kind, name, document.clone()));
    let admin = &args.admin.admin;
    let pruned = if args.prune { pruned_kinds(admin).await } else { Vec::new() };
    let change = DefinitionsChange {
        revision: args.revision,
        dry_run: args.dry_run,
        prune: pruned,
        definitions: definitions.collect(),
    };
    if change.definitions.is_empty() {
        // A failed redirection leaves an empty file, and pruning to it would remove everything.
        return Err(Failure::usage("the files contain no definitions")
            .hint("a definition is a table such as [role.NAME]; see docs/operations/definitions.md"));
    }
    let locate =
        |Problem { kind, name, path, message, hint }: &Problem| files.locate(kind, name, path, message, hint);
    let applied = if args.prune {
        store::change_with_consent(admin, change, args.confirm, &locate).await?
    } else {
        store::change(admin, &change, &locate).await?
    };
    store::show_tried(&args.admin, &applied, args.dry_run)
}

/// Naming `flow` removes none: it makes the node refuse files that leave a flow out. A node of an earlier release refuses the
/// kind itself, so it is named only if the cluster has flows.
async fn pruned_kinds(admin: &str) -> Vec<String> {
    let has_flows =
        store::read(admin, Some(store::FLOW)).await.is_ok_and(|page| !page.definitions.is_empty());
    let is_pruned = |kind: &&str| !NEVER_PRUNED.contains(kind) && (has_flows || *kind != store::FLOW);
    KINDS.into_iter().filter(is_pruned).map(str::to_owned).collect()
}
