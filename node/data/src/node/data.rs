//! The data thread: serves clients and links, and runs the core, on a single-threaded tokio
//! runtime.

use std::net::TcpListener as StdListener;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::Instant;
use zmesh_core::core::Input;
use zmesh_core::disk::Rows;
use zmesh_core::mesh::Copies;
use zmesh_gossip::NodeId;

use crate::disk::{Folder, FolderError, Writer};
use crate::driver::web::WebArrival;
use crate::driver::{DataHandle, Driver, Handles, Query, Storage};
use crate::endpoints::Wanted;
use crate::gossip::view::View;
use crate::link::timing::PING_EVERY;
use crate::listen::Bound;
use crate::metrics::DATA_LAG;
use crate::report::Event;
use crate::settings::NodeConfig;
use crate::{clients, driver, endpoints, link};

/// How many queries may wait for the data thread.
const QUERIES: usize = 64;

/// How often to check whether the data thread has ended.
const STOP_POLL: Duration = Duration::from_millis(10);

/// How long to wait for the data thread to end before the process exits without it.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the progress of a rebalance is reviewed. Each review visits every queue.
const REVIEW_MOVE_EVERY: Duration = Duration::from_secs(10);

/// The data thread is busy if it works for this fraction of the time.
const BUSY: f64 = 0.8;

/// The data thread before its start.
pub struct IdleThread {
    jobs: std::sync::mpsc::Sender<Job>,
    thread: thread::JoinHandle<()>,
}

type Job = Box<dyn FnOnce() + Send>;

impl IdleThread {
    /// Spawns the thread, which ends when the returned handle is dropped.
    pub fn spawn() -> io::Result<Self> {
        let (jobs, received) = std::sync::mpsc::channel::<Job>();
        let work = move || received.into_iter().for_each(|job| job());
        let thread = thread::Builder::new().name("data".into()).spawn(work)?;
        Ok(Self { jobs, thread })
    }

    /// Opens the data folder, if there is one, on the data thread. Each thread has its own heap, so
    /// the data thread could never reuse the memory of rows that another thread has read.
    pub fn open_folder(&self, config: &NodeConfig) -> Result<Option<(Folder, Rows)>, FolderError> {
        let config = config.clone();
        let (done, opened) = std::sync::mpsc::channel();
        self.run(move || {
            let open = |it| Folder::open(it, &config.cluster, &config.name, config.memory_limit);
            let _ = done.send(config.data_dir.as_deref().map(open).transpose());
        });
        opened.recv().expect("only a panic ends the thread")
    }

    fn run(&self, job: impl FnOnce() + Send + 'static) {
        let sent = self.jobs.send(Box::new(job));
        sent.expect("only a panic ends the thread");
    }
}

/// The running data thread.
pub struct DataThread {
    queries: DataHandle,
    stop: oneshot::Sender<()>,
    thread: thread::JoinHandle<()>,
}

/// The settings and sockets of the data thread.
pub struct Settings {
    pub config: NodeConfig,
    pub clients: StdListener,
    pub links: StdListener,
    /// The endpoints and, in `bound`, the listener of each one that was bound at the start.
    pub endpoints: watch::Receiver<Vec<Wanted>>,
    pub bound: Vec<Option<Bound>>,
    /// The data folder, with its rows.
    pub disk: Option<(Folder, Rows)>,
    pub view: watch::Receiver<Arc<View>>,
    /// Events, for clients that subscribe to them.
    pub events: mpsc::Receiver<Event>,
    pub web_clients: mpsc::Receiver<WebArrival>,
}

impl DataThread {
    /// Starts the thread. Its sockets are already listening.
    pub fn start(idle: IdleThread, settings: Settings, handles: Handles) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (sender, receiver) = mpsc::channel(QUERIES);
        let queries = DataHandle { queries: sender };
        let (stop, stopped) = oneshot::channel();
        idle.run(move || {
            let local = LocalSet::new();
            let result = local.block_on(&runtime, run(settings, handles, receiver, stopped));
            if let Err(error) = result {
                tracing::error!(%error, "the data thread has ended");
            }
        });
        Ok(Self {
            queries,
            stop,
            thread: idle.thread,
        })
    }

    pub fn handle(&self) -> DataHandle {
        self.queries.clone()
    }

    /// Ends the thread, which closes its connections.
    pub fn stop(self) {
        drop(self.stop);
        let asked = std::time::Instant::now();
        while !self.thread.is_finished() {
            if asked.elapsed() > STOP_TIMEOUT {
                // If the channel is closed, the thread has stopped serving, and is only freeing the
                // memory of a large backlog.
                if !self.queries.queries.is_closed() {
                    tracing::error!("the data thread hangs, exiting without it: this is a bug");
                }
                return;
            }
            thread::sleep(STOP_POLL);
        }
        if self.thread.join().is_err() {
            tracing::error!("the data thread has panicked");
        }
    }
}

/// Creates the driver, spawns the tasks of the data thread, and answers queries until the node
/// stops.
async fn run(
    settings: Settings,
    handles: Handles,
    mut queries: mpsc::Receiver<Query>,
    mut stopped: oneshot::Receiver<()>,
) -> io::Result<()> {
    let (folder, rows) = settings.disk.unzip();
    let writer = folder.map(|it| Writer::start(it, settings.view.clone(), handles.metrics.clone()));
    let storage = writer.transpose()?.map(Storage::new);
    let driver = Rc::new(Driver::new(&settings.config, handles, storage));
    if let Some(rows) = rows {
        driver.open_disk(rows);
    }
    spawn_local(driver::store(Rc::clone(&driver)));

    let address = settings.clients.local_addr()?;
    let clients = Bound::Tcp(settings.clients).register()?;
    let links = TcpListener::from_std(settings.links)?;
    spawn_local(clients::serve_port(Rc::clone(&driver), clients, address));
    spawn_local(clients::serve_web(Rc::clone(&driver), settings.web_clients));
    spawn_local(endpoints::follow(
        Rc::clone(&driver),
        settings.endpoints,
        settings.bound,
    ));
    spawn_local(endpoints::dial_tunnels(Rc::clone(&driver)));
    spawn_local(endpoints::keep_uplink(Rc::clone(&driver)));
    spawn_local(link::listen(Rc::clone(&driver), links));
    spawn_local(link::dial(Rc::clone(&driver)));
    spawn_local(follow_view(Rc::clone(&driver), settings.view));
    spawn_local(super::trim::trim_after_backlogs(Rc::clone(&driver)));
    spawn_local(follow_moves(Rc::clone(&driver)));
    spawn_local(keep_time(Rc::clone(&driver)));
    spawn_local(pass_events(Rc::clone(&driver), settings.events));
    spawn_local(driver::report(Rc::clone(&driver)));

    loop {
        tokio::select! {
            _ = &mut stopped => return Ok(()),
            query = queries.recv() => match query {
                Some(query) => query(&driver),
                None => return Ok(()),
            },
        }
    }
}

/// Passes each view to the core, and keeps a link to every live member.
async fn follow_view(driver: Rc<Driver>, mut views: watch::Receiver<Arc<View>>) {
    // Wait for the join before dialing. A link carries this node's record, which would replace that
    // of a running node with the same name.
    if views.wait_for(|it| it.membership.joined).await.is_err() {
        return;
    }
    let mut is_seed_missing = true;
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        driver.membership.replace(Arc::clone(&view.membership));
        let topology = view.topology(NodeId(driver.me.id));
        driver.input(|core, now| core.handle_silent_seeds(&view.membership.silent_seeds, now));
        driver.handle_topology(topology);
        is_seed_missing = is_seed_missing && driver.gossip.is_seed_missing(&view.membership);
        driver.input(|core, _| core.handle_lacking_seed(is_seed_missing));
        for name in &view.membership.forgotten {
            driver.input(|core, now| core.forget_member(name, now));
        }

        for process in view.unreplaced() {
            if driver.read(|core| core.copies_of(process)) == Copies::Replaced {
                driver.gossip.mark_replaced(process.0);
            }
        }

        driver.dial_members(&view);
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// Triggers the core's timeouts. The delay of this task is the lag of the data thread. Gossip
/// spreads the lag, so that other nodes notice a data thread that hangs. The task also tells gossip
/// which peers' links have received data.
async fn keep_time(driver: Rc<Driver>) {
    let runtime = tokio::runtime::Handle::current().metrics();
    let mut measured_at = Instant::now();
    let mut measured_busy = Duration::ZERO;
    let mut second_at = driver.now();
    loop {
        let due = Instant::now() + driver.next_alarm().saturating_sub(driver.now());
        tokio::select! {
            () = tokio::time::sleep_until(due) => {}
            () = driver.due.notified() => continue,
        }
        driver.metrics.observe(&DATA_LAG, due.elapsed());
        driver.gossip.lag(due.elapsed());

        // Do the periodic work only on the router's tick. It is too expensive for every deadline of
        // a request.
        let is_tick = driver.read(|core| core.router().next_deadline()) <= driver.now();
        if is_tick {
            let now = Instant::now();
            let busy = runtime.worker_total_busy_duration(0);
            let is_busy = busy - measured_busy >= (now - measured_at).mul_f64(BUSY);
            measured_at = now;
            measured_busy = busy;
            driver.handle(Input::Busy(is_busy));

            if driver.now() >= second_at + PING_EVERY {
                second_at = driver.now();
                driver.tick_second();
            }
        }

        driver.handle(Input::Clock(crate::clock::wall()));
        driver.handle(Input::Timeout);
        if is_tick {
            // Review links after the timeout, when the core knows whether this node was paused.
            driver.review_links();
        }
        driver.poll_life();
    }
}

/// Logs when a rebalance starts and ends, and lets the core notice a stuck rebalance even if nobody
/// asks for a report.
async fn follow_moves(driver: Rc<Driver>) {
    let mut was_moving = false;
    loop {
        tokio::time::sleep(REVIEW_MOVE_EVERY).await;
        let left = driver.review_move();
        match &left {
            Some(left) if !was_moving => tracing::info!(
                tasks = left.tasks,
                topics = left.topics,
                bytes = left.bytes,
                "copying data to other nodes"
            ),
            None if was_moving => tracing::info!("no data is left to copy"),
            _ => {}
        }
        was_moving = left.is_some();
    }
}

/// Passes events to the core, for clients that subscribe to them.
async fn pass_events(driver: Rc<Driver>, mut events: mpsc::Receiver<Event>) {
    while let Some(event) = events.recv().await {
        if let Ok(json) = serde_json::to_vec(&event) {
            let name = &event.event;
            let json = &json;
            driver.handle(Input::Event { name, json });
        }
    }
}
