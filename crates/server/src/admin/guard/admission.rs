//! Who a request's token belongs to, and whether its role is enough.
//!
//! Owns: the order of `admin.token_file`, named tokens and no token. Does not: list routes or read the clock.
//! Invariants: `admin.token_file` is an administrator in every mode, even while the definitions are unknown; nobody else is
//! admitted until they are known. A named token that was removed or has expired never falls back to anonymous access.

use std::net::SocketAddr;

use axum::http::{Method, StatusCode};
use quorate_access::{Mode, WallTime};
use quorate_api::tokens::AdminRole;

use crate::access::admin_tokens::TOKEN_PREFIX;
use crate::access::definitions::Definitions;
use crate::access::documents::time;
use crate::admin::error::ApiError;
use crate::admin::guard::caller::{ANONYMOUS, Caller, TOKEN_FILE};
use crate::admin::guard::permissions::role_needed;
use crate::admin::token::Tokens;

const SEND_A_TOKEN: &str = "send the header Authorization: Bearer TOKEN; the command line has --token-file and QUORATE_ADMIN_TOKEN_FILE";

/// What a request says about its sender. It has no `Debug`, because it holds the token.
pub struct Applicant<'a> {
    token: Option<&'a str>,
    address: SocketAddr,
    has_token_file: bool,
    is_in_token_file: bool,
}

impl<'a> Applicant<'a> {
    /// Compares the token with `admin.token_file`. This reads the file, so call it before locking the definitions.
    pub fn new(token: Option<&'a str>, address: SocketAddr, file: Option<&Tokens>) -> Applicant<'a> {
        let is_in_token_file = file.zip(token).is_some_and(|(file, token)| file.accepts(token));
        Applicant { token, address, has_token_file: file.is_some(), is_in_token_file }
    }

    /// Who this is. `definitions` is `None` while the node does not know them.
    pub fn identify(&self, definitions: Option<&Definitions>, now: WallTime) -> Result<Caller, ApiError> {
        if self.is_in_token_file {
            return Ok(Caller { by_token: true, ..self.administrator(TOKEN_FILE) });
        }
        if self.token.is_none() && self.has_token_file {
            return Err(token_missing());
        }
        let definitions = definitions.ok_or_else(definitions_unknown)?;
        let is_enforced = definitions.policy.mode() == Mode::Enforce;
        let Some(token) = self.token else {
            let message = "this cluster enforces access rules, so every admin request needs a token";
            let refusal = || unauthorized("token_missing", message, SEND_A_TOKEN);
            return if is_enforced { Err(refusal()) } else { Ok(self.administrator(ANONYMOUS)) };
        };
        match definitions.admin_tokens.find(token) {
            Some((name, named)) if now < named.until => {
                let named = named.clone();
                let caller = self.administrator(name.as_str());
                Ok(Caller { role: named.role, by_token: true, named: Some(named), ..caller })
            }
            Some((name, named)) => {
                let until = time::text(named.until);
                let message = format!("the token {name:?} expired at {until}", name = name.as_str());
                Err(unauthorized("token_expired", message, "ask an administrator for a new token"))
            }
            None => {
                // A node that knows no token at all ignores one that is meant for the `admin.token_file` of other nodes.
                let knows_tokens = self.has_token_file || !definitions.admin_tokens.is_empty();
                if is_enforced || knows_tokens || token.starts_with(TOKEN_PREFIX) {
                    let message = "this node does not accept the request's token";
                    return Err(unauthorized("token_wrong", message, SEND_A_TOKEN));
                }
                Ok(self.administrator(ANONYMOUS))
            }
        }
    }

    fn administrator(&self, name: &str) -> Caller {
        Caller {
            name: name.to_owned(),
            role: AdminRole::Admin,
            by_token: false,
            address: self.address,
            has_token_file: self.has_token_file,
            named: None,
        }
    }
}

/// Refuses a caller whose role is below the one needed. Only an administrator reaches the router with an unlisted request.
pub fn check_role(caller: &Caller, method: &Method, path: &str) -> Result<(), ApiError> {
    let needed = role_needed(method, path);
    if caller.role.includes(needed.unwrap_or(AdminRole::Admin)) {
        return Ok(());
    }
    let Some(needed) = needed else {
        let message = format!("there is nothing for {method} at {path}");
        return Err(ApiError::not_found("path_not_found", message, "GET /v1/openapi.json lists all paths"));
    };
    let Caller { name, role, .. } = caller;
    Err(ApiError::new(
        StatusCode::FORBIDDEN,
        "role_too_low",
        format!("this request needs the role {needed}, but the token {name:?} has the role {role}"),
        format!(
            "use a token with the role {needed}; docs/operations/exposure.md lists what each role may do"
        ),
    ))
}

/// The answer of a node with an `admin.token_file` to a request without a token.
pub fn token_missing() -> ApiError {
    unauthorized("token_missing", "this node requires a token", SEND_A_TOKEN)
}

fn definitions_unknown() -> ApiError {
    ApiError::unavailable(
        "starting",
        "this node does not have the cluster's definitions yet, so it cannot tell who may ask",
        "retry, or ask another node; /readyz says what this one is waiting for, and a token from admin.token_file works now",
    )
}

fn unauthorized(code: &'static str, message: impl Into<String>, hint: &str) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, code, message, hint)
}
