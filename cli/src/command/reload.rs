//! `zmesh reload`: lets a node on this host read its settings again, and shows the result.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::address::Address;
use crate::exit::Outcome;
use crate::output::printable;
use crate::reload::socket::LocalNode;
use crate::{output, stderr};

const EXAMPLES: &str = "\
Examples:
  sudo zmesh reload                    the only node on this host
  zmesh reload --node 127.0.0.1:5565   one of several

Run it on the node's host, as the node's user or as root. It does the same as SIGHUP, and waits for
the result. Exit code 1 means that the node has refused the new settings, and keeps the old ones.";

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// `zmesh reload`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ReloadArgs {
    /// Client address of the node, if this host has several
    #[arg(long, value_name = "HOST:PORT")]
    node: Option<Address>,
    /// Process id of the node, for service managers
    #[arg(long, value_name = "PID", conflicts_with = "node")]
    pid: Option<u32>,
}

/// Makes a node on this machine reload its settings. The outcome is negative if it refuses them.
pub(crate) fn run(args: &ReloadArgs) -> Result<Outcome> {
    let node = select_local_node(args)?;
    let address = node.address;
    let result = node.reload().with_context(|| {
        format!("the node at {address} does not answer: its log shows whether it has reloaded")
    })?;
    let applied = match result {
        Ok(applied) => applied,
        Err(why) => {
            let why = printable(&why);
            stderr::print(&format!("new settings refused, the old ones stay: {why}"));
            return Ok(Outcome::Negative);
        }
    };
    for text in &applied.warnings {
        stderr::print(&format!("warning: {}", printable(text)));
    }
    output::print(&match &applied.changes[..] {
        "" => "settings reloaded: nothing has changed".into(),
        changes => format!("settings reloaded: {}", printable(changes)),
    })?;
    Ok(Outcome::Done)
}

fn select_local_node(args: &ReloadArgs) -> Result<LocalNode> {
    let wanted = args.node.as_ref().map(local_address).transpose()?;
    let mut nodes = LocalNode::all();
    nodes.retain(|other| {
        let has_ip = |ip| other.address.ip() == ip || other.address.ip().is_unspecified();
        let is_at =
            |wanted: SocketAddr| other.address.port() == wanted.port() && has_ip(wanted.ip());
        args.pid.is_none_or(|pid| other.pid == pid) && wanted.is_none_or(is_at)
    });
    if nodes.len() > 1 {
        let list: Vec<_> = nodes
            .iter()
            .map(|it| format!("{} (pid {})", it.address, it.pid))
            .collect();
        bail!(
            "this host has the nodes {}: name one with --node or --pid",
            list.join(", ")
        );
    }

    nodes.pop().context(
        "found no such node on this host: run this as the node's user, with the same \
         XDG_RUNTIME_DIR, or send the node a SIGHUP",
    )
}

/// Fails for another host, because a node of this one may listen on the same port.
fn local_address(node: &Address) -> Result<SocketAddr> {
    let address = node.find(RESOLVE_TIMEOUT)?;
    ensure!(
        UdpSocket::bind((address.ip(), 0)).is_ok(),
        "{node} is another host: run this command there"
    );
    Ok(address)
}
