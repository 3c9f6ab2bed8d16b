//! Finds what would keep a node from starting, without taking its ports or its data folder.

use std::net::SocketAddr;

use super::ports::{bind_error, endpoint_error, supported_address};
use super::{Node, StartError};
use crate::disk::Folder;
use crate::endpoints::{Wanted, wanted};
use crate::listen::{Bound, probe};
use crate::settings::{ConfigError, NodeConfig, Role};

impl Node {
    /// Fails as [`Node::start`] would on this host and for this user. A port or data folder that
    /// another process holds is not an error, because that process may be this node.
    ///
    /// To check a reload, pass the node's current settings as `running`. Resources that the node
    /// already holds are not tried again, so that a fault of the host does not prevent the reload.
    pub fn check(config: &NodeConfig, running: Option<&NodeConfig>) -> Result<(), StartError> {
        config.check()?;
        let bind = supported_address(config.bind);
        let mut addresses = Vec::new();
        for (what, flag, port) in [
            ("clients", "--port", Some(config.port)),
            (
                "gossip",
                "--gossip-port",
                config.gossip_port.or(config.port_after(1)),
            ),
            (
                "links",
                "--link-port",
                config.link_port.or(config.port_after(2)),
            ),
        ] {
            let address = SocketAddr::new(bind, port.unwrap_or(0));
            if running.is_none() {
                probe(address).map_err(|error| bind_error(what, flag, address, error))?;
            }
            addresses.push((flag.to_string(), address));
        }

        let wanted = |config: &NodeConfig| {
            let mut config = config.clone();
            config.bind = bind;
            wanted(&config)
        };
        let held = running.map(wanted).unwrap_or_default();
        for endpoint in wanted(config) {
            addresses.extend(check_endpoint(&endpoint, &held, &addresses)?);
        }

        if running.is_none() {
            config.advertised_host()?;
            if let Some(path) = &config.data_dir {
                Folder::check(path, &config.cluster, &config.name, config.memory_limit)?;
            }
        }
        Ok(())
    }
}

/// Returns the TCP address that an endpoint would take, with its description.
fn check_endpoint(
    wanted: &Wanted,
    held: &[Wanted],
    taken: &[(String, SocketAddr)],
) -> Result<Option<(String, SocketAddr)>, ConfigError> {
    let endpoint = &wanted.endpoint;
    let has_same_address = |it: &Wanted| it.endpoint.address == endpoint.address;
    let address = match endpoint.role {
        Role::Connect => None,
        Role::Bind => match Bound::probe(endpoint) {
            Err(_) if held.iter().any(has_same_address) => None,
            probed => probed.map_err(|error| endpoint_error(endpoint, &error))?,
        },
    };
    let Some(address) = address else {
        return Ok(None);
    };

    match taken
        .iter()
        .find(|(_, other)| addresses_collide(address, *other))
    {
        Some((other, _)) => {
            let error = format!("{other} has this port, too; give each its own");
            Err(endpoint_error(endpoint, &error))
        }
        None => Ok(Some((endpoint.to_string(), address))),
    }
}

/// Whether the system would refuse to listen on both addresses.
fn addresses_collide(one: SocketAddr, other: SocketAddr) -> bool {
    // Only on Linux does a wildcard address conflict with a specific one. Other systems prefer the
    // more specific address.
    let covers = |all: SocketAddr, address: SocketAddr| {
        cfg!(target_os = "linux")
            && all.ip().is_unspecified()
            && (all.is_ipv6() || address.is_ipv4())
    };
    let is_shared = one.ip() == other.ip() || covers(one, other) || covers(other, one);
    one.port() != 0 && one.port() == other.port() && is_shared
}
