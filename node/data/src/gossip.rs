//! Gossip: runs the membership protocol on its own thread.

mod address;
mod commands;
mod driver;
mod inbox;
mod log;
mod lookup;
mod peers;
mod socket;
pub mod view;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::watch;
use zmesh_gossip::{Config, Gossip as Machine, InvalidMember, Me, NodeId};

use self::address::OwnAddress;
use self::commands::Command;
pub(crate) use self::commands::GossipCommands;
use self::driver::Driver;
use self::inbox::Inbox;
use self::view::Membership;
use crate::auth::Guards;
use crate::events::{Events, wall_clock_ms};
use crate::listen::listen;

/// The settings of the gossip thread.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Name of this node.
    pub name: String,
    /// The name of its cluster.
    pub cluster: String,
    /// Number of partitions of the mesh.
    pub partitions: u32,
    /// Address to listen on.
    pub bind: IpAddr,
    /// The port to listen on; 0 picks a free one.
    pub port: u16,
    /// The host that others connect to, with IPv6 addresses in brackets.
    pub host: String,
    /// Whether the node has chosen `host` itself, and may change it.
    pub is_host_automatic: bool,
    /// The port that others connect to, if it differs from the bound port.
    pub advertised_port: Option<u16>,
    /// Gossip addresses to join through, and how long to wait for them.
    pub seeds: Vec<String>,
    pub join_timeout: Duration,
    /// [`Membership::stored`] of an earlier process, or empty.
    pub stored: Vec<u8>,
    /// This node's weight on the ring.
    pub weight: u8,
    /// A label for where the node runs.
    pub zone: String,
    /// The advertised `host:port` for clients.
    pub client: String,
    /// The advertised `host:port` for links.
    pub link: String,
    /// The oldest and the newest supported version of the link protocol.
    pub versions: (u16, u16),
    /// Decides which nodes are accepted.
    pub guards: Guards,
    /// Receives the thread's events, and provides the metrics.
    pub events: Events,
}

/// Why the gossip thread did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The port is taken or the address is not this machine's.
    #[error(
        "cannot bind the gossip socket to {address} port {port}: {reason}; choose another address \
         with --bind or another port with --gossip-port (0 takes a free one)"
    )]
    Bind {
        /// The address.
        address: IpAddr,
        /// The port.
        port: u16,
        /// The error of the operating system.
        reason: io::Error,
    },
    /// An invalid name or address.
    #[error("cannot gossip: {0}; names have 1 to 64 bytes, addresses are HOST:PORT")]
    Invalid(#[from] InvalidMember),
    /// libzmq could not create a socket.
    #[error("cannot set the gossip thread up: {0}")]
    Socket(#[from] zmq::Error),
    /// The operating system could not start a thread.
    #[error("cannot start the gossip thread: {0}")]
    Thread(#[from] io::Error),
}

/// The running gossip thread. Dropping this handle stops the thread.
pub struct Gossip {
    address: String,
    me: Identity,
    membership: watch::Receiver<Arc<Membership>>,
    fatal: watch::Receiver<Option<Arc<str>>>,
    commands: GossipCommands,
    thread: Option<JoinHandle<()>>,
}

/// Identifies this node and its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The id of the node.
    pub id: NodeId,
    /// The start time in milliseconds since 1970. Gossip raises it if other nodes know a later
    /// epoch of this node.
    pub epoch: u64,
    /// A random number that identifies the process.
    pub nonce: u64,
}

/// Binds the gossip socket and starts the thread. The socket is listening when this returns.
pub fn start(settings: Settings) -> Result<Gossip, StartError> {
    let listener = bind(settings.bind, settings.port)?;
    let host = settings.host;
    let port = listener.local_addr()?.port();
    let address = format!("{host}:{}", settings.advertised_port.unwrap_or(port));
    let me = Me {
        cluster: settings.cluster,
        name: settings.name,
        // A wrong clock does no harm: the membership protocol uses a later epoch than any it has
        // seen.
        epoch: wall_clock_ms(),
        nonce: rand::random(),
        client: settings.client,
        gossip: address.clone(),
        link: settings.link,
        zone: settings.zone,
        // A member record cannot have weight 0. A node with weight 0 uses its role to stay off the
        // ring.
        weight: settings.weight.max(1),
        versions: settings.versions,
    };

    let identity = Identity {
        id: NodeId::new(&me.cluster, &me.name),
        epoch: me.epoch,
        nonce: me.nonce,
    };
    let seeds = settings.seeds.clone();
    let config = Config {
        partitions: settings.partitions,
        join_patience: settings.join_timeout,
        ..Config::local()
    };
    let mut machine = Machine::new(config, me, settings.seeds, rand::random(), Duration::ZERO)?;
    machine.restore(&settings.stored, Duration::ZERO);

    let context = zmq::Context::new();
    let (wake_in, wake_out) = socket::wake_pair(&context)?;
    let (commands, received) = GossipCommands::new(wake_in);
    let (publish, membership) = watch::channel(Arc::default());
    let (fail, fatal) = watch::channel(None);
    let inputs = driver::Inputs {
        inbox: Inbox::start(
            listener,
            commands.clone(),
            settings.events.metrics().clone(),
            settings.guards.clone(),
            inbox::FIRST_PACKET,
        )?,
        wake: wake_out,
        received,
        guards: settings.guards,
        address: OwnAddress::new(settings.bind, settings.is_host_automatic),
    };

    let outputs = driver::Outputs {
        events: settings.events,
        publish,
        fail,
    };
    let driver = Driver::new(machine, context, inputs, commands.clone(), outputs, seeds)?;
    let thread = std::thread::Builder::new()
        .name("gossip".into())
        .spawn(|| driver.run())?;
    Ok(Gossip {
        address,
        me: identity,
        membership,
        fatal,
        commands,
        thread: Some(thread),
    })
}

fn bind(address: IpAddr, port: u16) -> Result<TcpListener, StartError> {
    listen(SocketAddr::new(address, port)).map_err(|reason| StartError::Bind {
        address,
        port,
        reason,
    })
}

impl Gossip {
    /// The advertised `host:port` of the gossip socket at the start.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Identifies this node and its process.
    pub fn me(&self) -> Identity {
        self.me
    }

    /// The latest membership, and a way to wait for the next.
    pub fn watch(&self) -> watch::Receiver<Arc<Membership>> {
        self.membership.clone()
    }

    /// A handle to send commands to the thread.
    pub fn commands(&self) -> GossipCommands {
        self.commands.clone()
    }

    /// Completes if this process must stop, with the reason and the remedy.
    pub fn fatal(&self) -> impl Future<Output = Arc<str>> + Send + use<> {
        let mut fatal = self.fatal.clone();
        async move {
            let reason = fatal
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|text| text.clone());
            match reason {
                Some(text) => text,
                None => std::future::pending().await,
            }
        }
    }

    /// Announces that this node leaves, waits up to half a second for the news to reach the others,
    /// and ends the thread.
    pub fn stop(&mut self) {
        let Some(thread) = self.thread.take() else {
            return;
        };
        self.commands.send_blocking(Command::Stop);
        if thread.join().is_err() {
            tracing::error!("the gossip thread panicked");
        }
    }
}

impl Drop for Gossip {
    fn drop(&mut self) {
        self.stop();
    }
}

#[cfg(test)]
mod tests;
