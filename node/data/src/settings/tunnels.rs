//! Tunnels. Each end of one is an [`Endpoint`] that has the tunnel's name.

use super::checks::{NAME_RULE, is_name};
use super::{ConfigError, Endpoint, EndpointAddress, NodeConfig, Role};

impl NodeConfig {
    /// Adds an end of a tunnel: [`Role::Connect`] at the server's node, and [`Role::Bind`] with the
    /// same name at each client's node.
    pub fn add_tunnel(&mut self, name: impl Into<String>, role: Role, address: EndpointAddress) {
        let mut end = Endpoint::new(role, address);
        end.tunnel = Some(name.into());
        self.endpoints.push(end);
    }
}

impl Endpoint {
    /// The name of the setting that defines this endpoint.
    #[doc(hidden)]
    pub fn setting(&self) -> &'static str {
        self.tunnel.as_ref().map_or("endpoint", |_| "tunnel")
    }
}

/// Checks the tunnels' names, and that at most one tunnel of each name connects.
pub(super) fn check_tunnels(config: &NodeConfig) -> Result<(), ConfigError> {
    for (index, end) in config.endpoints.iter().enumerate() {
        let Some(name) = &end.tunnel else { continue };
        let offers = |it: &Endpoint| it.role == Role::Connect && it.tunnel == end.tunnel;
        let problem = if !is_name(name) {
            format!("{end}: a name has {NAME_RULE}")
        } else if offers(end) && config.endpoints[..index].iter().any(offers) {
            format!("two tunnels with the name {name:?} connect: move one to another node")
        } else {
            continue;
        };
        let setting = end.setting();
        return Err(ConfigError { setting, problem });
    }
    Ok(())
}
