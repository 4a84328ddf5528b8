//! The body of every error response.
//!
//! Owns: its shape. Does not: know the codes; each handler names its own.
//! Invariants: `code` is stable within `v1` and meant for programs; `message` and `hint` are for people and may change.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Body of an answer with a status of 400 or above.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorBody {
    /// An error, with a suggested action.
    pub error: ErrorDetail,
}

/// An error, with a suggested action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorDetail {
    /// Short stable name in snake_case, such as `session_not_found`.
    pub code: String,
    /// The operation that failed, and the cause.
    pub message: String,
    /// Suggested action.
    pub hint: String,
}
