//! The ports that a node listens on, and who can reach them.

use std::io;
use std::net::{SocketAddr, TcpListener};

use super::StartError;
use crate::clients::Port;
use crate::config::{Config, PlainClients};
use crate::listen::listen;

/// Logs who can connect to the node.
pub(super) fn log_access(config: &Config) {
    let (bind, security) = (config.bind, &config.security);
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

/// Listens on a port. `flag` is the setting for it, which errors name.
pub(super) fn bind(
    what: &str,
    flag: &str,
    config: &Config,
    port: Option<u16>,
) -> Result<TcpListener, StartError> {
    let address = SocketAddr::new(config.bind, port.unwrap_or(0));
    listen(address).map_err(|error| {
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
    })
}

/// Listens on the ports of services and queues, for REP and PULL sockets.
pub(super) fn bind_workers(config: &Config) -> Result<Vec<(TcpListener, Port)>, StartError> {
    let mut workers = Vec::new();
    for rule in &config.service_rules {
        if rule.rep_port.is_some() {
            let name = &rule.name;
            let flag = format!("rep-port of --service {name}");
            let listener = bind(
                &format!("REP sockets of {name}"),
                &flag,
                config,
                rule.rep_port,
            )?;
            let address = listener.local_addr()?;
            tracing::info!(service = name, %address, "listening for REP sockets of a service");
            workers.push((listener, Port::Service(name.clone().into())));
        }
    }
    for rule in &config.work_queue_rules {
        if rule.pull_port.is_some() {
            let name = &rule.name;
            let flag = format!("pull-port of --work-queue {name}");
            let listener = bind(
                &format!("PULL sockets of {name}"),
                &flag,
                config,
                rule.pull_port,
            )?;
            let address = listener.local_addr()?;
            tracing::info!(queue = name, %address, "listening for PULL sockets of a queue");
            workers.push((listener, Port::Queue(name.clone().into())));
        }
    }
    Ok(workers)
}
