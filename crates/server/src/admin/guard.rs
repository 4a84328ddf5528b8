//! Who may ask the admin listener what.
//!
//! Owns: the checks of Host, content type and Origin that come before every route, and the order of all checks. `admission`
//! says who asks, and `permissions` which role a route needs.
//! Invariants: a page of another site cannot read (its name resolves here, but is not one of ours) or change anything
//! (its browser does not send JSON without asking, and says where it comes from); no answer allows another origin.
//! What a request may do never depends on where it comes from. See: docs/operations/exposure.md.

mod admission;
pub mod caller;
pub mod permissions;
mod revocation;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::HttpBody;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use parking_lot::RwLock;
use quorate_config::AdminSettings;
use tokio::time::{Instant, sleep};

use crate::access::{Access, wall_time};
use crate::admin::error::ApiError;
use crate::admin::guard::admission::{Applicant, check_role, token_missing};
use crate::admin::guard::caller::Caller;
use crate::admin::guard::permissions::{changes, is_open};
use crate::admin::guard::revocation::while_admitted;
use crate::admin::http::certificate::AdminCertificate;
use crate::admin::token::{TokenError, Tokens};
use crate::net::listener_tls::ListenerTlsError;

/// How long a request waits for the definitions of a joining node. Control's state comes within a round trip, unless it is large.
const JOINING_WAIT: Duration = Duration::from_secs(2);

/// How often such a request looks.
const JOINING_LOOK_EVERY: Duration = Duration::from_millis(10);

/// What protects the admin listener, as the configuration and the definitions want it now.
pub struct Guard {
    rules: RwLock<Arc<Rules>>,
    certificate: Option<Arc<AdminCertificate>>,
    /// Empty until the node has started.
    access: OnceLock<Arc<Access>>,
}

/// Why the files of `[admin]` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// `admin.token_file`.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// `admin.cert_file` and `admin.key_file`.
    #[error("set up TLS for the admin listener: {0}")]
    Certificate(#[from] ListenerTlsError),
}

/// What the configuration has the guard check.
pub struct Rules {
    host_names: Vec<String>,
    tokens: Option<Tokens>,
}

impl Rules {
    /// Rules by this configuration. Fails when there is to be a token, and none can be read.
    pub fn load(settings: &AdminSettings) -> Result<Rules, TokenError> {
        let tokens = settings.token_file.as_deref().map(Tokens::load).transpose()?;
        let advertised = settings.advertise.as_deref().and_then(name_of);
        let mut host_names = settings.host_names.clone();
        host_names.extend(advertised.map(|name| name.trim_end_matches('.').to_owned()));
        Ok(Rules { host_names, tokens })
    }

    /// Refuses what a page of another site could have sent.
    fn check_site(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<(), ApiError> {
        let host = self.check_host(uri, headers)?;
        if changes(method) {
            // The access system's client gives no type to a request without a body. Its handlers read no body without one.
            let is_publishers =
                ["/mqtt/servers/", "/resources/"].iter().any(|start| uri.path().starts_with(start));
            if !is_publishers || headers.contains_key(CONTENT_TYPE) {
                check_content_type(headers)?;
            }
            check_origin(headers, &host)?;
        }
        Ok(())
    }

    /// The host that was asked, with its port, if it is one of ours.
    fn check_host(&self, uri: &Uri, headers: &HeaderMap) -> Result<String, ApiError> {
        // The authority of a request in absolute form counts more than the header: both must be ours.
        let authority = uri.authority().map(|authority| authority.as_str().to_owned());
        let header = only(headers, &HOST).and_then(|value| value.to_str().ok()).map(str::to_owned);
        let (Some(host), authority) = (header, authority) else { return Err(misdirected("none")) };
        for asked in [Some(&host), authority.as_ref()].into_iter().flatten() {
            if !self.is_ours(asked) {
                return Err(misdirected(asked));
            }
        }
        Ok(host)
    }

    fn is_ours(&self, host: &str) -> bool {
        let Some(name) = name_of(host) else { return false };
        if let Some(address) = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            return address.parse::<Ipv6Addr>().is_ok();
        }
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        name == "localhost" || name.parse::<IpAddr>().is_ok() || self.host_names.contains(&name)
    }
}

impl Guard {
    /// A guard by this configuration. Until [`Guard::attach`] it admits only the holders of `admin.token_file`.
    pub fn load(settings: &AdminSettings) -> Result<Guard, GuardError> {
        let rules = RwLock::new(Arc::new(Rules::load(settings)?));
        let certificate = settings.tls.as_ref().map(AdminCertificate::load).transpose()?.map(Arc::new);
        Ok(Guard { rules, certificate, access: OnceLock::new() })
    }

    /// Follows these definitions from now on.
    pub fn attach(&self, access: Arc<Access>) {
        self.access.get_or_init(|| access);
    }

    /// Other rules, from the next request on.
    pub fn replace(&self, rules: Rules) {
        *self.rules.write() = Arc::new(rules);
    }

    /// Whether `admin.token_file` is set now.
    pub fn has_token_file(&self) -> bool {
        self.rules.read().tokens.is_some()
    }

    /// The listener's certificate; `None` when it speaks plain HTTP.
    pub fn certificate(&self) -> Option<Arc<AdminCertificate>> {
        self.certificate.clone()
    }

    /// Waits a moment for the definitions of a node that has just joined, so that its first requests are not turned away.
    async fn await_definitions(&self) {
        let is_joining = || self.access.get().is_some_and(|access| access.is_blank() && !access.is_known());
        let end = Instant::now() + JOINING_WAIT;
        while is_joining() && Instant::now() < end {
            sleep(JOINING_LOOK_EVERY).await;
        }
    }

    /// Who sends a request that may pass; `None` for a route that is open to all.
    fn admit(&self, request: &Request) -> Result<Option<Caller>, ApiError> {
        let rules = self.rules.read().clone();
        rules.check_site(request.method(), request.uri(), request.headers())?;
        if is_open(request.method(), request.uri().path()) {
            return Ok(None);
        }
        let applicant =
            Applicant::new(bearer_token(request.headers()), sender(request), rules.tokens.as_ref());
        let known = self.access.get().filter(|access| access.is_known());
        let caller =
            applicant.identify(known.map(|access| access.definitions.read()).as_deref(), wall_time())?;
        check_role(&caller, request.method(), request.uri().path())?;
        Ok(Some(caller))
    }
}

/// The layer around all routes.
pub async fn check(State(guard): State<Arc<Guard>>, mut request: Request, next: Next) -> Response {
    let mut admitted = guard.admit(&request);
    if admitted.as_ref().is_err_and(|refusal| refusal.status() == StatusCode::SERVICE_UNAVAILABLE) {
        guard.await_definitions().await;
        admitted = guard.admit(&request);
    }
    let caller = match admitted {
        Ok(Some(caller)) => caller,
        Ok(None) => return next.run(request).await,
        Err(refusal) => return refused(&request, refusal),
    };
    request.extensions_mut().insert(caller.clone());
    let watched = |body| match guard.access.get() {
        Some(access) => while_admitted(body, caller.clone(), access.clone()),
        None => body,
    };
    let asked =
        changes(request.method()).then(|| (request.method().clone(), request.uri().path().to_owned()));
    // A body can be sent long after its head.
    let answer = next.run(request.map(watched)).await;
    if let Some((method, path)) = asked {
        let status = answer.status().as_u16();
        tracing::info!(%method, path, status, caller = caller.name, from = %caller.address, "admin request");
    }
    let is_stream = answer.body().size_hint().exact().is_none();
    if is_stream { answer.map(watched) } else { answer }
}

/// The layer around the routes of a node that has not started. They say only what `/readyz` says, so any token will do.
pub async fn check_before_start(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let rules = guard.rules.read().clone();
    if let Err(refusal) = rules.check_site(request.method(), request.uri(), request.headers()) {
        return refused(&request, refusal);
    }
    let needs_token = rules.tokens.is_some() && !is_open(request.method(), request.uri().path());
    if needs_token && bearer_token(request.headers()).is_none() {
        return refused(&request, token_missing());
    }
    next.run(request).await
}

fn sender(request: &Request) -> SocketAddr {
    let known = request.extensions().get::<ConnectInfo<SocketAddr>>();
    known.map_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), |ConnectInfo(address)| *address)
}

fn refused(request: &Request, refusal: ApiError) -> Response {
    tracing::debug!(
        method = %request.method(),
        path = request.uri().path(),
        code = refusal.detail().code,
        from = %sender(request),
        "admin request refused"
    );
    let unauthorized = refusal.status() == StatusCode::UNAUTHORIZED;
    let mut response = refusal.into_response();
    if unauthorized {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// The header, when there is exactly one.
fn only<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    let mut values = headers.get_all(name).iter();
    let value = values.next();
    if values.next().is_some() { None } else { value }
}

/// A host without its port.
fn name_of(host: &str) -> Option<&str> {
    let end = if host.starts_with('[') { host.find(']')? + 1 } else { host.find(':').unwrap_or(host.len()) };
    let (name, port) = host.split_at_checked(end)?;
    let sound = port.is_empty() || port.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok());
    (sound && !name.is_empty()).then_some(name)
}

fn check_content_type(headers: &HeaderMap) -> Result<(), ApiError> {
    let given = only(headers, &CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
    let kind = given.split(';').next().unwrap_or("").trim();
    if kind.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    Err(ApiError::new(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "content_type_not_json",
        format!(
            "a request that changes state needs content type application/json, but this one has \"{given}\""
        ),
        "send the header Content-Type: application/json, even without a body",
    ))
}

/// A browser says which page a request comes from: only pages that this listener has served may change something.
fn check_origin(headers: &HeaderMap, host: &str) -> Result<(), ApiError> {
    if !headers.contains_key(ORIGIN) {
        return Ok(());
    }
    let origin = only(headers, &ORIGIN).and_then(|value| value.to_str().ok()).unwrap_or("several");
    let authority = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
    if authority.is_some_and(|authority| authority.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    Err(ApiError::new(
        StatusCode::FORBIDDEN,
        "origin_foreign",
        format!("the request comes from a page at {origin}, not at {host}"),
        "open the dashboard at the address that the request goes to, or send no Origin header",
    ))
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = only(headers, &AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

fn misdirected(host: &str) -> ApiError {
    ApiError::new(
        StatusCode::MISDIRECTED_REQUEST,
        "host_unknown",
        format!("the request is for the host \"{host}\", which is not a name of this node"),
        "use an IP address or localhost, or add the name to admin.host_names",
    )
}

#[cfg(test)]
mod tests;
