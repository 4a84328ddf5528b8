//! What this node knows about users: their logins here, and their sessions in its replicas.
//!
//! Limits: those of `walk`.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_access::Name;
use quorate_node::node::{SessionFilter, SessionRow, Slice};
use quorate_state::GroupId;

use crate::inbox::question::{NoAnswer, look};
use crate::inquiry::context::{InquiryContext, names};
use crate::inquiry::message::{OwnedSession, Rows};
use crate::inquiry::session::summary;
use crate::inquiry::walk;

/// The id of each credential of the user that has proved a login here, and when it last did.
pub fn last_uses(context: &InquiryContext, user: &str) -> Vec<(String, u64)> {
    let Ok(name) = user.parse::<Name>() else { return Vec::new() };
    let user = context.access.definitions.read().policy.user(user).cloned().unwrap_or_default();
    let ids = user.credentials.iter().map(|credential| credential.verifier.fingerprint());
    ids.filter_map(|id| Some((id.to_string(), context.access.logins.last_use(&name, id)?.0))).collect()
}

/// The sessions that belong to these principals.
pub async fn sessions(
    context: &InquiryContext,
    groups: Vec<GroupId>,
    principals: BTreeSet<String>,
    after: Option<String>,
    max: usize,
) -> Result<Rows<OwnedSession, String>, NoAnswer> {
    let principals = Arc::new(principals);
    let bytes = |row: &SessionRow| row.info.client_id.as_str().len() + row.info.principal.as_str().len();
    let found = walk::rows(context, after, max, bytes, move |node, now, after: Option<&String>, max| {
        let mut slice =
            node.list_sessions(&groups, &SessionFilter::default(), after.map(String::as_str), max, now);
        slice.rows.retain(|row| principals.contains(row.info.principal.as_str()));
        slice
    });
    let Slice { rows, resume } = found.await?;
    let names = look(&context.inbox, |node, _| names(node)).await?;
    let rows = rows.iter().map(|row| (row.info.principal.as_str().to_owned(), summary(&names, row)));
    Ok(Rows { rows: rows.collect(), resume })
}
