//! The socket of a listener: open, or shut while its address stays taken.
//!
//! Owns: binding, opening, shutting. Does not: decide when; see `admission`.
//! Invariants: what cannot be bound is known at the start, whether the socket is open then or not. While a TCP socket is shut the
//! system refuses connections, so that clients and balancers go elsewhere at once; no other process can take the port. A Unix socket
//! cannot be shut and opened again: its connections are closed as they come.
//! Limits: `LISTEN_BACKLOG`.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::OwnedFd;

use quorate_config::{Bind, ListenerSettings};
use tokio::net::{TcpListener, TcpSocket, UnixListener};

use crate::clients::handshake::Origin;
use crate::limits::LISTEN_BACKLOG;
use crate::net::socket::Socket;
use crate::net::unix_socket::{self, SocketFile};

/// A socket that listens, or could.
pub enum ListenSocket {
    /// TCP, at this address.
    Tcp(SocketAddr, TcpState),
    /// A Unix socket, with its file, which is removed at the end.
    Unix {
        /// The socket.
        listener: UnixListener,
        /// Its file.
        file: SocketFile,
        /// Whether connections are let in.
        open: bool,
    },
}

/// How a TCP socket is.
pub enum TcpState {
    /// Connections come in.
    Open(TcpListener),
    /// Connections are refused by the system, and the address is taken.
    Shut(TcpSocket),
    /// As `Shut`, but the address is free for others: this system cannot keep it, or opening failed.
    Gone,
}

impl ListenSocket {
    /// Takes the address, or the path. Shut until it is opened.
    pub fn bind(settings: &ListenerSettings) -> io::Result<ListenSocket> {
        match &settings.bind {
            Bind::Address(address) => {
                // Only a socket that has listened keeps others from the port, whatever options they set.
                let listener = socket_at_its_port(*address)?.listen(LISTEN_BACKLOG)?;
                let address = listener.local_addr()?;
                Ok(ListenSocket::Tcp(address, shut(listener)))
            }
            Bind::Path(path) => {
                let (listener, file) = unix_socket::bind(path, settings.socket_mode)?;
                Ok(ListenSocket::Unix { listener, file, open: false })
            }
        }
    }

    /// Where it listens, with the port that the system chose.
    pub fn address(&self) -> Bind {
        match self {
            ListenSocket::Tcp(address, _) => Bind::Address(*address),
            ListenSocket::Unix { file, .. } => Bind::Path(file.path().to_owned()),
        }
    }

    /// Whether connections are let in.
    pub fn is_open(&self) -> bool {
        match self {
            ListenSocket::Tcp(_, state) => matches!(state, TcpState::Open(_)),
            ListenSocket::Unix { open, .. } => *open,
        }
    }

    /// Lets connections in from now on.
    ///
    /// # Errors
    /// When the address is not free any more; to be tried again.
    pub fn open(&mut self) -> io::Result<()> {
        match self {
            ListenSocket::Tcp(address, state) => {
                let socket = match std::mem::replace(state, TcpState::Gone) {
                    TcpState::Open(listener) => {
                        *state = TcpState::Open(listener);
                        return Ok(());
                    }
                    TcpState::Shut(socket) => socket,
                    TcpState::Gone => socket_at(*address)?,
                };
                // Connections that came before it was shut may still be there, or not be over yet.
                socket.set_reuseaddr(true)?;
                *state = TcpState::Open(socket.listen(LISTEN_BACKLOG)?);
            }
            ListenSocket::Unix { open, .. } => *open = true,
        }
        Ok(())
    }

    /// Lets no connection in from now on. Those that wait to be accepted are reset; those that were accepted stay.
    pub fn shut(&mut self) {
        match self {
            ListenSocket::Tcp(_, state) => {
                *state = match std::mem::replace(state, TcpState::Gone) {
                    TcpState::Open(listener) => shut(listener),
                    other => other,
                };
            }
            ListenSocket::Unix { open, .. } => *open = false,
        }
    }

    /// The next connection; waits for ever while it is shut.
    pub async fn accept(&self) -> io::Result<(Socket, Origin)> {
        match self {
            ListenSocket::Tcp(_, TcpState::Open(listener)) => {
                let (stream, address) = listener.accept().await?;
                Ok((Socket::Tcp(stream), Origin { address: Some(address), ..Origin::default() }))
            }
            ListenSocket::Tcp(..) => std::future::pending().await,
            ListenSocket::Unix { listener, open, .. } => loop {
                let (stream, _) = listener.accept().await?;
                if *open {
                    return Ok((Socket::Unix(Box::new(stream)), Origin::default()));
                }
            },
        }
    }
}

/// As `socket_at`. A port that the system chose is asked for by its number: Linux keeps no other one for a socket that is shut.
fn socket_at_its_port(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = socket_at(address)?;
    if address.port() != 0 {
        return Ok(socket);
    }
    socket_at(socket.local_addr()?)
}

fn socket_at(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // After a restart the address may have connections that are not over yet.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// On Linux a listening socket that is shut down stays bound, and can listen again.
fn shut(listener: TcpListener) -> TcpState {
    let keep = || -> io::Result<TcpSocket> {
        let stream = std::net::TcpStream::from(OwnedFd::from(listener.into_std()?));
        stream.shutdown(Shutdown::Both)?;
        let socket = TcpSocket::from_std_stream(stream);
        // With it another process that sets it too could bind to the port.
        socket.set_reuseaddr(false)?;
        Ok(socket)
    };
    keep().map_or_else(
        |error| {
            tracing::debug!(%error, "cannot reserve the port of a closed listener");
            TcpState::Gone
        },
        TcpState::Shut,
    )
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;

    use quorate_config::ListenerKind;

    use super::*;

    fn bind(address: SocketAddr) -> io::Result<ListenSocket> {
        ListenSocket::bind(&ListenerSettings::plain(ListenerKind::Tcp, address))
    }

    #[tokio::test]
    async fn shut_socket_refuses_connections_keeps_its_port_and_those_that_came() {
        let mut socket = bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let address = socket.address().address().unwrap();
        let refused = || TcpStream::connect(address).unwrap_err().kind() == io::ErrorKind::ConnectionRefused;
        let mut earlier = Vec::new();
        for _ in 0..2 {
            assert!(!socket.is_open() && refused());
            let taken = bind(address).err().map(|error| error.kind());
            assert_eq!(taken, Some(io::ErrorKind::AddrInUse));
            socket.open().unwrap();
            let client = TcpStream::connect(address).unwrap();
            earlier.push((client, socket.accept().await.unwrap().0));
            socket.shut();
        }
        for (client, accepted) in &mut earlier {
            assert_eq!(tokio::io::AsyncWriteExt::write(accepted, b"x").await.unwrap(), 1);
            client.read_exact(&mut [0]).unwrap();
            client.write_all(b"y").unwrap();
        }
    }

    #[tokio::test]
    async fn shut_unix_socket_closes_connections_as_they_come() {
        let folder = crate::testing::TestFolder::new();
        let path = folder.path().join("mqtt.sock");
        let settings = ListenerSettings::plain(ListenerKind::Tcp, Bind::Path(path.clone()));
        let mut socket = ListenSocket::bind(&settings).unwrap();
        let mut early = std::os::unix::net::UnixStream::connect(&path).unwrap();
        let wait = std::time::Duration::from_millis(10);
        assert!(tokio::time::timeout(wait, socket.accept()).await.is_err());
        assert_eq!(early.read(&mut [0]).unwrap(), 0, "closed without a word");
        socket.open().unwrap();
        let _late = std::os::unix::net::UnixStream::connect(&path).unwrap();
        assert!(socket.accept().await.is_ok());
    }
}
