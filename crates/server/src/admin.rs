//! The admin HTTP API and the dashboard. `routes` lists every route with its handler; `guard` checks access.
//!
//! Owns: HTTP. Does not: know the node; it asks the worker, and other nodes through `inquiry`.
//! Limits: a question that the worker does not answer within `ADMIN_ANSWER_TIMEOUT` is answered with 503.

pub mod backup;
pub mod cluster;
pub mod dashboard;
pub mod definitions;
pub mod diagnosis;
pub mod duty;
pub mod error;
pub mod events;
pub mod figures;
mod flows;
pub mod gather;
pub mod guard;
pub mod health;
pub mod http;
pub mod limits;
pub mod listeners;
mod membership;
pub mod metrics_text;
pub mod operate;
mod policy;
mod portions;
mod publisher;
pub mod queues;
pub mod reload;
pub mod retained;
pub mod routes;
pub mod sessions;
pub mod shares;
pub mod site;
pub mod starting;
pub mod state;
pub mod subscriptions;
pub mod token;
mod tokens;
pub mod topic_route;
pub mod trace;
pub mod usage;
mod users;
pub mod why;
