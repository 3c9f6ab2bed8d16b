//! The address of a node, and the look-up of its name.

use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::{ErrorKind, Result};

/// How long a search waits for the first look-up of a name. A later result serves the next search.
const FIRST_LOOKUP: Duration = Duration::from_secs(2);
/// The same if an earlier look-up has a result.
const LATER_LOOKUP: Duration = Duration::from_millis(250);

/// What the look-ups of a name have found.
#[derive(Debug, Default)]
struct Found {
    /// From the last look-up that worked. While the name service is down, nodes rarely move.
    sockets: Vec<SocketAddr>,
    error: Option<String>,
    is_pending: bool,
}

/// An entry of the list of nodes.
#[derive(Debug)]
pub(super) struct Address {
    /// `HOST:PORT` or `ipc://PATH`.
    pub(super) text: String,
    found: watch::Sender<Found>,
}

impl Address {
    /// Takes the same forms as the commands.
    pub(super) fn parse(given: &str) -> Result<Self> {
        let text = match given.split_once("://") {
            Some(("ipc", _)) if cfg!(unix) => Some(given.into()),
            Some(("tcp", rest)) => with_port(rest, 5555),
            Some(("http", rest)) => with_port(rest.trim_end_matches('/'), 80),
            Some(("https", rest)) => with_port(rest.trim_end_matches('/'), 443),
            _ => with_port(given, 5555),
        };
        let wrong = || format!("{given:?} is no address of a node: write HOST or HOST:PORT");
        Ok(Self {
            text: text.ok_or_else(|| ErrorKind::BadOption.because(wrong()))?,
            found: watch::Sender::default(),
        })
    }

    pub(super) fn ipc_path(&self) -> Option<&str> {
        self.text.strip_prefix("ipc://")
    }

    /// Looks the name up each time, because a node can return with another address.
    pub(super) async fn sockets(&self) -> Result<Vec<SocketAddr>, String> {
        if let Ok(socket) = self.text.parse() {
            return Ok(vec![socket]);
        }
        let (mut found, mut patience) = (self.found.subscribe(), FIRST_LOOKUP);
        let is_due = self.found.send_if_modified(|it| {
            if !it.sockets.is_empty() || it.error.is_some() {
                patience = LATER_LOOKUP;
            }
            !std::mem::replace(&mut it.is_pending, true)
        });
        if is_due {
            self.begin_lookup();
        }
        if timeout(patience, found.wait_for(|it| !it.is_pending))
            .await
            .is_err()
        {
            let late = || "the look-up of its name has no answer".into();
            (self.found).send_modify(|it| _ = it.error.get_or_insert_with(late));
        }
        let found = found.borrow();
        match (&found.sockets[..], &found.error) {
            ([], Some(error)) => Err(error.clone()),
            ([], None) => Err("the name has no address".into()),
            (sockets, _) => Ok(sockets.to_vec()),
        }
    }

    /// It has a thread of its own, because a runtime that ends waits for its blocking tasks.
    fn begin_lookup(&self) {
        let (text, found) = (self.text.clone(), self.found.clone());
        let thread = std::thread::Builder::new().name("zmesh look-up".into());
        let started = thread.spawn(move || {
            let sockets = text.to_socket_addrs();
            found.send_modify(|it| it.note(sockets.map(Vec::from_iter)));
        });
        if let Err(error) = started {
            self.found.send_modify(|it| it.note(Err(error)));
        }
    }
}

impl Found {
    fn note(&mut self, result: std::io::Result<Vec<SocketAddr>>) {
        self.is_pending = false;
        match result {
            Ok(sockets) => (self.sockets, self.error) = (sockets, None),
            Err(error) => self.error = Some(error.to_string()),
        }
    }
}

fn with_port(text: &str, default: u16) -> Option<String> {
    let is_ipv6 = |it: &str| it.parse::<Ipv6Addr>().is_ok();
    let is_host = |it: &str| !it.is_empty() && !it.contains('/');
    match text.rsplit_once(':') {
        _ if text.starts_with('[') && text.ends_with(']') => Some(format!("{text}:{default}")),
        // The end of `::1:5555` is meant as a port.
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
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;
    use zmesh_handshake::handshake::{Policy, accept};
    use zmesh_zmtp::frames::message;

    use super::*;
    use crate::Client;
    use crate::link::Nodes;
    use crate::options::Observer;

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
            assert_eq!(Address::parse(given).unwrap().text, text);
        }
    }

    #[tokio::test]
    async fn neither_a_look_up_nor_a_host_that_hangs_keeps_a_client_from_the_next_host() {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let hosts = [bind().await, bind().await];
        let nodes = Nodes::new("dead,mesh", None, Observer::default()).unwrap();
        let sockets = hosts.each_ref().map(|it| it.local_addr().unwrap());
        for (address, known) in nodes.addresses.iter().zip([&[][..], &sockets]) {
            // No look-up begins beside one that is pending.
            (address.found).send_modify(|it| (it.sockets, it.is_pending) = (known.to_vec(), true));
        }
        let [_hanging, host] = hosts;
        let node = async move {
            let (mut stream, _) = host.accept().await.unwrap();
            (accept(&mut stream, Policy::OPEN, None, |_, _| Ok("ROUTER")).await).unwrap();
            (stream
                .write_all(&message(&["$zmesh.notice", "ready"]))
                .await)
                .unwrap();
            std::future::pending().await
        };
        let client = Client::new(nodes, "name".into(), Duration::from_secs(40));
        tokio::select! {
            connected = client.connected() => connected.unwrap(),
            () = node => {}
        }
    }
}
