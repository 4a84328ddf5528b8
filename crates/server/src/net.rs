//! Transports: TCP, TLS, WebSocket and Unix sockets for clients, framed links over mutual TLS for peers.
//!
//! Owns: byte streams and frames. Does not: accept clients (`clients`), or know MQTT packets or consensus.

pub mod carrier;
pub mod certificate_remedy;
pub mod frame;
pub mod hello;
pub mod listener_tls;
pub mod peer;
pub mod peer_addresses;
pub mod pipe;
pub mod proxy_header;
pub mod read_buffer;
pub mod revocation;
mod scratch;
pub mod site;
pub mod socket;
pub mod tls;
pub mod tls_stream;
pub mod transport;
pub mod unix_socket;
pub mod websocket;
pub mod wrong_protocol;
