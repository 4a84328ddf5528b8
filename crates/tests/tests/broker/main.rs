//! The broker and its commands, as clients and operators see them.
//!
//! The modules share one program so that their tests run in parallel: cargo runs separate programs in turn.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation)]

mod addresses;
mod admin_access;
mod backlogs;
mod bench;
mod cluster;
mod definitions;
mod doctor;
mod folder;
mod forwarding;
mod large_message;
mod listeners;
mod logins;
mod mosquitto_programs;
mod node_admin;
mod operate;
mod passing;
mod peer_certificate;
mod pipelining;
mod prefetch;
mod reconnecting;
mod restore;
mod retained;
mod revoked_certificates;
mod secrets;
mod summary_routes;
mod sys;
mod tokens;
mod top;
mod why;
mod wills;
