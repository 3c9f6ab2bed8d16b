//! Tells the membership protocol about this host's routes, and warns if seeds cannot answer.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use zmesh_gossip::Gossip;

use crate::settings::route;

/// Where this node listens. The advertised address is checked periodically, but only if the node
/// has chosen it automatically.
pub(super) struct OwnAddress {
    bind: IpAddr,
    next_check: Duration,
}

impl OwnAddress {
    pub(super) fn new(bind: IpAddr, is_automatic: bool) -> Self {
        let next_check = if is_automatic {
            Gossip::ADDRESS_CHECK
        } else {
            Duration::MAX
        };
        Self { bind, next_check }
    }

    pub(super) fn deadline(&self) -> Duration {
        self.next_check
    }

    /// Returns whether the node has moved to another address.
    pub(super) fn check_if_due(&mut self, machine: &mut Gossip, now: Duration) -> bool {
        if now < self.next_check {
            return false;
        }

        self.next_check = now + Gossip::ADDRESS_CHECK;
        let Ok(old) = machine.me().gossip.parse::<SocketAddr>() else {
            return false;
        };

        let is_assigned = route::is_assigned(old.ip());
        let has_moved =
            machine.check_address(is_assigned, &|to| route::source_address(self.bind, to), now);
        if has_moved {
            let why = if is_assigned {
                "other nodes cannot reach the old one"
            } else {
                "its host no longer has the old one"
            };
            let new = &machine.me().gossip;
            tracing::info!(%old, %new, "this node has a new address: {why}");
        }

        has_moved
    }

    /// Warns if these seeds cannot answer, because this node listens only on loopback.
    pub(super) fn warn_of_loopback(&self, seeds: &[String]) {
        let is_local = |seed: &String| {
            let address = seed.parse::<SocketAddr>();
            address.is_ok_and(|it| it.ip().is_loopback()) || seed.starts_with("localhost:")
        };
        if self.bind.is_loopback() && !seeds.iter().all(is_local) {
            tracing::warn!(
                "seeds on other hosts cannot answer, because this node listens only on {}: start \
                 it with --bind 0.0.0.0, or with another address that they can reach",
                self.bind
            );
        }
    }
}

/// Warns if this host does not have the advertised address, so that the seeds' answers may go to
/// another host. Behind NAT, such an address is correct.
pub(super) fn warn_if_foreign(advertised: &str) {
    if advertised
        .parse()
        .is_ok_and(|it: SocketAddr| !route::is_assigned(it.ip()))
    {
        tracing::warn!(
            advertised,
            "seeds answer to an address that this host does not have: unless it is forwarded here, \
             correct --advertise. A cloned host also needs its own name and an empty data folder"
        );
    }
}
