//! The ports that a node listens on, and who can reach them.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use socket2::{Domain, Socket, Type};

use super::StartError;
use crate::endpoints::Wanted;
use crate::listen::{Bound, listen};
use crate::settings::{ConfigError, Endpoint, EndpointAddress, NodeConfig, PlainClients, Role};

/// Replaces `::` with `0.0.0.0` on a system without IPv6, so that it still stands for all
/// addresses.
pub(super) fn supported_address(bind: IpAddr) -> IpAddr {
    let lacks_ipv6 = || Socket::new(Domain::IPV6, Type::STREAM, None).is_err();
    if bind == Ipv6Addr::UNSPECIFIED && lacks_ipv6() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        bind
    }
}

/// Logs who can connect to the node.
pub(super) fn log_access(config: &NodeConfig) {
    let bind = config.bind;
    let security = &config.security;
    let has_key = !security.keys.is_empty();
    let needs_no_key = security.plain_clients == Some(PlainClients::Allow) || security.plain_nodes;
    if has_key && !needs_no_key {
        tracing::info!(%bind, "only nodes and clients with a key can connect");
    } else if bind.is_loopback() {
        tracing::info!(%bind, "only programs on this machine can connect");
    } else if has_key {
        tracing::warn!(
            %bind,
            "everyone who can reach this address can connect, even without a key: set \
             plain-clients and plain-nodes to \"refuse\" when all clients and nodes have keys"
        );
    } else {
        tracing::warn!(
            %bind,
            "everyone who can reach this address can connect, and nothing is encrypted. To secure \
             the mesh: `zmesh key mesh`, then `zmesh node --key mesh.key_secret`"
        );
    }
}

/// Listens on a port. `flag` is the port's setting, for error messages.
pub(super) fn bind(
    what: &str,
    flag: &str,
    config: &NodeConfig,
    port: Option<u16>,
) -> Result<TcpListener, StartError> {
    let address = SocketAddr::new(config.bind, port.unwrap_or(0));
    listen(address).map_err(|error| bind_error(what, flag, address, error))
}

/// The error for an address that cannot be bound, with a remedy that names the flag to change.
pub(super) fn bind_error(
    what: &str,
    flag: &str,
    address: SocketAddr,
    error: io::Error,
) -> StartError {
    let remedy = match error.kind() {
        io::ErrorKind::AddrInUse => format!("another process has it: choose another {flag}"),
        io::ErrorKind::AddrNotAvailable => {
            "this host has no such address: choose another --bind".into()
        }
        io::ErrorKind::PermissionDenied => format!("choose a {flag} above 1023"),
        _ => format!("choose another --bind or {flag}"),
    };
    StartError::Bind {
        what: what.into(),
        address,
        error,
        remedy,
    }
}

pub(super) fn endpoint_error(endpoint: &Endpoint, error: &str) -> ConfigError {
    let setting = endpoint.setting();
    let problem = format!("cannot {endpoint}: {error}");
    ConfigError { setting, problem }
}

/// Listens on the endpoints that bind. If any of them fails, the node does not start.
pub(super) fn bind_endpoints(
    config: &NodeConfig,
    endpoints: &[Wanted],
) -> Result<Vec<Option<Bound>>, StartError> {
    let bind_one = |wanted: &Wanted| {
        let endpoint = &wanted.endpoint;
        let name = wanted.endpoint.name().unwrap_or_default();
        match (&endpoint.address, endpoint.role) {
            (_, Role::Connect) => Ok(None),
            (EndpointAddress::Tcp { port, .. }, _) if wanted.is_short_form => {
                let (what, flag) = match endpoint.service {
                    Some(_) => ("REP", "rep-port of --service"),
                    None => ("PULL", "pull-port of --work-queue"),
                };
                let what = format!("{what} sockets of {name}");
                let flag = format!("{flag} {name}");
                Ok(Some(Bound::Tcp(bind(&what, &flag, config, Some(*port))?)))
            }
            _ => Ok(Some(
                Bound::of(endpoint).map_err(|it| endpoint_error(endpoint, &it))?,
            )),
        }
    };
    endpoints.iter().map(bind_one).collect()
}
