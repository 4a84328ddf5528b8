//! The worker thread, and the state that it shares with connections and links.
//!
//! Owns: the `Node`, the routes, the lease and the mailboxes. Does not: touch sockets or files.

pub mod client_settings;
pub mod drain;
pub mod event_loop;
pub mod lease;
pub mod mailbox;
pub mod router;
