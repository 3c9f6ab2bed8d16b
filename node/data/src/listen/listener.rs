//! The listener of the client port or of an endpoint, on TCP or a Unix socket.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

#[cfg(unix)]
use super::ipc::{self, SocketFile};
use super::{back_off_after_error, canonical, listen, probe};
use crate::metrics::Metrics;
use crate::settings::{Endpoint, EndpointAddress};
use crate::zmtp::stream::{Peer, Stream};

/// A listening socket that is not yet registered with a tokio runtime.
#[derive(Debug)]
pub enum Bound {
    Tcp(std::net::TcpListener),
    #[cfg(unix)]
    Ipc(std::os::unix::net::UnixListener, SocketFile),
}

/// A listening socket that is registered with a tokio runtime.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(tokio::net::TcpListener),
    #[cfg(unix)]
    Ipc {
        listener: tokio::net::UnixListener,
        _file: SocketFile,
    },
}

impl Bound {
    /// Binds an endpoint. This blocks while a name is looked up. The error names the remedy.
    pub fn of(endpoint: &Endpoint) -> Result<Self, String> {
        let bound = match &endpoint.address {
            EndpointAddress::Tcp { host, port } => {
                resolve(host, *port).and_then(listen).map(Self::Tcp)
            }
            #[cfg(unix)]
            EndpointAddress::Ipc(path) => {
                ipc::listen(path, endpoint.mode).map(|(listener, file)| Self::Ipc(listener, file))
            }
            #[cfg(not(unix))]
            EndpointAddress::Ipc(_) => Err(io::ErrorKind::Unsupported.into()),
        };
        bound.map_err(with_remedy)
    }

    /// Returns the error that [`Self::of`] would return if the address were free. Otherwise,
    /// returns the resolved address of a TCP endpoint.
    pub fn probe(endpoint: &Endpoint) -> Result<Option<SocketAddr>, String> {
        let probed = match &endpoint.address {
            EndpointAddress::Tcp { host, port } => {
                resolve(host, *port).and_then(|it| probe(it).map(|()| Some(it)))
            }
            #[cfg(unix)]
            EndpointAddress::Ipc(path) => ipc::probe(path).map(|()| None),
            #[cfg(not(unix))]
            EndpointAddress::Ipc(_) => Err(io::ErrorKind::Unsupported.into()),
        };
        probed.map_err(with_remedy)
    }

    /// The local address, if this is a TCP socket.
    pub(crate) fn tcp_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(listener) => listener.local_addr().ok(),
            #[cfg(unix)]
            Self::Ipc(..) => None,
        }
    }

    /// Registers the socket with the current tokio runtime.
    pub(crate) fn register(self) -> io::Result<Listener> {
        Ok(match self {
            Self::Tcp(listener) => Listener::Tcp(tokio::net::TcpListener::from_std(listener)?),
            #[cfg(unix)]
            Self::Ipc(listener, _file) => {
                let listener = tokio::net::UnixListener::from_std(listener)?;
                Listener::Ipc { listener, _file }
            }
        })
    }
}

fn with_remedy(error: io::Error) -> String {
    let remedy = match error.kind() {
        io::ErrorKind::AddrInUse => {
            "choose a free address, or write connect instead of bind if the program has it"
        }
        io::ErrorKind::NotFound => "create its folder",
        io::ErrorKind::PermissionDenied => "choose an address that this user may bind",
        io::ErrorKind::ReadOnlyFilesystem => {
            "choose a writable folder. Under systemd, add it to ReadWritePaths=, and restart"
        }
        _ => "choose an address of this host, or write connect instead of bind",
    };
    format!("{error}; {remedy}")
}

/// The address to bind. Like ZeroMQ, this prefers IPv4.
fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    if host == "*" {
        return Ok(SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port));
    }
    let first = (host, port)
        .to_socket_addrs()?
        .min_by_key(SocketAddr::is_ipv6);
    first.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

impl Listener {
    /// Accepts the next connection, see [`super::accept`].
    pub(crate) async fn accept(&self, port: &'static str, metrics: &Metrics) -> (Stream, Peer) {
        loop {
            let accepted = match self {
                Self::Tcp(listener) => {
                    let accepted = listener.accept().await;
                    accepted.map(|(stream, peer)| (stream.into(), Peer::Tcp(canonical(peer))))
                }
                #[cfg(unix)]
                Self::Ipc { listener, .. } => {
                    let accepted = listener.accept().await;
                    accepted.map(|(stream, _)| Stream::of_ipc(stream))
                }
            };
            match accepted {
                Ok(accepted) => return accepted,
                Err(error) => back_off_after_error(&error, port, metrics).await,
            }
        }
    }
}
