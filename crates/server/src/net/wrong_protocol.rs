//! The protocol that a client spoke where the listener expected another one.

use quorate_codec::Spoken;
use quorate_codec::first_bytes::client_id_of;

/// What a client says that speaks another protocol than its listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrongProtocol {
    /// That protocol.
    pub spoken: Spoken,
    /// Client identifier, when it is a CONNECT.
    pub client_id: Option<String>,
}

impl WrongProtocol {
    /// What these first bytes begin; `None` when it is nothing known, or what was awaited.
    pub fn of(bytes: &[u8], awaited: Spoken) -> Option<WrongProtocol> {
        let spoken = Spoken::of(bytes).filter(|spoken| *spoken != awaited)?;
        Some(WrongProtocol { spoken, client_id: client_id_of(bytes).map(str::to_owned) })
    }
}
