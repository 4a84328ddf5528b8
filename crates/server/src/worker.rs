//! The worker thread, and the state that it shares with connections and links.
//!
//! Owns: the `Node`, the routes, the lease and the mailboxes. Does not: wait for a socket or a file.

mod alarm;
pub mod client_settings;
pub mod drain;
pub mod event_loop;
mod gathering;
pub mod lease;
pub mod mailbox;
pub mod pace;
pub mod router;
pub mod waiter;
