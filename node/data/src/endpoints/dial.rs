//! Opens a connection to an address whose name may resolve to several hosts.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::settings::EndpointAddress;
use crate::zmtp::stream::{Peer, Stream};

/// The maximum time for one address to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of a name look-up. The system's resolver asks up to three name servers twice, and
/// waits 5 s each time.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(35);
/// The timeout of a look-up while earlier addresses are known. A late result is used for the next
/// connection.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// Detects a dead host after ten seconds without data. A program's library may not answer PINGs,
/// but its host always answers TCP keepalive probes.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(5))
    .with_interval(Duration::from_secs(1))
    .with_retries(5);

/// The hosts of a name, from the last successful look-up.
#[derive(Default)]
pub(super) struct Hosts {
    sockets: Vec<SocketAddr>,
    /// The host of the last connection.
    last: Option<SocketAddr>,
    /// The host at which the next attempt begins. `None` means the first host.
    next: Option<SocketAddr>,
    lookup: Option<JoinHandle<io::Result<Vec<SocketAddr>>>>,
}

impl Hosts {
    /// Makes the next attempt begin at the following host, because the last host accepted a
    /// connection that turned out to be useless.
    pub(super) fn skip_last(&mut self) {
        let last = self.last.take().and_then(|it| self.position(it));
        if let Some(last) = last {
            self.next = Some(self.sockets[(last + 1) % self.sockets.len()]);
        }
    }

    fn position(&self, socket: SocketAddr) -> Option<usize> {
        self.sockets.iter().position(|it| *it == socket)
    }

    /// Resolves the name again, because the program may have moved. While the name service is down,
    /// the known hosts stay in use, because the program has probably not moved.
    async fn look_up(&mut self, host: &str, port: u16) -> io::Result<()> {
        if let Some(late) = self.lookup.take_if(|it| it.is_finished())
            && let Ok(Ok(found)) = late.await
        {
            self.sockets = found;
        }

        let time_limit = if self.sockets.is_empty() {
            LOOKUP_TIMEOUT
        } else {
            REFRESH_TIMEOUT
        };
        let lookup = self.lookup.get_or_insert_with(|| {
            let name = (host.to_owned(), port);
            tokio::spawn(async { lookup_host(name).await.map(Vec::from_iter) })
        });
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no name server answers");
        let found = timeout(time_limit, lookup).await.map_err(late)?;
        self.lookup = None;
        self.sockets = found??;
        Ok(())
    }

    async fn connect(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        let mut sockets = self.sockets.clone();
        sockets.rotate_left(self.next.and_then(|it| self.position(it)).unwrap_or(0));
        let mut failure = io::ErrorKind::AddrNotAvailable.into();
        for socket in sockets {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(socket)).await {
                Ok(Ok(stream)) => {
                    self.last = Some(socket);
                    return Ok((stream, socket));
                }
                Ok(Err(error)) => failure = error,
                Err(_) => failure = io::ErrorKind::TimedOut.into(),
            }
        }
        Err(failure)
    }
}

/// Connects to the first host that accepts the connection.
pub(super) async fn dial(
    address: &EndpointAddress,
    hosts: &mut Hosts,
) -> io::Result<(Stream, Peer)> {
    let (host, port) = match address {
        EndpointAddress::Tcp { host, port } => (host.as_str(), *port),
        #[cfg(unix)]
        EndpointAddress::Ipc(path) => {
            let stream = tokio::net::UnixStream::connect(crate::listen::system_path(path));
            return stream.await.map(Stream::of_ipc);
        }
        #[cfg(not(unix))]
        EndpointAddress::Ipc(_) => return Err(io::ErrorKind::Unsupported.into()),
    };

    hosts.last = None;
    if let Err(error) = hosts.look_up(host, port).await
        && hosts.sockets.is_empty()
    {
        return Err(error);
    }

    let (stream, socket) = hosts.connect().await?;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE)?;
    Ok((stream.into(), Peer::Tcp(socket)))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_host_that_only_accepts_connections_gives_way_to_the_next() {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listeners = [bind().await, bind().await];
        let [first, second] = listeners.each_ref().map(|it| it.local_addr().unwrap());
        let mut hosts = Hosts {
            sockets: vec![first, second],
            ..Hosts::default()
        };
        for (expected, is_useless) in [
            (first, true),
            (second, false),
            (second, true),
            (first, true),
        ] {
            assert_eq!(hosts.connect().await.unwrap().1, expected);
            if is_useless {
                hosts.skip_last();
            }
        }
    }

    #[tokio::test]
    async fn the_result_of_a_slow_look_up_is_not_lost() {
        let moved = SocketAddr::from(([127, 0, 0, 1], 2));
        let mut hosts = Hosts {
            sockets: vec![SocketAddr::from(([127, 0, 0, 1], 1))],
            lookup: Some(tokio::spawn(async move { Ok(vec![moved]) })),
            ..Hosts::default()
        };
        tokio::task::yield_now().await;
        hosts.look_up("\0", 2).await.unwrap_err();
        assert_eq!(hosts.sockets, [moved]);
    }
}
