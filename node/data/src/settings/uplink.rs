//! Settings of an edge.

use std::time::Duration;

use zmesh_core::core::{UPLINK_PING, UPLINK_PINGS};
use zmesh_core::names::{MAX_PREFIX_BYTES, is_reserved};

use super::ConfigError;
use super::checks::{is_host_and_port, require};
use crate::keys::{KeyPair, PublicKey};

/// The default of `edge-warn-after`. It outlasts the restart of a computer or its router.
pub(crate) const EDGE_WARN_AFTER: Duration = Duration::from_secs(15 * 60);

/// The connection to a hub. With an address, the node is part of an edge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Uplink {
    /// Client addresses `host:port` of the hub's nodes.
    pub addresses: Vec<String>,
    /// The edge's key as a client of the hub; a random one if unset.
    pub key: Option<KeyPair>,
    /// The public key of the hub, if that has one.
    pub server_key: Option<PublicKey>,
    /// The time between pings; 4.5 s if unset. A longer one saves traffic, but a break is noticed
    /// only after three of them, and a NAT may forget the connection.
    pub ping: Option<Duration>,
    /// Topics, services and queues with these prefixes stay at the edge.
    pub local: Vec<String>,
    /// Whether acked messages are refused while their outbox is full. Otherwise, they pass.
    pub refuses_overflow: bool,
}

impl Uplink {
    /// The time between pings, also if it is unset.
    pub fn ping_every(&self) -> Duration {
        self.ping.unwrap_or(UPLINK_PING)
    }

    pub(crate) fn is_edge(&self) -> bool {
        !self.addresses.is_empty()
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let addresses = self.addresses.iter().all(|it| is_host_and_port(it));
        require("uplink", addresses, "HOST:PORT of a hub's client address")?;
        let is_within = UPLINK_PINGS.contains(&self.ping_every());
        require("uplink-ping", is_within, "from 1s to 1h")?;
        let is_prefix =
            |it: &String| (1..=MAX_PREFIX_BYTES).contains(&it.len()) && !is_reserved(it.as_bytes());
        require(
            "local",
            self.local.iter().all(is_prefix),
            "1 to 4096 bytes, and no reserved name",
        )?;
        if self.key.is_some() && self.server_key.is_none() {
            let problem = "it needs the public key of the hub: set uplink-server-key".into();
            return Err(ConfigError {
                setting: "uplink-key",
                problem,
            });
        }
        Ok(())
    }
}
