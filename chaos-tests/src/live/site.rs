//! A network with a node on each host, and clients that generate load while faults happen.
//!
//! The code that injects a fault also defines which messages may be lost. An `Excuse` names the
//! hosts that are separated, and ends when all subscriptions are ready again. All other losses are
//! violations.

pub mod accounts;
mod calms;
pub mod outcome;

use super::history::Span;
use super::load::{CLIENT_PORT, Loader, Publish, Subscribe};
use super::mesh::{self, new_cluster};
use super::namespace::monotonic;
use super::network::Network;
use super::options::Options;
use super::process::Node;
use super::wait;
use crate::oracle::Effect;
use accounts::Accounts;
use calms::Calms;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Ports of each node for clients, gossip and links.
const PORTS: [u16; 3] = [CLIENT_PORT, CLIENT_PORT + 1, CLIENT_PORT + 2];

/// The name of the measurement of [`Site::settle_since`].
pub const ONE_VIEW: &str = "one view again";

/// The nodes and clients of a site.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Number of hosts. Each has a node: `n1`, `n2` and so on.
    pub hosts: usize,
    /// The hosts that all nodes use as seeds.
    pub seeds: Vec<usize>,
    /// Additional flags of all nodes.
    pub flags: Vec<String>,
    /// The publishers.
    pub publishers: Vec<Publish>,
    /// The subscribers.
    pub subscribers: Vec<Subscribe>,
    /// Whether clients record their messages, for a comparison at the end.
    pub history: bool,
}

/// The clients that a fault separates.
#[derive(Clone, Debug)]
pub enum Apart {
    /// The clients of a host from all clients.
    Host(usize),
    /// The subscribers of a host from the publishers of other hosts.
    Subscribers(usize),
    /// The subscribers of a host from its own publishers.
    Own(usize),
    /// The clients of these hosts from the clients of the others.
    Sides(Vec<usize>),
    /// All clients from each other.
    All,
}

/// A period in which the streams between some hosts may pause, and may lose messages.
#[derive(Clone, Debug)]
struct Excuse {
    apart: Apart,
    /// The beginning of the fault.
    began: u64,
    /// The end, or `None` while it lasts.
    to: Option<u64>,
    may_lose: bool,
}

/// A running network with its nodes and clients.
pub struct Site {
    /// The network, to inject faults.
    pub network: Network,
    /// The nodes, by their host.
    pub nodes: Vec<Node>,
    plan: Plan,
    cluster: String,
    publishers: Vec<Loader>,
    subscribers: Vec<Loader>,
    excuses: Vec<Excuse>,
    down: BTreeSet<usize>,
    accounts: Accounts,
    calms: Calms,
    complaints: Vec<String>,
    measured: BTreeMap<String, Vec<u64>>,
    /// The beginning of the load.
    began: u64,
    folder: PathBuf,
    events: File,
}

impl Site {
    /// Starts the nodes, and waits until they have the same view. The folder receives logs, records
    /// and events.
    pub fn start(plan: Plan, folder: &Path) -> Self {
        Self::start_each(plan, folder, |_, options| options)
    }

    /// Starts nodes whose options this function changes. It also gets the host of the node.
    pub fn start_each(
        plan: Plan,
        folder: &Path,
        change: impl Fn(usize, Options) -> Options,
    ) -> Self {
        let mut site = Self {
            network: Network::new(plan.hosts),
            nodes: Vec::new(),
            cluster: new_cluster(),
            publishers: Vec::new(),
            subscribers: Vec::new(),
            excuses: Vec::new(),
            down: BTreeSet::new(),
            accounts: Accounts::default(),
            calms: Calms::default(),
            complaints: Vec::new(),
            measured: BTreeMap::new(),
            began: monotonic(),
            events: File::create(folder.join("events")).expect("the file can be written"),
            folder: folder.to_path_buf(),
            plan,
        };
        for host in 0..site.plan.hosts {
            let options = change(host, site.options(host));
            site.nodes.push(Node::spawn(options));
        }
        site.nodes.iter_mut().for_each(Node::wait_ready);
        site.settle();
        site
    }

    /// Starts the clients. The publishers begin when all subscriptions are ready.
    pub fn load(&mut self) {
        let folder = self.plan.history.then_some(self.folder.as_path());
        for subscribe in &self.plan.subscribers {
            let host = self.network.host(subscribe.host);
            self.subscribers.push(subscribe.start(host, folder));
        }
        for (number, publish) in (1..).zip(&self.plan.publishers) {
            let host = self.network.host(publish.host);
            self.publishers.push(publish.start(host, number, folder));
        }
        self.subscribers
            .iter_mut()
            .for_each(|it| it.wait_lines("ready", 1));
        self.publishers
            .iter_mut()
            .for_each(|it| it.wait_lines("asked", 1));
        self.accounts = self.take_accounts();
        self.began = monotonic();
        // The oracle's descriptions have the times of this clock.
        let began = Duration::from_nanos(self.began);
        self.log_event(format!("the load begins at {began:?}"));
        self.publishers.iter_mut().for_each(Loader::go);
    }

    fn options(&self, host: usize) -> Options {
        let options = Options::new(&format!("n{}", host + 1), &self.cluster);
        let seeds = self.plan.seeds.iter().filter(|seed| **seed != host);
        let address = |seed: &usize| format!("{}:{}", self.network.host(*seed).address, PORTS[1]);
        let mut options = seeds.fold(options, |options, seed| options.seed(&address(seed)));
        options.flags.extend(self.plan.flags.iter().cloned());
        options.log_file = Some(self.folder.join(format!("{}.log", options.name)));
        options.on(self.network.host(host), PORTS)
    }

    /// Writes an event with its time into the folder, to explain failures.
    pub fn log_event(&mut self, what: impl Into<String>) {
        let seconds = (monotonic() - self.began) as f64 / 1e9;
        // If the disk is full, the test fails elsewhere.
        let _ = writeln!(self.events, "{seconds:8.3} {}", what.into());
    }

    /// Notes a violation, which is reported at the end.
    pub fn complain(&mut self, what: String) {
        self.log_event(&what);
        self.complaints.push(what);
    }

    /// Notes a measured time.
    pub fn measure(&mut self, what: &str, time: Duration) {
        self.log_event(format!("{what} after {time:?}"));
        let times = self.measured.entry(what.into()).or_default();
        times.push(time.as_millis() as u64);
    }

    /// Hosts with a running node.
    pub fn up(&self) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|it| !self.down.contains(it))
            .collect()
    }

    /// Waits until all running nodes know exactly each other, and all links are up.
    pub fn settle(&mut self) {
        self.settle_among(&self.up());
        self.begin_calm();
    }

    /// Waits as [`Site::settle`], and measures the time from `begin` until the nodes have the same
    /// view.
    pub fn settle_since(&mut self, begin: Instant) {
        let nodes: Vec<&Node> = self.up().iter().map(|host| &self.nodes[*host]).collect();
        mesh::agree(&nodes);
        self.measure(ONE_VIEW, begin.elapsed());
        self.settle();
    }

    /// Waits until these nodes know exactly each other, and all links are up.
    pub fn settle_among(&self, hosts: &[usize]) {
        let nodes: Vec<&Node> = hosts.iter().map(|host| &self.nodes[*host]).collect();
        mesh::settle(&nodes);
    }

    /// Waits as [`Site::settle`], and until all nodes know all subscriptions.
    pub fn wait_in_force(&mut self) {
        self.settle();
        let up: Vec<&Node> = self.up().iter().map(|host| &self.nodes[*host]).collect();
        mesh::wait_subscribed(&up);
    }

    /// Waits until each subscriber of a running node has received this many more messages.
    pub fn flow(&self, messages: u64) {
        let all: Vec<usize> = self.up();
        self.flow_to(&all, messages);
    }

    /// Waits until each subscriber of these hosts has received this many more messages.
    pub fn flow_to(&self, hosts: &[usize], messages: u64) {
        let plans = self.plan.subscribers.iter().zip(&self.subscribers);
        let concerned = plans.filter(|(plan, _)| hosts.contains(&plan.host));
        let wanted: Vec<_> = concerned
            .map(|it| (it, self.received(it) + messages))
            .collect();
        for (subscriber, wanted) in wanted {
            let what = format!("{wanted} messages at {}", subscriber.1.what());
            wait::until_true(&what, || self.received(subscriber) >= wanted);
        }
    }

    /// Approximate number of messages that a subscriber has received, from its records or its node.
    fn received(&self, (plan, subscriber): (&Subscribe, &Loader)) -> u64 {
        if self.plan.history {
            subscriber.written()
        } else {
            self.nodes[plan.host].status().delivered_messages
        }
    }

    /// Notes that a fault separates an owner from other nodes while it has unacked messages for
    /// them.
    pub fn note_owner_separated(&mut self) {
        self.note_fault(Effect::Cut);
        self.accounts.may_count_twice();
    }

    /// Lets a fault continue for this time.
    pub fn hold(&self, time: Duration) {
        std::thread::sleep(time);
    }

    /// `kill -9`.
    pub fn kill(&mut self, host: usize) {
        self.log_event(format!("kill -9 n{}", host + 1));
        self.note_fault(Effect::Crash);
        self.nodes[host].kill();
        self.down.insert(host);
    }

    /// Starts a node that was killed or drained, and waits until it is ready.
    pub fn start_again(&mut self, host: usize) {
        self.spawn_again(host);
        self.nodes[host].wait_ready();
        self.log_event(format!("n{} is ready", host + 1));
    }

    /// Starts a node without waiting.
    pub fn spawn_again(&mut self, host: usize) {
        self.note_fault(Effect::Join);
        self.nodes[host].spawn_again();
        self.down.remove(&host);
        self.accounts.forget(host);
    }

    /// Adds a host with a node, and waits until it is ready. Returns the number of the host.
    pub fn join(&mut self) -> usize {
        self.join_with(|options| options)
    }

    /// The same, with options that this function changes.
    pub fn join_with(&mut self, change: impl FnOnce(Options) -> Options) -> usize {
        self.note_fault(Effect::Join);
        let host = self.network.add_host();
        let options = change(self.options(host));
        self.log_event(format!("n{} joins", host + 1));
        self.nodes.push(Node::start(options));
        host
    }

    /// Drains a node, and waits until it has ended.
    ///
    /// # Panics
    /// If its exit code reports lost messages.
    pub fn leave(&mut self, host: usize) {
        self.begin_leaving(host);
        let code = self.wait_left(host);
        assert_eq!(code, Some(0), "the exit code of n{}", host + 1);
    }

    /// Drains a node without waiting.
    pub fn begin_leaving(&mut self, host: usize) {
        self.log_event(format!("SIGTERM to n{}", host + 1));
        self.note_fault(Effect::Drain);
        self.nodes[host].signal("TERM");
    }

    /// Waits until a draining node has ended, and returns its exit code.
    pub fn wait_left(&mut self, host: usize) -> Option<i32> {
        let code = self.nodes[host].wait_end();
        self.down.insert(host);
        self.log_event(format!("n{} has left: {code:?}", host + 1));
        code
    }

    /// Pauses a node with SIGSTOP for this time. Its clients have to wait.
    pub fn stop(&mut self, host: usize, time: Duration) {
        self.log_event(format!("SIGSTOP n{}", host + 1));
        self.note_owner_separated();
        self.waiting(host, |site| {
            site.separate_node(host, |site| site.nodes[host].signal("STOP"));
            site.hold(time);
            site.nodes[host].signal("CONT");
        });
        self.log_event(format!("SIGCONT n{}", host + 1));
    }

    /// Separates a node from all others.
    pub fn cut_off(&mut self, host: usize) {
        self.separate_node(host, |site| site.network.isolate(&[host]));
    }

    /// Separates a node from the others. If they report it as dead, they also drop the messages
    /// between its own clients that they own.
    fn separate_node(&mut self, host: usize, fault: impl FnOnce(&mut Self)) {
        let held_dead = self.excuses.iter().any(|it| it.may_lose && it.to.is_none());
        let number = self.begin_excuse(Apart::Own(host), held_dead);
        fault(self);
        self.excuses[number].to = Some(monotonic());
    }

    /// Runs a fault that delays the clients of a host, but may not lose messages.
    pub fn waiting(&mut self, host: usize, fault: impl FnOnce(&mut Self)) {
        let number = self.begin_excuse(Apart::Host(host), false);
        fault(self);
        self.excuses[number].to = Some(monotonic());
    }

    /// Runs a fault that may lose messages, and waits until all subscriptions are ready again.
    pub fn excused(&mut self, apart: Apart, fault: impl FnOnce(&mut Self)) {
        let number = self.begin_excuse(apart, true);
        fault(self);
        self.wait_in_force();
        self.excuses[number].to = Some(monotonic());
        self.log_event("subscriptions are ready again");
    }

    fn begin_excuse(&mut self, apart: Apart, may_lose: bool) -> usize {
        self.excuses.push(Excuse {
            apart,
            began: monotonic(),
            to: None,
            may_lose,
        });
        self.excuses.len() - 1
    }

    /// Runs a fault that ends nodes. Also waits until their clients have connected again.
    pub fn excused_restart(&mut self, apart: Apart, fault: impl FnOnce(&mut Self)) {
        let before = self.connected();
        self.excused(apart.clone(), |site| {
            fault(site);
            site.wait_connected(&apart, &before);
        });
    }

    /// Number of connections of each publisher and each subscriber.
    fn connected(&self) -> (Vec<usize>, Vec<usize>) {
        let count =
            |clients: &[Loader], prefix| clients.iter().map(|it| it.count_lines(prefix)).collect();
        (
            count(&self.publishers, "asked"),
            count(&self.subscribers, "ready"),
        )
    }

    fn wait_connected(&mut self, apart: &Apart, before: &(Vec<usize>, Vec<usize>)) {
        let concerned = |host: usize| match apart {
            Apart::Host(gone) | Apart::Subscribers(gone) | Apart::Own(gone) => host == *gone,
            Apart::Sides(gone) => gone.contains(&host),
            Apart::All => true,
        };
        let publishers = self.plan.publishers.iter().zip(&mut self.publishers);
        for ((plan, client), asked) in publishers.zip(&before.0) {
            if concerned(plan.host) {
                client.wait_lines("asked", asked + 1);
            }
        }
        let subscribers = self.plan.subscribers.iter().zip(&mut self.subscribers);
        for ((plan, client), ready) in subscribers.zip(&before.1) {
            if concerned(plan.host) {
                client.wait_lines("ready", ready + 1);
            }
        }
    }
}

impl Excuse {
    /// Whether it applies to a publisher and a subscriber on these hosts.
    fn concerns(&self, publisher: usize, subscriber: usize) -> bool {
        match &self.apart {
            Apart::Host(host) => publisher == *host || subscriber == *host,
            Apart::Subscribers(host) => subscriber == *host && publisher != *host,
            Apart::Own(host) => publisher == *host && subscriber == *host,
            Apart::Sides(side) => side.contains(&publisher) != side.contains(&subscriber),
            Apart::All => true,
        }
    }

    fn span(&self) -> Span {
        Span {
            began: self.began,
            to: self.to.unwrap_or(u64::MAX),
            may_lose: self.may_lose,
        }
    }
}
