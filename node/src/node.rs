//! Starts and stops a node: its listeners, its threads, and the channels between them.

mod addresses;
mod latch;
mod memory;
mod ports;
mod preflight;
mod reload;

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use zmesh_core::disk::Rows;
use zmesh_core::mesh::Instance;
use zmesh_core::wire;
use zmesh_data::node::data::{self, DataThread};
use zmesh_data::node::trim;
use zmesh_partition::PARTITIONS;

use self::addresses::Addresses;
use self::latch::Latch;
use self::memory::log_memory;
use self::ports::{bind, bind_endpoints, log_access, supported_address};
use self::reload::ReloadRequest;
pub use self::reload::{Reload, ReloadHandle};
use crate::auth::Guard;
use crate::config::Config;
use crate::control::{MeshCache, Shared, Web};
use crate::disk::{Folder, FolderError, stored_members};
use crate::drain::{Drain, StopHandle};
use crate::driver::{Handles, HttpReceiver, HttpSender, Me, Phase};
use crate::events::Events;
use crate::findings::Configured;
use crate::gossip::Gossip;
use crate::gossip::view::View;
use crate::listen::Bound;
use crate::metrics::Metrics;
use crate::report::current::{Event, EventKind};
use crate::settings::{ConfigError, NodeConfig};
use crate::{control, driver, endpoints, gossip};

/// How long a stopping node waits until its last HTTP answers are sent, so that programs that
/// follow the drain get its result.
const HTTP_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A listener could not be bound.
    #[error("cannot listen for {what} on {address}: {error}; {remedy}")]
    Bind {
        /// What the listener is for: clients, gossip, links, or the REP sockets of a service.
        what: String,
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        error: io::Error,
        /// The remedy.
        remedy: String,
    },
    /// The data folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The gossip thread could not start.
    #[error(transparent)]
    Gossip(#[from] gossip::StartError),
    /// The operating system has no thread or file descriptor left.
    #[error("cannot start: {0}; is `ulimit -n` or `ulimit -u` too low?")]
    System(#[from] io::Error),
    /// The metrics could not be set up.
    #[error("cannot set up the metrics: {0}")]
    Metrics(#[from] prometheus::Error),
}

/// Why a running node had to stop. The text names the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Fatal(String);

/// A running node. Dropping this value does not stop the node; see [`Node::stop_handle`].
pub struct Node {
    name: String,
    addresses: Addresses,
    client_port: u16,
    status: Arc<Latch>,
    stop: StopHandle,
    reload: ReloadHandle,
    control: thread::JoinHandle<()>,
}

/// Starts a node. It is listening when this returns. `dropped_log_lines` returns how many lines the
/// log has dropped, for the metrics.
pub fn start(config: Config, dropped_log_lines: fn() -> u64) -> Result<Node, StartError> {
    Node::start(config.into(), dropped_log_lines)
}

impl Node {
    /// Like [`start`], with all settings of this version.
    pub fn start(
        mut config: NodeConfig,
        dropped_log_lines: fn() -> u64,
    ) -> Result<Self, StartError> {
        config.check()?;
        config.bind = supported_address(config.bind);
        let clients = bind("clients", "--port", &config, Some(config.port))?;
        let link_port = config.link_port.or(config.port_after(2));
        let links = bind("links", "--link-port", &config, link_port)?;
        let bound = bind_endpoints(&config, &endpoints::wanted(&config))?;
        let host = config.advertised_host()?;
        let data = data::IdleThread::spawn()?;
        let disk = data.open_folder(&config)?;
        let client_port = clients.local_addr()?.port();
        let ports = config.advertise_ports;
        let link_port = links.local_addr()?.port();
        let client = format!(
            "{host}:{}",
            ports.map_or(client_port, |[client, _, _]| client)
        );
        let link = format!("{host}:{}", ports.map_or(link_port, |[_, _, link]| link));
        let metrics = Metrics::new(&config.cluster, &config.name, env!("CARGO_PKG_VERSION"))?;
        let (events, for_clients) = Events::new(&config.name, metrics.clone());
        let (guard, guards) = watch::channel(Arc::new(Guard::new(config.security.clone())));
        let gossip = gossip::start(gossip::Settings {
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            partitions: PARTITIONS.into(),
            bind: config.bind,
            port: config.gossip_port.or(config.port_after(1)).unwrap_or(0),
            host,
            is_host_automatic: config.advertise.is_none() && config.bind.is_unspecified(),
            advertised_port: ports.map(|[_, gossip, _]| gossip),
            seeds: config.seeds.clone(),
            join_timeout: config.join_timeout,
            stored: config
                .data_dir
                .iter()
                .flat_map(|it| stored_members(it))
                .collect(),
            zone: config.zone.clone(),
            weight: config.weight,
            client: client.clone(),
            link: link.clone(),
            versions: (wire::OLDEST, wire::PROTOCOL),
            guards,
            events: events.clone(),
        })?;
        gossip.commands().set_edition(config.edition);

        let status = Arc::new(Latch::default());
        let (stop, stopped) = StopHandle::new();
        let (reload, reloads) = ReloadHandle::new();
        let started = Started {
            config,
            clients,
            links,
            bound,
            disk,
            client,
            link,
            gossip,
            events,
            guard,
            for_clients,
            stopped,
            reloads,
            dropped_log_lines,
        };
        Ok(Self {
            name: started.config.name.clone(),
            addresses: Addresses::new(&started.client, &started.gossip, &started.link),
            client_port,
            control: spawn_control(started, data, Arc::clone(&status), stop.clone())?,
            status,
            stop,
            reload,
        })
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The advertised `host:port` for clients and HTTP. Like the other addresses, it is fixed at
    /// the start, and updated once when [`Self::wait_ready`] first returns.
    pub fn client(&self) -> &str {
        self.addresses.client()
    }

    /// The bound port for clients and HTTP.
    pub fn client_port(&self) -> u16 {
        self.client_port
    }

    /// The advertised `host:port` of the gossip socket.
    pub fn gossip(&self) -> &str {
        self.addresses.gossip()
    }

    /// The advertised `host:port` for links.
    pub fn link(&self) -> &str {
        self.addresses.link()
    }

    /// Waits until the node accepts messages. Returns `false` if the node is stopped first.
    pub fn wait_ready(&self) -> Result<bool, Fatal> {
        let is_ready = self.status.wait(|status| match &status.ended {
            Some(Err(fatal)) => Some(Err(fatal.clone())),
            Some(Ok(())) => Some(Ok(false)),
            None if status.ready => Some(Ok(true)),
            None => status.draining.map(|_| Ok(false)),
        });
        self.addresses.note_ready();
        is_ready
    }

    /// Waits until the node starts to drain, and returns the drain's timeout. Returns `None` if the
    /// node has ended.
    pub fn wait_draining(&self) -> Option<Duration> {
        self.status.wait(|status| match status.ended {
            Some(_) => Some(None),
            None => status.draining.map(Some),
        })
    }

    /// Calls `show` with a description of the drain's progress every few seconds, until the node
    /// has ended.
    pub fn follow_drain(&self, mut show: impl FnMut(&str)) {
        let mut shown = String::new();
        while let Some(next) = self.status.wait(|status| match status.ended {
            Some(_) => Some(None),
            None => (status.progress != shown).then(|| Some(status.progress.clone())),
        }) {
            show(&next);
            shown = next;
        }
    }

    /// A handle that can stop the node.
    pub fn stop_handle(&self) -> StopHandle {
        self.stop.clone()
    }

    /// A handle that can change the node's settings.
    pub fn reload_handle(&self) -> ReloadHandle {
        self.reload.clone()
    }

    /// Waits until the node has stopped.
    pub fn wait(self) -> Result<(), Fatal> {
        let ended = self.status.wait(|status| status.ended.clone());
        if self.control.join().is_err() {
            return Err(Fatal(
                "the control thread has panicked: this is a bug".into(),
            ));
        }
        ended
    }
}

/// What [`Node::start`] passes to the control thread.
struct Started {
    config: NodeConfig,
    clients: TcpListener,
    links: TcpListener,
    /// The listener of each endpoint that binds.
    bound: Vec<Option<Bound>>,
    disk: Option<(Folder, Rows)>,
    client: String,
    link: String,
    gossip: Gossip,
    events: Events,
    guard: watch::Sender<Arc<Guard>>,
    for_clients: mpsc::Receiver<Event>,
    stopped: mpsc::Receiver<()>,
    reloads: mpsc::Receiver<ReloadRequest>,
    dropped_log_lines: fn() -> u64,
}

/// Starts the data thread's work and the control thread, and connects them. Returns the control
/// thread's handle.
fn spawn_control(
    started: Started,
    data: data::IdleThread,
    status: Arc<Latch>,
    stop: StopHandle,
) -> Result<thread::JoinHandle<()>, StartError> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let config = started.config;
    let gossip = started.gossip;
    let events = started.events;
    log_access(&config);
    apply_memory_limit(&config);

    let (to_http, http) = driver::http_channel();
    let (phase, phases) = watch::channel(Phase::Joining);
    let (views, view) = watch::channel(Arc::new(View::empty(gossip.watch().borrow().clone())));
    let guard = started.guard;
    let handles = data_thread_handles(&config, &gossip, &events, &guard, to_http, phase.clone());
    let (endpoints, followed) = watch::channel(endpoints::wanted(&config));
    let (web, web_clients) = Web::new(&config.limits);
    let settings = data::Settings {
        web_clients,
        config: config.clone(),
        clients: started.clients,
        links: started.links,
        bound: started.bound,
        disk: started.disk,
        endpoints: followed,
        view: view.clone(),
        events: started.for_clients,
    };

    let data = DataThread::start(data, settings, handles)?;
    let name = config.name.clone();
    let timeout = config.drain_timeout;
    let shared = Shared {
        config_hash: AtomicU64::new(config.digest()),
        configured: Mutex::new(Configured::of(&config)),
        rules: Mutex::new(control::AppliedRules::of(&config)),
        memory_limit: config.memory_limit,
        name: config.name,
        cluster: config.cluster,
        id: gossip.me().id,
        client: started.client,
        gossip: gossip.address().to_string(),
        link: started.link,
        start: Instant::now(),
        drain: Drain::new(name, timeout, stop, data.handle(), view.clone()),
        data: data.handle(),
        view,
        phase: phases,
        metrics: events.metrics().clone(),
        events,
        refused_reload: Mutex::default(),
        drops: Mutex::default(),
        mesh: MeshCache::default(),
        web,
        link_totals: Mutex::default(),
        http_hosts: Mutex::new(config.http_hosts),
        guard,
        dropped_log_lines: started.dropped_log_lines,
    };

    let channels = Channels {
        phase,
        views,
        http,
        stopped: started.stopped,
        reloads: started.reloads,
        endpoints,
    };
    Ok(thread::Builder::new()
        .name("control".into())
        .spawn(move || run_control(runtime, gossip, data, shared, channels, &status))?)
}

fn apply_memory_limit(config: &NodeConfig) {
    log_memory(config);
    if let Some(memory) = config.memory_limit {
        trim::fit_allocator(memory);
    }
}

/// Runs the control thread until the node has stopped.
fn run_control(
    runtime: Runtime,
    mut gossip: Gossip,
    data: DataThread,
    shared: Shared,
    channels: Channels,
    status: &Arc<Latch>,
) {
    let ended = runtime.block_on(run_control_tasks(&gossip, shared, channels, status));
    gossip.stop();
    data.stop();
    runtime.shutdown_timeout(HTTP_TIMEOUT);
    status.set(|status| status.ended = Some(ended));
}

/// The channels of the control thread.
struct Channels {
    phase: watch::Sender<Phase>,
    views: watch::Sender<Arc<View>>,
    http: HttpReceiver,
    stopped: mpsc::Receiver<()>,
    reloads: mpsc::Receiver<ReloadRequest>,
    endpoints: watch::Sender<Vec<endpoints::Wanted>>,
}

/// Runs all tasks of the control thread.
async fn run_control_tasks(
    gossip: &Gossip,
    shared: Shared,
    channels: Channels,
    status: &Arc<Latch>,
) -> Result<(), Fatal> {
    let shared = Arc::new(shared);
    let me = shared.id;
    let events = shared.events.clone();
    let follow = control::follow_membership(gossip.watch(), channels.views, me, events);
    let follow = tokio::spawn(follow);
    tokio::spawn(publish_phase(Arc::clone(&shared), Arc::clone(status)));
    tokio::spawn(control::watch_drops(Arc::clone(&shared)));
    tokio::spawn(reload::apply_reloads(
        Arc::clone(&shared),
        channels.reloads,
        channels.endpoints,
    ));

    let http = tokio::spawn(control::serve(Arc::clone(&shared), channels.http));
    let ended = run_until_stopped(gossip, &shared, follow, channels.stopped, &channels.phase).await;
    // Answers that take too long are not sent.
    let _ = tokio::time::timeout(HTTP_TIMEOUT, http).await;
    ended
}

/// The handles that the data thread needs from other threads.
fn data_thread_handles(
    config: &NodeConfig,
    gossip: &Gossip,
    events: &Events,
    guard: &watch::Sender<Arc<Guard>>,
    http: HttpSender,
    phase: watch::Sender<Phase>,
) -> Handles {
    let me = gossip.me();
    let (host, _port) = gossip.address().rsplit_once(':').unwrap_or_default();
    Handles {
        me: Me {
            instance: Instance(me.nonce),
            id: me.id.0,
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            host: host.into(),
        },
        metrics: events.metrics().clone(),
        events: events.clone(),
        gossip: gossip.commands(),
        guards: guard.subscribe(),
        http,
        phase,
    }
}

/// Runs until the node is asked to stop and is drained, or until a fatal error.
async fn run_until_stopped(
    gossip: &Gossip,
    shared: &Shared,
    follow: JoinHandle<()>,
    mut stopped: mpsc::Receiver<()>,
    phase: &watch::Sender<Phase>,
) -> Result<(), Fatal> {
    let drain_on_stop = async {
        let _ = stopped.recv().await;
        phase.send_replace(Phase::Leaving);
        let text = format!("{} leaves: it hands its messages over", shared.name);
        shared
            .events
            .emit(EventKind::NodeLeaving, &shared.name, &text, &[]);
        shared.drain.run().await.map_err(Fatal)
    };

    let bug = |thread| Fatal(format!("the {thread} thread has ended: this is a bug"));
    let ended = tokio::select! {
        // This order matters: a thread with a fatal error reports it before it ends.
        biased;
        reason = gossip.fatal() => Err(Fatal(reason.to_string())),
        () = shared.data.closed() => Err(bug("data")),
        _ = follow => Err(bug("gossip")),
        ended = drain_on_stop => ended,
    };
    shared.drain.end().await;
    ended
}

async fn publish_phase(shared: Arc<Shared>, status: Arc<Latch>) {
    let mut phase = shared.phase.clone();
    let joined = phase.wait_for(|phase| *phase != Phase::Joining).await;
    if joined.is_ok_and(|phase| *phase == Phase::Ready) {
        status.set(|status| status.ready = true);
    }
    let leaving = phase.wait_for(|phase| *phase == Phase::Leaving);
    if leaving.await.is_ok() {
        let (_, timeout) = shared.drain.clock();
        status.set(|status| status.draining = Some(timeout));
        let mut progress = shared.drain.status();
        while progress.changed().await.is_ok() {
            status.set(|status| status.progress.clone_from(&progress.borrow()));
        }
    }
}
