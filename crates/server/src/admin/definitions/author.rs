//! Who makes a change, and the changes that would lock administrators out.
//!
//! Invariants: the author's right is checked against the revision that the change is proposed on, so a token that was removed
//! changes nothing, not even through a node that is behind. No change leaves `enforce` without an administrator.

use axum::http::StatusCode;
use quorate_access::{Mode, WallTime};
use quorate_api::tokens::AdminRole;
use quorate_codec::Text;
use quorate_state::definitions::{ChangeRecord, Revision};

use crate::access::admin_tokens::AdminToken;
use crate::access::definitions::Definitions;
use crate::access::documents::Meanings;
use crate::access::wall_time;
use crate::admin::error::ApiError;
use crate::admin::guard::caller::Caller;
use crate::admin::state::AdminState;

/// Who makes a change.
#[derive(Clone, Debug)]
pub struct Author {
    /// `None` for the node's own files: whoever can write them rules the node.
    caller: Option<Caller>,
    node_name: String,
    has_token_file: bool,
}

impl Author {
    /// The sender of a request.
    pub fn of(caller: &Caller, admin: &AdminState) -> Author {
        let node_name = admin.node_name.to_string();
        Author { caller: Some(caller.clone()), node_name, has_token_file: caller.has_token_file }
    }

    /// The files of `cluster.definitions`.
    pub fn first_start(admin: &AdminState) -> Author {
        let node_name = admin.node_name.to_string();
        Author { caller: None, node_name, has_token_file: admin.reloader.has_token_file() }
    }

    /// The author's name in records and logs.
    pub(super) fn name(&self) -> &str {
        self.caller.as_ref().map_or("(cluster.definitions)", |caller| &caller.name)
    }

    /// The record of a change that follows a revision.
    pub(super) fn record(&self, after: Revision, what: &str) -> ChangeRecord {
        let from = match &self.caller {
            Some(caller) => format!("{} via {}", caller.address.ip().to_canonical(), self.node_name),
            None => self.node_name.clone(),
        };
        let [who, from, what] = [self.name(), &from, what].map(|text| Text::parse(text).unwrap_or_default());
        ChangeRecord { revision: after.next(), at_s: wall_time().0, who, from, what }
    }

    /// Refuses an author whom these definitions no longer admit.
    pub(super) fn check_admitted(&self, definitions: &Definitions, now: WallTime) -> Result<(), ApiError> {
        if self.caller.as_ref().is_none_or(|caller| caller.is_admitted_by(definitions, now)) {
            return Ok(());
        }
        Err(ApiError::new(
            StatusCode::UNAUTHORIZED,
            "token_wrong",
            "another change took away the right to make this one; nothing was changed",
            "repeat the request with an administrator's token",
        ))
    }

    /// Refuses a change after which nobody might be able to administer the cluster.
    pub(super) fn check_lockout(
        &self,
        definitions: &Definitions,
        changes: &Meanings,
        now: WallTime,
    ) -> Result<(), ApiError> {
        let before = definitions.policy.mode();
        let is_switch = before != Mode::Enforce;
        if changes.policy.mode.unwrap_or(before) != Mode::Enforce || (!is_switch && changes.tokens.is_empty())
        {
            return Ok(());
        }
        if is_switch && self.caller.as_ref().is_some_and(|caller| !caller.is_admin_by_token()) {
            return Err(ApiError::new(
                StatusCode::FORBIDDEN,
                "enforce_needs_token",
                "only an administrator's token can switch to enforce, because from then on every request needs a token",
                "create one with `quorate token add ada --role admin > ada.token`, then repeat this with --token-file ada.token",
            ));
        }
        let administers = |token: &AdminToken| token.role == AdminRole::Admin && now < token.until;
        let is_changed = |name| changes.tokens.iter().any(|(changed, _)| changed == name);
        let is_kept =
            definitions.admin_tokens.iter().any(|(name, token)| administers(token) && !is_changed(name));
        let is_added = changes.tokens.iter().any(|(_, token)| token.as_ref().is_some_and(administers));
        if is_kept || is_added || self.has_token_file {
            return Ok(());
        }
        Err(ApiError::conflict(
            "last_administrator",
            "the change would leave the mode enforce without a valid administrator's token; nothing was changed",
            "add a token with the role admin first, or set admin.token_file on this node",
        ))
    }
}

#[cfg(test)]
mod tests {
    use quorate_access::Changes;

    use super::*;

    const NOW: WallTime = WallTime(100);

    fn token(role: AdminRole, until: u64) -> Option<AdminToken> {
        Some(AdminToken::generate([1; 32], role, WallTime(until)).1)
    }

    fn author(by_token: bool, has_token_file: bool) -> Author {
        let (name, address) = ("ada".to_owned(), "127.0.0.1:1".parse().unwrap());
        let named = token(AdminRole::Admin, 200).filter(|_| by_token);
        let caller = Caller { name, role: AdminRole::Admin, by_token, address, has_token_file, named };
        Author { caller: Some(caller), node_name: "n1".to_owned(), has_token_file }
    }

    fn with_ada(mode: Mode) -> Definitions {
        let mut definitions = Definitions::default();
        definitions.policy.apply(Changes { mode: Some(mode), ..Changes::default() }).unwrap();
        definitions.admin_tokens.set("ada".parse().unwrap(), token(AdminRole::Admin, 200));
        definitions
    }

    fn refusal(
        author: &Author,
        modes: (Mode, Option<Mode>),
        tokens: &[(&str, Option<AdminToken>)],
    ) -> String {
        let tokens = tokens.iter().map(|(name, token)| (name.parse().unwrap(), token.clone())).collect();
        let changes = Meanings {
            policy: Changes { mode: modes.1, ..Changes::default() },
            tokens,
            ..Meanings::default()
        };
        let checked = author.check_lockout(&with_ada(modes.0), &changes, NOW);
        checked.err().map(|error| error.detail().code.clone()).unwrap_or_default()
    }

    #[test]
    fn only_a_token_that_stays_switches_to_enforce() {
        let switch = (Mode::Report, Some(Mode::Enforce));
        assert_eq!(refusal(&author(false, false), switch, &[]), "enforce_needs_token");
        assert_eq!(refusal(&author(true, false), switch, &[]), "");
        assert_eq!(refusal(&author(true, false), switch, &[("ada", None)]), "last_administrator");
    }

    #[test]
    fn last_administrator_stays_in_enforce_unless_there_is_a_token_file() {
        let stays = (Mode::Enforce, None);
        for gone in [None, token(AdminRole::Operator, 200), token(AdminRole::Admin, NOW.0)] {
            let alone = [("ada", gone.clone())];
            assert_eq!(refusal(&author(true, false), stays, &alone), "last_administrator");
            assert_eq!(refusal(&author(true, true), stays, &alone), "");
            assert_eq!(refusal(&author(true, false), (Mode::Enforce, Some(Mode::Report)), &alone), "");
            let replaced = [("ada", gone), ("bea", token(AdminRole::Admin, 200))];
            assert_eq!(refusal(&author(true, false), stays, &replaced), "");
        }
    }

    #[test]
    fn author_without_a_token_is_refused_once_the_mode_is_enforce() {
        assert!(author(false, false).check_admitted(&with_ada(Mode::Report), NOW).is_ok());
        assert!(author(false, false).check_admitted(&with_ada(Mode::Enforce), NOW).is_err());
        assert!(author(true, false).check_admitted(&Definitions::default(), NOW).is_err());
    }
}
