//! Checks of names and addresses that several sections share.

use std::net::SocketAddr;

use crate::reader::{Place, Reader, Section};
use crate::suggestion;

/// Node names are labels of the certificate's subject name, of at most 63 characters.
pub fn check_name(reader: &mut Reader<'_>, place: &Place, key: &str, name: &str) {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if name.is_empty()
        || name.len() > 63
        || !name.chars().all(legal)
        || name.starts_with('-')
        || name.ends_with('-')
    {
        reader.error(
            place,
            format!("`{key}` is \"{}\"", name.escape_debug()),
            "use 1 to 63 characters from a-z, 0-9 and -, with no - at either end",
        );
    }
}

pub fn read_address(
    reader: &mut Reader<'_>,
    section: &mut Section<'_, '_>,
    key: &'static str,
) -> Option<SocketAddr> {
    let place = section.place_of(key);
    let text = section.string(reader, key)?;
    match text.parse() {
        Ok(address) => Some(address),
        Err(_) => {
            let full = section.full(key);
            let hint = match suggestion::address(&text) {
                Some(address) => format!("write {key} = \"{address}\""),
                None => {
                    "write an IP address and a port, like \"127.0.0.1:1883\" or \"[::1]:1883\"".to_owned()
                }
            };
            let message =
                format!("`{full}` is \"{}\", which is not an address and port", text.escape_debug());
            reader.error(&place, message, hint);
            None
        }
    }
}

pub fn check_plaintext(reader: &mut Reader<'_>, place: &Place, bind: SocketAddr, insecure: bool, what: &str) {
    if !bind.ip().is_loopback() && !insecure {
        reader.error(
            place,
            format!("{what} would use plain text beyond loopback on {bind}"),
            "bind 127.0.0.1, or set insecure = true there if the network is trusted",
        );
    }
}

pub fn check_host_port(reader: &mut Reader<'_>, place: &Place, key: &str, text: &str) {
    let valid = text
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0));
    if !valid {
        reader.error(
            place,
            format!("`{key}` is \"{}\", which is not a host and port", text.escape_debug()),
            "write it like \"10.0.0.1:11883\" or \"n1.example.net:11883\"",
        );
    }
}
