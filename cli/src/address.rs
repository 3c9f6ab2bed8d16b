//! The `HOST:PORT` of a node, and attempts to connect to it.

use std::fmt;
use std::io::ErrorKind::{TimedOut, WouldBlock};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::settings::given::split_address;
use crate::{access, http, stderr};

/// The client port of a node that sets none.
const DEFAULT_PORT: u16 = 5555;
/// A request that every node answers, without a password.
const PROBE: &[u8] = b"GET /livez HTTP/1.0\r\n\r\n";
/// Timeout of one attempt to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between attempts while a node may still be starting.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// After this time, a message on stderr says that the command waits for the node.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The client address of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    host: String,
    port: u16,
    pub(crate) scheme: Option<Scheme>,
}

/// The scheme of an address that was given as a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    Https,
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (bare, scheme) = match text.split_once("://") {
            Some(("http", rest)) => (rest.trim_end_matches('/'), Some(Scheme::Http)),
            Some(("https", rest)) => (rest.trim_end_matches('/'), Some(Scheme::Https)),
            Some(("tcp", rest)) => (rest, None),
            _ => (text, None),
        };

        let port = match scheme {
            Some(Scheme::Https) => 443,
            Some(Scheme::Http) => 80,
            None => DEFAULT_PORT,
        };
        let with_port = if is_plain_ipv6(bare) {
            format!("[{bare}]:{port}")
        } else {
            format!("{bare}:{port}")
        };
        // A number alone is meant as a port, but would pass for an IPv4 address.
        let is_host = !bare.bytes().all(|it| it.is_ascii_digit());
        let default = || split_address(&with_port).filter(|_| is_host);
        split_address(bare)
            .or_else(default)
            .map(|(host, port)| Self {
                host: host.to_string(),
                port,
                scheme,
            })
            .ok_or_else(|| "must be HOST or HOST:PORT, such as localhost or [::1]:5555".into())
    }
}

/// Whether this is an IPv6 address whose end cannot be meant as a port, unlike `::1:5555`.
fn is_plain_ipv6(text: &str) -> bool {
    let is_ipv6 = |it: &str| it.parse::<Ipv6Addr>().is_ok();
    let has_port = |(host, port): (&str, &str)| is_ipv6(host) && port.parse::<u32>().is_ok();
    is_ipv6(text) && !text.rsplit_once(':').is_some_and(has_port)
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl Address {
    /// The address if it is an IP address of the loopback interface. A host name does not count:
    /// other programs can listen on another of its addresses.
    pub(crate) fn loopback(&self) -> Option<SocketAddr> {
        let ip: IpAddr = self.host.parse().ok()?;
        ip.is_loopback().then(|| SocketAddr::new(ip, self.port))
    }

    /// The first address of the host that accepts connections. It tries again until the timeout.
    pub(crate) fn find(&self, timeout: Duration) -> Result<SocketAddr> {
        let started = Instant::now();
        let mut has_reported = false;
        loop {
            let connected = self.try_connect().and_then(|it| Ok((it.peer_addr()?, it)));
            let error = match connected {
                Ok((_, stream)) if is_other_port(&stream) => return Err(self.wrong_port()),
                Ok((address, _)) => return Ok(address),
                Err(error) => error,
            };
            let waited = started.elapsed();
            if waited >= timeout {
                return Err(self.unreachable_error(&error));
            }
            if waited >= TIMEOUT && !has_reported {
                stderr::print(&format!("waiting for a node at {self} ({error})"));
                has_reported = true;
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Like [`Self::find`], but fails if the node refuses the keys of this program.
    pub(crate) fn reach(&self, timeout: Duration) -> Result<SocketAddr> {
        let node = self.find(timeout)?;
        access::expect_accepted(node).map(|()| node)
    }

    /// Like [`Self::reach`], but also fails if another program than a node listens there.
    pub(crate) fn reach_node(&self, timeout: Duration) -> Result<()> {
        self.reach(timeout)?;
        http::get_page(self, "/livez").map(drop)
    }

    /// Whether the name has several addresses of one family.
    pub(crate) fn has_several_hosts(&self) -> bool {
        let sockets = (self.host.as_str(), self.port).to_socket_addrs();
        let (v4, v6): (Vec<_>, Vec<_>) = sockets.into_iter().flatten().partition(|it| it.is_ipv4());
        v4.len() > 1 || v6.len() > 1
    }

    /// Whether a program listens on the address.
    pub(crate) fn is_there(&self) -> bool {
        self.try_connect().is_ok()
    }

    /// Whether this is a port of a node, but not its client port.
    pub(crate) fn is_other_port(&self) -> bool {
        self.try_connect().is_ok_and(|it| is_other_port(&it))
    }

    /// The error for a port of a node that is not its client port.
    pub(crate) fn wrong_port(&self) -> anyhow::Error {
        anyhow::anyhow!(
            "what answers at {self} is no zmesh client address: is it the gossip or the link port? \
             By default, these are the two after the client port"
        )
    }

    /// The error for a node that cannot be reached.
    pub(crate) fn unreachable_error(&self, reason: &dyn fmt::Display) -> anyhow::Error {
        anyhow::anyhow!(
            "no node answers at {self} ({reason}): start one with `zmesh node` or `zmesh dev`, or \
             name the address of another with --node HOST:PORT"
        )
    }

    fn try_connect(&self) -> std::io::Result<TcpStream> {
        let mut last = std::io::Error::other("the name has no address");
        for address in (self.host.as_str(), self.port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

/// Whether this is a node's port for gossip, links or workers, where a ZeroMQ socket would try
/// forever. Only these answer HTTP with a ZMTP signature, and then close the connection.
fn is_other_port(mut stream: &TcpStream) -> bool {
    let mut ask = || -> std::io::Result<bool> {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(PROBE)?;
        let mut answer = Vec::new();
        let read = stream.take(1024).read_to_end(&mut answer);
        let is_open = read.is_err_and(|it| matches!(it.kind(), WouldBlock | TimedOut));
        Ok(!is_open && answer.first() == Some(&0xFF))
    };
    ask().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_read_with_and_without_the_scheme_of_zeromq() {
        for text in ["127.0.0.1:5555", "[::1]:5555", "node1.example:1"] {
            let address: Address = text.parse().expect("valid");
            assert_eq!(address.to_string(), text);
            for (name, scheme) in [("http", Some(Scheme::Http)), ("https", Some(Scheme::Https))] {
                let expected = Address {
                    scheme,
                    ..address.clone()
                };
                assert_eq!(format!("{name}://{text}/").parse(), Ok(expected));
            }
            assert_eq!(format!("tcp://{text}").parse(), Ok(address));
        }
        for text in ["", "5555", "localhost:", "a:b", "::1:5555", "a:70000"] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_port_may_be_left_out() {
        for (text, whole) in [
            ("localhost", "localhost:5555"),
            ("tcp://10.0.0.1", "10.0.0.1:5555"),
            ("[::1]", "[::1]:5555"),
            ("fd00::5", "[fd00::5]:5555"),
            ("http://a/", "a:80"),
            ("https://a", "a:443"),
        ] {
            assert_eq!(text.parse::<Address>().expect(text).to_string(), whole);
        }
    }

    #[test]
    fn an_unreachable_address_is_named_with_the_remedy() {
        let closed = tokio::net::TcpSocket::new_v4().expect("a free descriptor");
        let any_port = ([127, 0, 0, 1], 0).into();
        closed.bind(any_port).expect("a free port");
        let address = closed.local_addr().expect("bound").to_string();
        let parsed: Address = address.parse().expect("valid");
        let error = parsed
            .find(Duration::ZERO)
            .expect_err("nobody listens")
            .to_string();
        assert!(
            error.contains(&address) && error.contains("zmesh dev"),
            "{error}"
        );
    }
}
