//! The route to one address of the hub: TCP, then the proxy if one is set, and then WSS if the
//! address is a URL.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;
use zmesh_handshake::dial::{Address, Target};

use super::failure::Failure;
use super::login::Turns;
use super::open::CONNECT_TIMEOUT;
use super::{proxy, wss};
use crate::settings::{Certificates, HubUrl, Trust, Uplink};
use crate::zmtp::transport::Transport;

/// The routes to all addresses of the hub. They are built anew for each round of attempts, so that
/// each round uses the current keys, password and certificates.
pub(super) struct Routes {
    pub(super) settings: Uplink,
    pub(super) handshake_timeout: Duration,
    trust: OnceCell<Trust>,
    pub(super) turns: Turns,
}

/// For each address of the hub, the host that the edge itself looks up and connects to.
pub(super) fn first_hops(settings: &Uplink) -> Vec<Address> {
    let all = &settings.addresses;
    match &settings.proxy {
        Some(proxy) => vec![Address::new(proxy.server.address.clone()); all.len()],
        None => all
            .iter()
            .map(|it| Address::new(host_and_port(it)))
            .collect::<Vec<_>>(),
    }
}

fn host_and_port(address: &str) -> String {
    let url = address.parse::<HubUrl>();
    url.map_or_else(|_| address.into(), |it| it.server.address)
}

impl Routes {
    pub(super) fn new(settings: Uplink, handshake_timeout: Duration) -> Self {
        Self {
            settings,
            handshake_timeout,
            trust: OnceCell::new(),
            turns: Turns::default(),
        }
    }

    /// Returns a connection that is ready for ZMTP, and the address of its first hop.
    pub(super) async fn connect(&self, target: Target) -> Result<(Transport, SocketAddr), Failure> {
        let stream = self.connect_tcp(target).await?;
        let peer = stream
            .peer_addr()
            .map_err(|it| self.explain_unreachable(&it))?;
        let Ok(url) = self.settings.addresses[target.index].parse() else {
            return Ok((stream.into(), peer));
        };
        let trust = self.trust().await;
        let bridge = wss::connect(stream, &url, trust, &self.settings, self.step_timeout()).await?;
        Ok((Transport::WebSocket(bridge), peer))
    }

    /// Connects to the host and port of the hub's address.
    pub(super) async fn connect_tcp(&self, target: Target) -> Result<TcpStream, Failure> {
        let stream = target.connect(CONNECT_TIMEOUT).await;
        let mut stream = stream.map_err(|it| self.explain_unreachable(&it))?;
        if let Some(url) = &self.settings.proxy {
            let hub = host_and_port(&self.settings.addresses[target.index]);
            let password = self.settings.proxy_password.as_ref();
            let request = proxy::connect(&mut stream, url, password, &hub, self.step_timeout());
            match password {
                Some(_) => self.turns.run_in_turn(request).await?,
                None => request.await?,
            }
        }
        Ok(stream)
    }

    /// The error for a first hop whose name has no address.
    pub(super) fn unknown(&self, why: &str) -> String {
        match self.settings.proxy {
            Some(_) => self.explain_unreachable(&why),
            None => format!("{why}: check the name, and the name servers"),
        }
    }

    fn explain_unreachable(&self, error: &dyn std::fmt::Display) -> String {
        match &self.settings.proxy {
            Some(proxy) => format!(
                "the proxy {} is unreachable ({error}): check uplink-proxy, and the network to it",
                proxy.server.address
            ),
            None => format!("{error}: check the hub, and the network to it"),
        }
    }

    /// The timeout of each step. CONNECT, TLS and the WebSocket upgrade take up to two round trips
    /// each.
    fn step_timeout(&self) -> Duration {
        self.handshake_timeout.saturating_mul(2)
    }

    async fn trust(&self) -> &Trust {
        let load = || async {
            let certificates = match self.settings.ca.clone() {
                Some(own) => own,
                // Reading hundreds of files would hold up the edge's messages.
                None => (spawn_blocking(Certificates::of_system).await).unwrap_or_default(),
            };
            Trust::new(certificates)
        };
        self.trust.get_or_init(load).await
    }
}
