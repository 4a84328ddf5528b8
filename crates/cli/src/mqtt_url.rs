//! URLs on the command line: of a broker with a topic (`-L`), and of a SOCKS5 proxy (`--proxy`).
//!
//! Owns: taking them apart. Does not: connect, or decide what a missing part is.

use quorate_client::Proxy;

/// The parts of `-L`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerUrl {
    /// `mqtts://`: the broker speaks TLS.
    pub secure: bool,
    /// User name.
    pub username: Option<String>,
    /// Password.
    pub password: Option<String>,
    /// Host, without the brackets of an IPv6 address.
    pub host: String,
    /// Port.
    pub port: Option<u16>,
    /// Topic name or filter.
    pub topic: Option<String>,
}

/// User name, password, host and port.
type Authority = (Option<String>, Option<String>, String, Option<u16>);

/// Takes `mqtt://[USER[:PASSWORD]@]HOST[:PORT][/TOPIC]` or `mqtts://…` apart.
pub fn broker(url: &str) -> Result<BrokerUrl, String> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let secure = match scheme.to_ascii_lowercase().as_str() {
        "mqtt" => false,
        "mqtts" => true,
        "ws" | "wss" => {
            return Err(format!("{url:?}: this command does not support WebSocket; use mqtt:// or mqtts://"));
        }
        _ => return Err(format!("{url:?} does not start with mqtt:// or mqtts://")),
    };
    let (authority, topic) = match rest.split_once('/') {
        Some((authority, topic)) => (authority, Some(topic).filter(|topic| !topic.is_empty())),
        None => (rest, None),
    };
    let (username, password, host, port) = self::authority(authority, url)?;
    Ok(BrokerUrl { secure, username, password, host, port, topic: topic.map(str::to_owned) })
}

/// Takes `socks5h://[USER[:PASSWORD]@]HOST[:PORT]` apart.
pub fn proxy(url: &str) -> Result<Proxy, String> {
    let Some(rest) = url.strip_prefix("socks5h://") else {
        return Err(format!("{url:?} does not start with socks5h://"));
    };
    let (username, password, host, port) = authority(rest.trim_end_matches('/'), url)?;
    let credentials =
        username.map(|username| (unescaped(&username), unescaped(&password.unwrap_or_default())));
    Ok(Proxy { address: address(&host, port.unwrap_or(1080)), credentials })
}

/// `HOST:PORT`, with brackets around an IPv6 address.
pub fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// A name or password may contain what else would end it: %3A is a colon, %40 an at sign, %25 a percent sign.
fn unescaped(text: &str) -> String {
    text.replace("%3A", ":").replace("%3a", ":").replace("%40", "@").replace("%25", "%")
}

fn authority(text: &str, url: &str) -> Result<Authority, String> {
    let (user, place) = match text.rsplit_once('@') {
        Some((user, place)) => (Some(user), place),
        None => (None, text),
    };
    let (username, password) = match user.map(|user| user.split_once(':').ok_or(user)) {
        Some(Ok((username, password))) => (Some(username.to_owned()), Some(password.to_owned())),
        Some(Err(username)) => (Some(username.to_owned()), None),
        None => (None, None),
    };
    let (host, port) = match place.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => {
            (host, Some(port.parse().map_err(|_| format!("{port:?} in {url:?} is not a port"))?))
        }
        _ => (place, None),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    if host.is_empty() {
        return Err(format!("{url:?} has no host"));
    }
    Ok((username, password, host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_urls_have_a_default_port_and_escaped_credentials() {
        let check = |url: &str, address: &str, credentials: Option<(&str, &str)>| {
            let credentials = credentials.map(|(name, word)| (name.to_owned(), word.to_owned()));
            assert_eq!(proxy(url), Ok(Proxy { address: address.to_owned(), credentials }), "{url}");
        };
        check("socks5h://gate", "gate:1080", None);
        check("socks5h://gate:99/", "gate:99", None);
        check("socks5h://me@[::1]:99", "[::1]:99", Some(("me", "")));
        check("socks5h://a%3Ab:c%40%2540@gate", "gate:1080", Some(("a:b", "c@%40")));
        for url in ["socks5://gate", "gate", "socks5h://", "socks5h://gate:x"] {
            assert!(proxy(url).is_err(), "{url}");
        }
    }
}
