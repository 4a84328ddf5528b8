//! The cluster's definitions, as the commands read and change them.
//!
//! Owns: reading all pages at one revision, read-modify-write, and telling what a change did or why it was refused.
//! Invariants: a change that depends on what was read names that revision, so it never overwrites another change.
//! Limits: DEFINITION_ATTEMPTS_MAX, ADMIN_PAGE_ROWS.

use anyhow::{Context, anyhow};
use quorate_api::definitions::{
    Applied, Change, Definition, DefinitionPage, DefinitionsChange, Mode, Problem, RefusedChange,
};
use quorate_config::ConfigError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::exit::{Exit, Failure, Outcome};
use crate::http::{self, Method, Response};
use crate::limits::{ADMIN_PAGE_ROWS, DEFINITION_ATTEMPTS_MAX, REPORT_EXAMPLES_MAX};
use crate::operator::{AdminArgs, ConfirmArgs, Query, agree};
use crate::output;
use crate::table::{printable, thousands};

const PATH: &str = "/v1/definitions";

/// The kind of a flow's definition.
pub const FLOW: &str = "flow";

/// Said in place of the number of deleted sessions.
pub const PURGING: &str = "sessions are still being deleted in the background";

/// Finds the place of a problem in the file that it came from.
pub type Locate<'a> = &'a dyn Fn(&Problem) -> Option<ConfigError>;

/// For changes that came from no file.
pub const NOWHERE: Locate<'static> = &|_| None;

/// All definitions, or those of one kind, as of one revision.
pub async fn read(admin: &str, kind: Option<&str>) -> Outcome<DefinitionPage> {
    let query = Query::new(PATH).with("kind", kind).with("limit", Some(ADMIN_PAGE_ROWS));
    'attempt: for _ in 0..DEFINITION_ATTEMPTS_MAX {
        let mut all: DefinitionPage = http::ask(Method::Get, admin, query.as_str(), None).await?;
        while let Some(after) = all.next.take() {
            let query = query.clone().with("after", Some(after));
            let page: DefinitionPage = http::ask(Method::Get, admin, query.as_str(), None).await?;
            if page.revision != all.revision {
                continue 'attempt;
            }
            all.definitions.extend(page.definitions);
            all.next = page.next;
        }
        for problem in &all.unreadable {
            eprintln!("warning: this node refuses all clients because it cannot read {}", describe(problem));
        }
        return Ok(all);
    }
    Err(Failure::from(anyhow!("the definitions kept changing while they were read")).hint("try again"))
}

/// The page with one definition, which is empty if there is no such definition.
pub async fn read_one(admin: &str, kind: &str, name: &str) -> Outcome<DefinitionPage> {
    let query = Query::new(PATH).with("kind", Some(kind)).with("name", Some(name));
    http::ask(Method::Get, admin, query.as_str(), None).await
}

/// Replaces one document by what `modify` makes of it. Null stands for a definition that does not exist.
///
/// If another change comes between reading and writing, it reads and modifies again.
pub async fn edit(
    admin: &str,
    kind: &str,
    name: &str,
    modify: impl Fn(&mut Value) -> Outcome,
) -> Outcome<Applied> {
    let mut attempts = 1;
    loop {
        let mut page = read_one(admin, kind, name).await?;
        let mut document = page.definitions.pop().map(|found| found.document).unwrap_or_default();
        modify(&mut document)?;
        let change = DefinitionsChange { revision: Some(page.revision), ..setting(kind, name, document) };
        let response = send(admin, PATH, &change).await?;
        if attempts == DEFINITION_ATTEMPTS_MAX || !has_missed(&response) {
            return answer(admin, &response, NOWHERE);
        }
        attempts += 1;
    }
}

/// A change of one definition; null removes it.
pub fn setting(kind: &str, name: &str, document: Value) -> DefinitionsChange {
    DefinitionsChange { definitions: vec![definition(kind, name, document)], ..DefinitionsChange::default() }
}

/// A definition for a change.
pub fn definition(kind: &str, name: impl ToString, document: Value) -> Definition {
    Definition { kind: kind.to_owned(), name: name.to_string(), document }
}

/// Makes a change, or tries it if it is a dry run.
pub async fn change(admin: &str, change: &DefinitionsChange, locate: Locate<'_>) -> Outcome<Applied> {
    answer(admin, &send(admin, PATH, change).await?, locate)
}

/// Tries a change, asks for confirmation if it removes anything, and makes exactly the change that was tried.
pub async fn change_with_consent(
    admin: &str,
    request: DefinitionsChange,
    confirm: ConfirmArgs,
    locate: Locate<'_>,
) -> Outcome<Applied> {
    if request.dry_run || confirm.yes {
        return change(admin, &request, locate).await;
    }
    let request = DefinitionsChange { dry_run: true, ..request };
    let tried = change(admin, &request, locate).await?;
    let removed = tried.changes.iter().filter(|changed| changed.change == Change::Removed);
    let removed: Vec<String> = removed.map(|changed| format!("{} {}", changed.kind, changed.name)).collect();
    if !removed.is_empty() {
        agree(confirm, &format!("remove {}", some_of(&removed)))?;
    }
    change(admin, &DefinitionsChange { revision: Some(tried.revision), dry_run: false, ..request }, locate)
        .await
}

/// Posts to another route that changes definitions, and that refuses in the same way.
pub async fn post<T: DeserializeOwned>(admin: &str, path: &str, request: &impl Serialize) -> Outcome<T> {
    answer(admin, &send(admin, path, request).await?, NOWHERE)
}

/// Prints what a change did.
pub fn show(admin: &AdminArgs, applied: &Applied) -> Outcome {
    output::show(admin.output, applied, changes_text(applied, false))?;
    warn_unpurged(&applied.missing_partitions);
    Ok(())
}

/// Prints what a change did, or what a dry run found.
pub fn show_tried(admin: &AdminArgs, applied: &Applied, dry_run: bool) -> Outcome {
    if dry_run {
        output::show(admin.output, applied, changes_text(applied, true))
    } else {
        show(admin, applied)
    }
}

/// Prints a change that takes a right away, with a warning if the mode ignores it.
pub async fn show_restriction(admin: &AdminArgs, applied: &Applied) -> Outcome {
    show(admin, applied)?;
    warn_unenforced(&admin.admin).await;
    Ok(())
}

/// Warns that a restriction has no effect yet. The change has succeeded, so a failure to learn the mode is not an error.
pub async fn warn_unenforced(admin: &str) {
    if let Ok(mode @ (Mode::Open | Mode::Report)) = mode(admin).await {
        eprintln!("warning: the mode is {mode}, so no client is refused until `quorate policy mode enforce`");
    }
}

/// Warns that sessions of removed users may remain.
pub fn warn_unpurged(partitions: &[u32]) {
    if !partitions.is_empty() {
        eprintln!(
            "warning: partitions {partitions:?} did not answer; run `quorate user remove NAME` later to delete the sessions there"
        );
    }
}

/// The cluster's mode.
pub async fn mode(admin: &str) -> Outcome<Mode> {
    Ok(read_one(admin, "policy", quorate_api::definitions::SETTINGS).await?.mode)
}

/// Prints errors that have a place, and returns the failure that sums them up.
pub fn invalid(errors: impl IntoIterator<Item = impl ToString>) -> Failure {
    let count = errors.into_iter().map(|error| eprintln!("{}", printable(error.to_string()))).count();
    Failure::usage(format!("{} found; nothing was changed", counted(count as u64, "error")))
        .hint("correct the errors listed above; docs/operations/definitions.md describes every key")
}

/// The failure for a definition that does not exist.
pub fn missing(kind: &str, name: &str) -> Failure {
    Failure::from(anyhow!("there is no {kind} {name:?}")).hint(match kind {
        "user" => "`quorate user list` shows the users",
        "role" => "`quorate role list` shows the roles",
        FLOW => "`quorate flow list` shows the flows",
        _ => "`quorate policy show` prints all definitions",
    })
}

/// The strings of a list in a document; none if the key is absent.
pub fn strings<'a>(document: &'a Value, key: &str) -> Vec<&'a str> {
    items(document, key).iter().filter_map(Value::as_str).collect()
}

/// The items of a list in a document; none if the key is absent.
pub fn items<'a>(document: &'a Value, key: &str) -> &'a [Value] {
    document.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Sets a key of a document, creating the document if it is null.
pub fn set(document: &mut Value, key: &str, value: impl Into<Value>) {
    let mut members = document.as_object_mut().map(std::mem::take).unwrap_or_default();
    members.insert(key.to_owned(), value.into());
    *document = members.into();
}

/// Adds the strings that a list does not have yet.
pub fn include(document: &mut Value, key: &str, added: &[String]) {
    let mut all = strings(document, key);
    for string in added {
        if !all.contains(&string.as_str()) {
            all.push(string);
        }
    }
    let all = Value::from(all);
    set(document, key, all);
}

/// Removes strings from a list.
///
/// # Errors
/// The first string that the list does not have: after a typing error, the operator would believe that a right is gone.
pub fn exclude<'a>(document: &mut Value, key: &str, removed: &'a [String]) -> Result<(), &'a str> {
    let mut all = strings(document, key);
    if let Some(absent) = removed.iter().find(|string| !all.contains(&string.as_str())) {
        return Err(absent);
    }
    all.retain(|held| !removed.iter().any(|string| string == held));
    let all = Value::from(all);
    set(document, key, all);
    Ok(())
}

/// The first few names, and how many more there are.
pub fn some_of(names: &[String]) -> String {
    let shown = names.get(..REPORT_EXAMPLES_MAX).unwrap_or(names).join(", ");
    printable(match names.len().saturating_sub(REPORT_EXAMPLES_MAX) {
        0 => shown,
        more => format!("{shown} and {} more", thousands(more as u64)),
    })
}

/// `1 user`, `2 users`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", thousands(count), if count == 1 { "" } else { "s" })
}

async fn send(admin: &str, path: &str, request: &impl Serialize) -> Outcome<Response> {
    let body = serde_json::to_string(request).context("format the request")?;
    http::request(Method::Post, admin, path, Some(&body)).await.map_err(http::unreached)
}

fn refused(response: &Response) -> Option<RefusedChange> {
    serde_json::from_slice(&response.body).ok()
}

fn has_missed(response: &Response) -> bool {
    refused(response).is_some_and(|refused| refused.error.code == "revision_missed")
}

fn answer<T: DeserializeOwned>(admin: &str, response: &Response, locate: Locate<'_>) -> Outcome<T> {
    if response.status == 200 {
        return Ok(serde_json::from_slice(&response.body)
            .with_context(|| format!("read the response from {admin}"))?);
    }
    let problems = refused(response).map(|refused| refused.problems).unwrap_or_default();
    let (mut placed, mut others) = (Vec::new(), Vec::new());
    for problem in &problems {
        match locate(problem) {
            Some(error) => placed.push(error),
            None => others.push(problem),
        }
    }
    placed.sort_by(|a, b| (&a.file, a.line, a.column).cmp(&(&b.file, b.line, b.column)));
    Err(match (placed.as_slice(), others.as_slice()) {
        ([], []) if response.status == 400 => Failure { exit: Exit::Usage, ..http::refusal(admin, response) },
        ([], []) => http::refusal(admin, response),
        ([], [only]) => {
            let message = format!("{} {:?}: {}", only.kind, only.name, only.message);
            Failure::usage(printable(message)).hint(printable(only.hint.clone()))
        }
        _ => invalid(placed.iter().map(ToString::to_string).chain(others.into_iter().map(describe))),
    })
}

fn describe(Problem { kind, name, message, hint, .. }: &Problem) -> String {
    printable(format!("{kind} {name:?}: {message}; {hint}"))
}

fn changes_text(applied: &Applied, dry_run: bool) -> String {
    let line = |change: Change| match (change, dry_run) {
        (Change::Added, true) => "would add".to_owned(),
        (Change::Changed, true) => "would change".to_owned(),
        (Change::Removed, true) => "would remove".to_owned(),
        (_, false) => change.to_string(),
    };
    let changes = applied.changes.iter();
    let mut lines: Vec<String> =
        changes.map(|each| printable(format!("{} {} {}", line(each.change), each.kind, each.name))).collect();
    if applied.sessions_purged > 0 {
        lines.push(format!("deleted {}", counted(applied.sessions_purged, "session")));
    }
    lines.extend(applied.purging.then(|| PURGING.to_owned()));
    let revision = applied.revision;
    lines.push(match (applied.changes.is_empty(), dry_run) {
        (true, _) => format!("nothing to change at revision {revision}\n"),
        (false, true) => format!("dry run at revision {revision}: nothing was changed\n"),
        (false, false) => format!("now at revision {revision}\n"),
    });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use quorate_api::definitions::Changed;
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_gain_each_string_once_and_lose_only_what_they_have() {
        let strings = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
        let mut document = Value::Null;
        include(&mut document, "roles", &strings(&["a", "b", "a"]));
        set(&mut document, "disabled", true);
        assert_eq!(exclude(&mut document, "roles", &strings(&["a", "c"])), Err("c"));
        assert_eq!(document, json!({ "roles": ["a", "b"], "disabled": true }));
        assert_eq!(exclude(&mut document, "roles", &strings(&["a"])), Ok(()));
        assert_eq!(document, json!({ "roles": ["b"], "disabled": true }));
    }

    #[test]
    fn dry_run_does_not_read_like_a_change() {
        let changed = Changed { kind: "ban".into(), name: "client:\x1b".into(), change: Change::Added };
        let applied = Applied { revision: 4, changes: vec![changed], ..Applied::default() };
        assert_eq!(changes_text(&applied, false), "added ban client:\\u{1b}\nnow at revision 4\n");
        assert_eq!(
            changes_text(&applied, true),
            "would add ban client:\\u{1b}\ndry run at revision 4: nothing was changed\n"
        );
    }
}
