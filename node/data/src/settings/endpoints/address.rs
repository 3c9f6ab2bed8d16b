//! The address of an endpoint, in the notation of ZeroMQ.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use crate::settings::bracketed;

/// The longest path of a Unix socket, on all systems.
const MAX_PATH_BYTES: usize = 103;

const FORMS: &str = "an address is tcp://HOST:PORT or ipc://PATH";

/// `tcp://HOST:PORT` or `ipc://PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndpointAddress {
    /// A TCP port.
    Tcp {
        /// A name or an IP address, without brackets. `*` binds all IPv4 addresses.
        host: String,
        /// The port; 0 binds a free one.
        port: u16,
    },
    /// A Unix socket. On Linux, a path that begins with `@` is in the abstract namespace.
    Ipc(PathBuf),
}

impl EndpointAddress {
    /// Whether the address is local to the host, and so reaches a different program on each host.
    pub fn is_local(&self) -> bool {
        match self {
            Self::Tcp { host, .. } => {
                host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
            }
            Self::Ipc(_) => true,
        }
    }
}

impl FromStr for EndpointAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains(char::is_control) {
            return Err(FORMS.into());
        }
        match text.split_once("://") {
            Some(("tcp", rest)) => parse_tcp(rest).ok_or_else(|| FORMS.into()),
            Some(("ipc", _)) if cfg!(not(unix)) => {
                Err("this system has no ipc://: use tcp://".into())
            }
            Some(("ipc", path)) if path.len() > MAX_PATH_BYTES => Err(format!(
                "the path of ipc:// has at most {MAX_PATH_BYTES} bytes"
            )),
            Some(("ipc", path)) if !path.is_empty() => Ok(Self::Ipc(path.into())),
            _ => Err(FORMS.into()),
        }
    }
}

fn parse_tcp(text: &str) -> Option<EndpointAddress> {
    let (host, port) = text.rsplit_once(':')?;
    let port = if port == "*" { 0 } else { port.parse().ok()? };
    let host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(ip) => ip.parse::<IpAddr>().ok()?.to_string(),
        None => {
            let is_name = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
            let is_host =
                host == "*" || (1..=253).contains(&host.len()) && host.chars().all(is_name);
            if !is_host {
                return None;
            }
            host.to_ascii_lowercase()
        }
    };
    Some(EndpointAddress::Tcp { host, port })
}

impl fmt::Display for EndpointAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp { host, port } => write!(f, "tcp://{}:{port}", bracketed(host)),
            Self::Ipc(path) => write!(f, "ipc://{}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_shown_as_it_is_written() {
        for text in ["tcp://feed.example:1", "tcp://[::1]:5000", "tcp://*:0"] {
            assert_eq!(text.parse::<EndpointAddress>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn other_addresses_are_refused() {
        let long = format!("ipc:///{}", "a".repeat(MAX_PATH_BYTES));
        let wrong = [
            "a:1",
            "tcp://a",
            "tcp://:1",
            "tcp://::1:5",
            "tcp://a:65536",
            "udp://a:1",
        ];
        for text in wrong.into_iter().chain(["ipc://", "ipc://a\n", &long]) {
            assert!(text.parse::<EndpointAddress>().is_err(), "{text}");
        }
    }
}
