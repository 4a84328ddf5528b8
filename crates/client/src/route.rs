//! How to get to a broker: over TCP, from a given address, through a SOCKS5 proxy, or by a Unix socket.
//!
//! Owns: making the stream, the bytes of SOCKS5. Does not: speak TLS or MQTT, or wait for longer than its caller.
//! Spec: RFC 1928 and RFC 1929, as far as a client that connects needs them.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UnixStream, lookup_host};

use crate::stream::Stream;

/// Where a broker is, and how to get there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Route {
    /// TCP to `HOST:PORT`.
    Tcp {
        /// The broker.
        address: String,
        /// Host or address of this machine to connect from.
        from: Option<String>,
        /// What stands between.
        proxy: Option<Proxy>,
    },
    /// A Unix socket.
    Unix(PathBuf),
}

/// A SOCKS5 proxy. It looks the name of the broker up itself.
#[derive(Clone, PartialEq, Eq)]
pub struct Proxy {
    /// `HOST:PORT`.
    pub address: String,
    /// User name and password, if it asks for them.
    pub credentials: Option<(String, String)>,
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxy").field("address", &self.address).finish_non_exhaustive()
    }
}

impl std::fmt::Display for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Route::Tcp { address, proxy: None, .. } => f.write_str(address),
            Route::Tcp { address, proxy: Some(proxy), .. } => {
                write!(f, "{address} through the proxy {}", proxy.address)
            }
            Route::Unix(path) => write!(f, "{}", path.display()),
        }
    }
}

impl Route {
    /// Straight to `HOST:PORT`.
    pub fn direct(address: impl Into<String>) -> Route {
        Route::Tcp { address: address.into(), from: None, proxy: None }
    }

    /// Makes the connection.
    pub(crate) async fn open(&self) -> io::Result<Stream> {
        let (address, from, proxy) = match self {
            Route::Unix(path) => return Ok(Stream::Unix(UnixStream::connect(path).await?)),
            Route::Tcp { address, from, proxy } => (address, from.as_deref(), proxy),
        };
        let first = proxy.as_ref().map_or(address, |proxy| &proxy.address);
        let mut stream = match from {
            Some(from) => connect_from(from, first).await?,
            None => TcpStream::connect(first).await?,
        };
        stream.set_nodelay(true)?;
        if let Some(proxy) = proxy {
            proxy.ask_for(address, &mut stream).await?;
        }
        Ok(Stream::Plain(stream))
    }
}

/// Connects from an address of this machine to the first address of the broker that takes it.
async fn connect_from(from: &str, to: &str) -> io::Result<TcpStream> {
    let own: Vec<_> = lookup_host((from, 0)).await?.collect();
    let mut failed = io::Error::new(
        io::ErrorKind::AddrNotAvailable,
        format!("{from} and {to} have no address family in common"),
    );
    for target in lookup_host(to).await? {
        for own in own.iter().filter(|own| own.is_ipv4() == target.is_ipv4()) {
            let socket = if target.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            match socket.bind(*own) {
                Ok(()) => match socket.connect(target).await {
                    Ok(stream) => return Ok(stream),
                    Err(error) => failed = error,
                },
                Err(error) => {
                    failed = io::Error::new(error.kind(), format!("connect from {from}: {error}"));
                }
            }
        }
    }
    Err(failed)
}

const VERSION: u8 = 5;
const NO_AUTHENTICATION: u8 = 0;
const USERNAME: u8 = 2;

impl Proxy {
    /// Has the proxy connect to `HOST:PORT`; then the stream is one to the broker.
    async fn ask_for(&self, address: &str, stream: &mut TcpStream) -> io::Result<()> {
        let method = if self.credentials.is_some() { USERNAME } else { NO_AUTHENTICATION };
        stream.write_all(&[VERSION, 1, method]).await?;
        let mut answer = [0; 2];
        stream.read_exact(&mut answer).await?;
        if answer != [VERSION, method] {
            return Err(refused(match answer {
                [VERSION, _] if method == NO_AUTHENTICATION => "it requires a user name and password",
                [VERSION, _] => "it does not accept a user name and password",
                _ => "it does not speak SOCKS5",
            }));
        }
        if let Some((username, password)) = &self.credentials {
            let mut request = vec![1];
            push_short(&mut request, username)?;
            push_short(&mut request, password)?;
            stream.write_all(&request).await?;
            stream.read_exact(&mut answer).await?;
            let [_, status] = answer;
            if status != 0 {
                return Err(refused("wrong user name or password"));
            }
        }
        stream.write_all(&request(address)?).await?;
        read_reply(stream).await
    }
}

/// The request to connect to `HOST:PORT`.
fn request(address: &str) -> io::Result<Vec<u8>> {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "1883"));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port: u16 = port.parse().map_err(io::Error::other)?;
    let mut request = vec![VERSION, 1, 0];
    match host.parse() {
        Ok(IpAddr::V4(address)) => {
            request.push(1);
            request.extend(address.octets());
        }
        Ok(IpAddr::V6(address)) => {
            request.push(4);
            request.extend(address.octets());
        }
        Err(_) => {
            request.push(3);
            push_short(&mut request, host)?;
        }
    }
    request.extend(port.to_be_bytes());
    Ok(request)
}

/// Reads the reply with the address that the proxy connects from, which nobody needs.
async fn read_reply(stream: &mut TcpStream) -> io::Result<()> {
    let mut head = [0; 4];
    stream.read_exact(&mut head).await?;
    let [version, code, _, kind] = head;
    if version != VERSION {
        return Err(refused("it does not speak SOCKS5"));
    }
    if code != 0 {
        return Err(refused(match code {
            2 => "its rules forbid the connection",
            3 => "the network cannot be reached",
            4 => "the host cannot be reached",
            5 => "the broker refused the connection",
            6 => "the connection timed out",
            7 | 8 => "unsupported command or address type",
            _ => "it failed",
        }));
    }
    let length = match kind {
        1 => 4,
        4 => 16,
        _ => usize::from(stream.read_u8().await?),
    };
    let mut rest = vec![0; length + 2];
    stream.read_exact(&mut rest).await?;
    Ok(())
}

/// A text with its length in one byte.
fn push_short(request: &mut Vec<u8>, text: &str) -> io::Result<()> {
    let length =
        u8::try_from(text.len()).map_err(|_| refused("SOCKS5 limits names and passwords to 255 bytes"))?;
    request.push(length);
    request.extend(text.as_bytes());
    Ok(())
}

fn refused(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionRefused, format!("the proxy did not connect: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// A proxy that answers with these bytes, each after it has read something, and gives back what it read.
    async fn proxy(answers: &'static [&'static [u8]]) -> (String, tokio::task::JoinHandle<Vec<Vec<u8>>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let asked = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut requests = Vec::new();
            for answer in answers {
                let mut buffer = vec![0; 512];
                let read = stream.read(&mut buffer).await.unwrap();
                buffer.truncate(read);
                requests.push(buffer);
                stream.write_all(answer).await.unwrap();
            }
            requests
        });
        (address, asked)
    }

    fn through(address: String, credentials: Option<(&str, &str)>) -> Route {
        let credentials = credentials.map(|(name, word)| (name.to_owned(), word.to_owned()));
        let proxy = Some(Proxy { address, credentials });
        Route::Tcp { address: "broker.example:1884".to_owned(), from: None, proxy }
    }

    #[tokio::test]
    async fn proxy_is_asked_for_the_name_of_the_broker() {
        let (address, asked) = proxy(&[&[5, 2], &[1, 0], &[5, 0, 0, 1, 127, 0, 0, 1, 1, 2]]).await;
        through(address, Some(("me", "word"))).open().await.unwrap();
        let expected: [&[u8]; 3] =
            [&[5, 1, 2], b"\x01\x02me\x04word", b"\x05\x01\x00\x03\x0ebroker.example\x07\x5c"];
        assert_eq!(asked.await.unwrap(), expected);
        assert_eq!(request("[::1]:1").unwrap().len(), 4 + 16 + 2);
        assert_eq!(request("127.0.0.1:1").unwrap(), [5, 1, 0, 1, 127, 0, 0, 1, 0, 1]);
    }

    #[tokio::test]
    async fn proxy_that_refuses_says_why() {
        let cases: [(&'static [&'static [u8]], &str); 4] = [
            (&[&[5, 255]], "requires a user name"),
            (&[&[5, 0], &[5, 5, 0, 1, 0, 0, 0, 0, 0, 0]], "the broker refused"),
            (&[&[5, 0], &[5, 2, 0, 1, 0, 0, 0, 0, 0, 0]], "rules"),
            (&[b"HT"], "does not speak SOCKS5"),
        ];
        for (answers, why) in cases {
            let (address, _asked) = proxy(answers).await;
            let error = through(address, None).open().await.err().unwrap();
            assert!(error.to_string().contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn a_connection_comes_from_the_address_given() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let from =
            |from: &str| Route::Tcp { address: address.clone(), from: Some(from.to_owned()), proxy: None };
        from("127.0.0.2").open().await.unwrap();
        assert_eq!(listener.accept().await.unwrap().1.ip().to_string(), "127.0.0.2");
        assert!(from("::1").open().await.is_err(), "one speaks IPv6, the other does not");
    }
}
