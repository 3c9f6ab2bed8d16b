//! The forms of a node's address.

use std::net::Ipv6Addr;

use zmesh_handshake::dial::Address;

use crate::{ErrorKind, Result};

/// Parses an address. Accepts the same forms as the command line.
pub(super) fn parse(given: &str) -> Result<Address> {
    let text = match given.split_once("://") {
        Some(("ipc", _)) if cfg!(unix) => Some(given.into()),
        Some(("tcp", rest)) => with_port(rest, 5555),
        Some(("http", rest)) => with_port(rest.trim_end_matches('/'), 80),
        Some(("https", rest)) => with_port(rest.trim_end_matches('/'), 443),
        _ => with_port(given, 5555),
    };
    let wrong = || format!("{given:?} is no address of a node: write HOST or HOST:PORT");
    text.map(Address::new)
        .ok_or_else(|| ErrorKind::BadOption.because(wrong()))
}

fn with_port(text: &str, default: u16) -> Option<String> {
    let is_ipv6 = |it: &str| it.parse::<Ipv6Addr>().is_ok();
    let is_host = |it: &str| !it.is_empty() && !it.contains('/');
    match text.rsplit_once(':') {
        _ if text.starts_with('[') && text.ends_with(']') => Some(format!("{text}:{default}")),
        // In `::1:5555`, the last part is meant as a port.
        Some((host, port)) if is_ipv6(text) && !(is_ipv6(host) && port.parse::<u16>().is_ok()) => {
            Some(format!("[{text}]:{default}"))
        }
        Some((host, port)) => (is_host(host) && port.parse::<u16>().is_ok()).then(|| text.into()),
        // A number alone is meant as a port, but would pass for an IPv4 address.
        None if text.bytes().all(|it| it.is_ascii_digit()) => None,
        None => is_host(text).then(|| format!("{text}:{default}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_the_default_ports_of_the_commands() {
        for (given, text) in [
            ("a", "a:5555"),
            ("tcp://a", "a:5555"),
            ("a:1", "a:1"),
            ("::1", "[::1]:5555"),
            ("[::1]", "[::1]:5555"),
            ("[::1]:1", "[::1]:1"),
            ("http://a:1/", "a:1"),
            ("https://a", "a:443"),
        ] {
            assert_eq!(parse(given).unwrap().text, text);
        }
    }
}
