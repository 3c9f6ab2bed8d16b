//! Settings of an edge.

mod urls;

use std::time::Duration;

use zmesh_core::core::{UPLINK_PING, UPLINK_PINGS};
use zmesh_core::names::{MAX_PREFIX_BYTES, is_reserved};

pub use self::urls::{HubUrl, ProxyUrl};
use super::checks::{is_host_and_port, require};
use super::{Certificates, ConfigError, Password};
use crate::keys::{KeyPair, PublicKey};

/// The default of `edge-warn-after`. It outlasts the restart of a computer or its router.
pub(crate) const EDGE_WARN_AFTER: Duration = Duration::from_secs(15 * 60);

/// The connection to a hub. With an address, the node is part of an edge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Uplink {
    /// Client addresses `host:port` of the hub's nodes, or their URLs `wss://host/path`.
    pub addresses: Vec<String>,
    /// The HTTP proxy through which the edge reaches all of these addresses.
    pub proxy: Option<ProxyUrl>,
    /// The password of the user in `proxy`.
    pub proxy_password: Option<Password>,
    /// The issuers that are trusted for `wss://`; the system's roots if unset.
    pub ca: Option<Certificates>,
    /// The edge's key as a client of the hub; a random one if unset.
    pub key: Option<KeyPair>,
    /// The public key of the hub, if the hub has a key.
    pub server_key: Option<PublicKey>,
    /// The time between pings; 4.5 s if unset. A longer time saves traffic, but a broken connection
    /// is noticed only after three such intervals, and a NAT may forget the connection.
    pub ping: Option<Duration>,
    /// Topics, services and queues with these prefixes stay at the edge.
    pub local: Vec<String>,
    /// Whether acked messages are refused while their outbox is full. Otherwise, they are accepted
    /// without being stored.
    pub refuses_overflow: bool,
}

impl Uplink {
    /// The time between pings, or its default if it is unset.
    pub fn ping_every(&self) -> Duration {
        self.ping.unwrap_or(UPLINK_PING)
    }

    pub(crate) fn is_edge(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Fails if a node would refuse these settings.
    #[doc(hidden)]
    pub fn check(&self) -> Result<(), ConfigError> {
        self.addresses
            .iter()
            .try_for_each(|it| self.check_address(it))?;
        self.check_proxy()?;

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

    fn check_address(&self, address: &str) -> Result<(), ConfigError> {
        let setting = "uplink";
        if !address.contains("://") {
            let is_valid = is_host_and_port(address) && !address.contains(char::is_control);
            return require(setting, is_valid, "HOST:PORT of a hub's client address");
        }
        let problem = match address.parse::<HubUrl>() {
            Ok(_) if self.server_key.is_some() => return Ok(()),
            Ok(_) => "wss:// needs a hub with a key: set uplink-server-key".into(),
            Err(problem) => problem.into(),
        };
        Err(ConfigError { setting, problem })
    }

    fn check_proxy(&self) -> Result<(), ConfigError> {
        let has_user = self.proxy.as_ref().map(|it| it.user.is_some());
        let problem = match (has_user, &self.proxy_password) {
            (Some(true), None) => "its user needs a password: set uplink-proxy-password-file",
            (Some(false), Some(_)) => "the password needs a user: write http://USER@HOST:PORT",
            _ => return Ok(()),
        };
        Err(ConfigError {
            setting: "uplink-proxy",
            problem: problem.into(),
        })
    }
}
