//! One finding about a node, a group, the cluster or a route, with what to do about it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cause of a problem, or a note on the current state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// Short stable name in snake_case, such as `no_quorum`.
    pub code: String,
    /// A description for people.
    pub message: String,
    /// Suggested action.
    pub hint: String,
    /// Effects of this cause, which clear when it does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<String>,
}
