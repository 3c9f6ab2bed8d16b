//! A light load of tasks, groups and last values, and checks that a mesh keeps them.
//!
//! The clients are libzmq sockets on the observer's host, so no network fault separates them from
//! their node. That node must stay alive: then every task that they push has to arrive. The
//! oracle is told of no death, so it lets nothing be lost.

mod clients;
mod publisher;
mod tasks;
mod values;

use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use clients::Clients;
use serde::{Deserialize, Serialize};
use tasks::{FAILING, Role, Tasks};
use zmesh_node::report;

use super::network::Network;
use super::options::zmesh;
use super::process::Node;
use super::wait;
use super::wait::TIMEOUT;
use crate::oracle::{Effect, Time, Verdict};

/// How often the clients read their sockets.
const TURN: Duration = Duration::from_millis(10);

/// Steps of the load before and after each fault: those of about a second.
const SOME_STEPS: u64 = 25;

/// A check passes when the state has been right for this long, because a stale copy can arrive
/// after the nodes have the same view.
const STABLE: Duration = Duration::from_secs(1);

/// The time between two attempts of a check.
const RETRY: Duration = Duration::from_millis(250);

/// The time-out of a check that finds only what earlier ones have reported.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Running clients, with a record of what the mesh must have.
pub struct State {
    clients: Arc<Mutex<Clients>>,
    context: zmq::Context,
    complaints: Vec<String>,
}

/// The result of a load.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// Tasks that were pushed.
    pub tasks: usize,
    /// Messages that were published to groups.
    pub group_messages: usize,
    /// Deliveries of tasks and group messages that a worker had received before.
    pub redelivered: usize,
    /// Acked changes and deletions of last values.
    pub writes: u64,
    /// All violations.
    pub complaints: Vec<String>,
}

impl State {
    /// The flags that every node needs for this load.
    pub fn flags() -> Vec<String> {
        let rules = values::RULES.iter();
        let topics = rules.map(|(prefix, keep)| format!("--topic={prefix}=keep={keep}"));
        let attempts = format!("--work-queue={FAILING}:attempts=2");
        topics.chain([attempts]).collect()
    }

    /// Further flags for a load of several minutes. The members of waiting groups report on no
    /// message, so with the usual attempts those would rightly become dead letters.
    pub fn flags_of_long_runs() -> Vec<String> {
        let tasks = Tasks::new();
        let all = tasks.queues().iter();
        let waiting = all.filter(|it| it.is_group && it.role == Role::Waiting);
        Vec::from_iter(waiting.map(|it| format!("--work-queue=group={}:attempts=100", it.name)))
    }

    /// Connects the clients to a node, fills all queues and groups, and writes all values. The
    /// load begins with [`State::flow`].
    pub fn start(network: &Network, node: &Node) -> Self {
        // The threads of a context belong to the namespace in which its first socket is created.
        let context = zmq::Context::new();
        let (namespace, endpoint) = (network.watcher().namespace, node.endpoint());
        let clients = namespace.inside(|| Clients::connect(&context, &endpoint));
        let clients = Arc::new(Mutex::new(clients));
        let weak = Arc::downgrade(&clients);
        thread::spawn(move || {
            while let Some(clients) = weak.upgrade() {
                lock(&clients).turn(Instant::now());
                thread::sleep(TURN);
            }
        });
        let state = Self {
            clients,
            context,
            complaints: Vec::new(),
        };
        state.wait_subscribed();
        state.clients().fill();
        state
    }

    /// Connects the clients to another node instead. Call this after [`State::check`], when
    /// nothing is in flight.
    pub fn move_to(&self, node: &Node) {
        self.clients().move_to(&self.context, &node.endpoint());
        self.wait_subscribed();
    }

    /// Publishes at these nodes in turn, and resends at the next one if an ack is late.
    pub fn publish_at(&self, nodes: &[&Node]) {
        let endpoints: Vec<String> = nodes.iter().map(|node| node.endpoint()).collect();
        self.clients().publisher.connect(&self.context, &endpoints);
    }

    /// Starts or continues the load, and waits until it has run for a while. It runs until the
    /// next check.
    pub fn flow(&self) {
        self.clients().start_loading();
        let target = self.clients().steps + SOME_STEPS;
        wait::until_true("the load to run", || self.clients().steps >= target);
    }

    /// Notes a fault since the last check. It counts as repaired when the next check passes.
    pub fn note_fault(&self, effect: Effect) {
        self.clients().tasks.note_fault(effect);
    }

    /// Lets the workers ack nothing until the load continues, so that only a merge can remove
    /// finished tasks from a returning node. Call this after [`State::check`].
    pub fn hold_acks(&self) {
        self.clients().tasks.hold_acks();
    }

    /// Stops the load, and waits until these nodes have exactly the unfinished tasks and the acked
    /// values, with complete replicas. Otherwise notes the violations, with the text `when`.
    /// Returns what it waited for last, to explain a long check.
    pub fn check(&mut self, when: &str, nodes: &[&Node]) -> String {
        self.clients().tasks.stop_loading();
        let began = Instant::now();
        let (mut right_since, mut last) = (None, String::from("nothing"));
        loop {
            let found = self.differences(nodes);
            if !found.is_empty() {
                (right_since, last) = (None, found.join("; "));
                if began.elapsed() >= self.timeout_for(&found) {
                    let found = found.iter().map(|it| format!("{when}: {it}"));
                    self.complaints.extend(found);
                    return last;
                }
            } else if right_since.get_or_insert_with(Instant::now).elapsed() >= STABLE {
                self.clients().tasks.confirm_repair();
                return last;
            }
            thread::sleep(RETRY);
        }
    }

    /// Lets the workers finish all tasks, including the dead letters, and checks a last time.
    pub fn finish(mut self, nodes: &[&Node]) -> Outcome {
        self.clients().work_on_all();
        let mut retry = zmesh();
        retry.args(["queue", "retry", FAILING, "--node", &nodes[0].client]);
        retry.args(nodes[0].options.key_flag());
        let output = nodes[0].options.inside(|| retry.output());
        let output = output.expect("the program can be started");
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            let complaint = format!("`zmesh queue retry` failed: {}", error.trim());
            self.complaints.push(complaint);
        }
        self.check("in the end", nodes);
        let mut outcome = self.clients().outcome();
        outcome.complaints.splice(..0, self.complaints);
        outcome
    }

    fn timeout_for(&self, found: &[String]) -> Duration {
        let is_known = |new: &String| {
            // The example has the time of its check.
            let summary = format!(": {}", new.split(", such as").next().unwrap_or(new));
            self.complaints.iter().any(|it| it.contains(&summary))
        };
        match found.iter().all(is_known) {
            true => SHORT_TIMEOUT,
            false => TIMEOUT,
        }
    }

    fn differences(&self, nodes: &[&Node]) -> Vec<String> {
        let queues = nodes[0].ask::<report::Queues>("/api/v1/queues");
        let get = |node: &&Node| clients::get(&self.context, &node.endpoint());
        let gets: Vec<_> = nodes.iter().map(get).collect();
        let mut clients = self.clients();
        let mut found = Vec::from_iter(clients.publisher.unacked());
        match queues {
            Some(queues) => found.extend(clients.tasks.differences(&queues)),
            None => found.push("the node does not list its queues".into()),
        }
        for (node, get) in nodes.iter().zip(gets) {
            let wrong = get.map_or_else(|error| vec![error], |it| clients.values.differences(&it));
            let name = &node.options.name;
            found.extend(
                wrong
                    .iter()
                    .map(|it| format!("`$zmesh.get` at {name}: {it}")),
            );
        }
        found
    }

    fn wait_subscribed(&self) {
        wait::until_true("all groups to have their member", || {
            self.clients().is_subscribed()
        });
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        lock(&self.clients)
    }
}

/// The Unix time, as in the logs of the nodes. It never jumps.
fn now() -> Time {
    static START: LazyLock<(Time, Instant)> = LazyLock::new(|| {
        let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        (time, Instant::now())
    });
    START.0 + START.1.elapsed()
}

/// One line for each kind of violation.
fn complaints(verdict: &Verdict) -> Vec<String> {
    let lines = verdict.violated.iter().filter_map(|(kind, count)| {
        let (_, first) = verdict.violations.iter().find(|it| it.0 == *kind)?;
        Some(format!("{count} times {kind:?}, such as {first}"))
    });
    lines.collect()
}

fn lock(clients: &Mutex<Clients>) -> MutexGuard<'_, Clients> {
    clients.lock().expect("the clients have not panicked")
}
