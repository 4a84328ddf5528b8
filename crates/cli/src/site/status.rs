//! `quorate site status`: a site as text.

use quorate_api::site::{ArbiterState, SiteRole, SiteState};

use crate::exit::Outcome;
use crate::http::{self, Method};
use crate::operator::AdminArgs;
use crate::output;
use crate::table::{bytes, printable};

/// Asks a node for its site.
pub async fn state(admin: &str) -> Outcome<SiteState> {
    http::ask(Method::Get, admin, "/v1/site", None).await
}

/// Prints a site's state as `--output` asks.
pub fn show(args: &AdminArgs, state: &SiteState) -> Outcome {
    output::show(args.output, state, text(state))
}

fn text(state: &SiteState) -> String {
    let mut lines = vec![("site", format!("{}: {}, term {}", state.name, state.role.name(), state.term))];
    lines.push((
        "other site",
        match (&state.other, &state.partner) {
            (Some(other), _) => format!("{}: {}, term {}", other.name, other.role.name(), other.term),
            (None, Some(name)) => format!("{name}: cannot be reached"),
            (None, None) => "none".to_owned(),
        },
    ));
    if state.partner.is_some() {
        let lag = state.lag_seconds.map(|lag| format!("{lag:.1} s, {}", bytes(state.lag_bytes)));
        lines.push(("lag", lag.unwrap_or_else(|| "unknown".to_owned())));
        lines.push(("arbiter", arbiter(state).to_owned()));
    }
    lines.extend(
        state.lease_seconds.filter(|_| state.is_fencing).map(|left| ("lease", format!("{left:.1} s left"))),
    );
    if state.role == SiteRole::Active {
        let when = if state.acknowledges_both {
            "when both sites have a message"
        } else {
            "when this site has a message"
        };
        lines.push(("acknowledges", when.to_owned()));
    }
    lines.push(("history", state.history.clone()));
    lines.extend(
        (!state.has_quorum)
            .then(|| ("problem", "this node has no quorum, so this may be out of date".to_owned())),
    );
    lines.extend(state.problems.iter().map(|problem| ("problem", problem.clone())));
    lines.extend(state.next.clone().map(|next| ("next", next)));
    lines.into_iter().map(|(name, value)| format!("{name:<13} {}\n", printable(value))).collect()
}

fn arbiter(state: &SiteState) -> &'static str {
    match state.arbiter {
        ArbiterState::None => "none: nothing fences, and a promotion rests on the operator's word",
        ArbiterState::Down => "cannot be reached: a promotion rests on the operator's word",
        ArbiterState::Unbound => "has no record of these sites, and votes when it has heard both",
        ArbiterState::Up if state.is_fencing => "up",
        ArbiterState::Up => "up, but the active site has had no lease from it yet: nothing fences",
    }
}
