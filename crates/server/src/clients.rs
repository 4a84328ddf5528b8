//! Client connections: listeners, limits, handshakes and one task per connection.
//!
//! Owns: a connection from accept to close. Does not: understand MQTT; `quorate_node::client` does.

pub mod admission;
pub mod authentication;
pub mod connection;
pub mod connection_limits;
pub mod context;
mod end_reason;
pub mod handshake;
mod http;
pub mod large_packets;
pub mod linger;
mod listen_socket;
pub mod listener;
mod login;
mod patience;
mod publish_times;
mod quick_acks;
pub mod recheck;
