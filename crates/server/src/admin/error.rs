//! How a request fails: one type for all routes, and extractors that fail with it.
//!
//! Owns: [`ApiError`], [`ApiPath`], [`ApiQuery`], [`ApiJson`], [`LargeJson`]. Does not: know why; each route names its codes.
//! Invariants: every answer with a status of 400 or above that a route gives has a [`quorate_api::ErrorBody`], and 503 has
//! `Retry-After`.

use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use quorate_api::ErrorDetail;
use quorate_api::definitions::{ChangeRecord, Problem, RefusedChange};
use serde::de::DeserializeOwned;

use crate::access::logins::Busy;
use crate::inbox::question::NoAnswer;
use crate::limits::HTTP_RETRY_AFTER_S;

/// Why a request failed. `return Err(ApiError::not_found("session_not_found", "...", "..."))` is all that a route does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    status: StatusCode,
    detail: ErrorDetail,
    /// Of a refused change of the definitions.
    problems: Box<[Problem]>,
    missed: Option<Box<ChangeRecord>>,
}

impl ApiError {
    /// A failure with this status. `code` is snake_case and stable, `message` says what and where, `hint` what to do.
    pub fn new(
        status: StatusCode,
        code: &'static str,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) -> ApiError {
        let detail = ErrorDetail { code: code.to_owned(), message: message.into(), hint: hint.into() };
        ApiError { status, detail, problems: Box::default(), missed: None }
    }

    /// 400: the request cannot be understood.
    pub fn bad_request(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, code, message, hint)
    }

    /// 404: there is no such thing.
    pub fn not_found(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, code, message, hint)
    }

    /// 409: it cannot be done in the present state.
    pub fn conflict(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::CONFLICT, code, message, hint)
    }

    /// 503: not now.
    pub fn unavailable(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, code, message, hint)
    }

    /// The same failure, with everything that is wrong with the definitions.
    #[must_use]
    pub fn with_problems(self, problems: Vec<Problem>) -> ApiError {
        ApiError { problems: problems.into(), ..self }
    }

    /// The same failure, with the change that came first.
    #[must_use]
    pub fn with_missed(self, missed: Option<ChangeRecord>) -> ApiError {
        ApiError { missed: missed.map(Box::new), ..self }
    }

    /// What is wrong with the definitions.
    pub fn problems(&self) -> &[Problem] {
        &self.problems
    }

    /// Whether the cause is the moment and not the request: the node cannot answer now, or another change came first.
    pub fn is_passing(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE || self.detail.code == "revision_missed"
    }

    /// The status.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// What the body says.
    pub fn detail(&self) -> &ErrorDetail {
        &self.detail
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let ApiError { status, detail, problems, missed } = self;
        // Without problems and a missed change, this is an `ErrorBody`.
        let body =
            RefusedChange { error: detail, problems: problems.into(), missed: missed.map(|missed| *missed) };
        let retry_after =
            (status == StatusCode::SERVICE_UNAVAILABLE).then_some([(RETRY_AFTER, HTTP_RETRY_AFTER_S)]);
        (status, retry_after, Json(body)).into_response()
    }
}

impl From<Busy> for ApiError {
    fn from(busy: Busy) -> ApiError {
        ApiError::unavailable(
            "node_busy",
            busy.to_string(),
            "nothing was changed: try again in a few seconds",
        )
    }
}

impl From<NoAnswer> for ApiError {
    fn from(_: NoAnswer) -> ApiError {
        ApiError::unavailable(
            "node_busy",
            "the node's worker does not answer in time",
            "retry; GET /livez says whether the worker is stuck",
        )
    }
}

impl From<PathRejection> for ApiError {
    fn from(rejection: PathRejection) -> ApiError {
        ApiError::new(
            rejection.status(),
            "path_invalid",
            rejection.body_text(),
            "write a number in digits, and a name as UTF-8, percent-encoded",
        )
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> ApiError {
        ApiError::new(
            rejection.status(),
            "query_invalid",
            rejection.body_text(),
            "GET /v1/openapi.json lists the parameters of each request",
        )
    }
}

impl From<JsonRejection> for ApiError {
    fn from(rejection: JsonRejection) -> ApiError {
        ApiError::new(
            rejection.status(),
            "body_invalid",
            rejection.body_text(),
            "GET /v1/openapi.json describes the body of each request; send {} for the defaults",
        )
    }
}

/// Parameters in the path; fails with an [`ApiError`].
pub struct ApiPath<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for ApiPath<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let Path(value) = Path::from_request_parts(parts, state).await?;
        Ok(ApiPath(value))
    }
}

/// Parameters behind `?`; fails with an [`ApiError`].
pub struct ApiQuery<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for ApiQuery<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let Query(value) = Query::from_request_parts(parts, state).await?;
        Ok(ApiQuery(value))
    }
}

/// A body of JSON; fails with an [`ApiError`].
pub struct ApiJson<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for ApiJson<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let Json(value) = Json::from_request(request, state).await?;
        Ok(ApiJson(value))
    }
}

/// A body of JSON with a limit of its own; fails with an [`ApiError`]. The guard has checked its content type.
pub struct LargeJson<T, const BYTES: usize>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Send + 'static, const BYTES: usize> FromRequest<S>
    for LargeJson<T, BYTES>
{
    type Rejection = ApiError;

    async fn from_request(mut request: Request, state: &S) -> Result<Self, ApiError> {
        DefaultBodyLimit::max(BYTES).apply(&mut request);
        let body = Bytes::from_request(request, state).await.map_err(|rejection| {
            let hint = format!("the body may have up to {} MiB; split a larger change", BYTES >> 20);
            ApiError::new(rejection.status(), "body_invalid", rejection.body_text(), hint)
        })?;
        let Json(value) = off_thread(move || Json::from_bytes(&body)).await??;
        Ok(LargeJson(value))
    }
}

/// Runs work that grows with the request on a thread that serves no client.
pub async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    let stopped = |_| ApiError::unavailable("node_stopping", "the node is stopping", "ask another node");
    tokio::task::spawn_blocking(work).await.map_err(stopped)
}

/// There is nothing at this path.
pub async fn no_such_path(request: Request) -> ApiError {
    ApiError::not_found(
        "path_not_found",
        format!("there is nothing at {}", request.uri().path()),
        "GET /v1/openapi.json lists all paths",
    )
}

/// There is something at this path, but not for this method.
pub async fn no_such_method(request: Request) -> ApiError {
    ApiError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        format!("{} does not support {}", request.uri().path(), request.method()),
        "GET /v1/openapi.json lists the methods of each path",
    )
}

impl IntoResponse for NoAnswer {
    fn into_response(self) -> Response {
        ApiError::from(self).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failure_has_status_code_message_and_hint() {
        let response =
            ApiError::not_found("session_not_found", "no session \"c\"", "list them").into_response();
        assert_eq!(response.status(), StatusCode::NOT_FOUND);
        let body = axum::body::to_bytes(response.into_body(), 10_000).await.unwrap();
        let expected =
            r#"{"error":{"code":"session_not_found","message":"no session \"c\"","hint":"list them"}}"#;
        assert_eq!(body, expected);
    }
}
