//! The publisher as an access system sees it: HTTP on one side, and a real Mosquitto on the other.
//!
//! Invariants: a test says "skipped" when a program that it needs is not installed.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod api;
mod brokers;
mod diagnosis;
mod names;
mod order;
mod restore;
