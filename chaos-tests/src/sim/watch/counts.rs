//! The statistics of a run, and the bugs that tests plant in the harness.

use std::collections::BTreeMap;

use crate::oracle::{History, Outcome};
use crate::sim::plan::Fault;
use crate::sim::trial::Operation;

/// A bug in the harness, for the checks of trials and of edges. The oracle has to find bugs in the
/// nodes: see `chaos-tests/planted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// A draining node never finishes.
    StuckDrain,
    /// A client gets a message twice.
    Duplicate,
    /// A client misses a message.
    Loss,
    /// A subscriber gets two messages in the wrong order.
    Swap,
    /// A message is changed.
    Damage,
    /// The ack of a task is lost.
    LostTask,
    /// A worker gets two tasks in the wrong order.
    TaskSwap,
    /// A worker answers another request than the one that it has.
    MixedAnswer,
    /// A worker answers in the name of another worker.
    ForgedAnswer,
    /// Subscribers of topics with kept messages get some twice.
    OldValue,
    /// Deletions are acked, but have no effect.
    LostDeletion,
    /// No node notices the fault of a trial.
    UnnoticedFault,
    /// The fault of a trial counts as detected while the nodes still wait for the bad one.
    IgnoredFault,
}

/// Evidence that a shortage has had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strain {
    /// A batch did not fit on its disk.
    DiskFull,
    /// A node began to evict values.
    Eviction,
    /// A node dropped an unacked value because of `kept-size`.
    ValueRefused,
}

/// Statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages published.
    pub published: u64,
    /// Messages delivered to subscribers.
    pub delivered: u64,
    /// Running processes that a node declared dead.
    pub false_deaths: u64,
    /// Faults injected, by kind.
    pub faults: BTreeMap<Fault, u64>,
    /// Runs that have stayed within the manual's promise.
    pub promised_runs: u64,
    /// The deaths in those runs that have destroyed the data of a node or a zone.
    pub survived_losses: u64,
    /// Effects of shortages, by kind.
    pub strains: BTreeMap<Strain, u64>,
    /// Number of times that a host got other security settings.
    pub key_changes: u64,
    /// Pushed tasks, and messages of groups.
    pub tasks: u64,
    /// Tasks that became dead letters.
    pub dead_tasks: u64,
    /// Values and deletions.
    pub writes: u64,
    /// Gets that ended without an error.
    pub gets: u64,
    /// Requests.
    pub requests: u64,
    /// Requests that failed.
    pub failed_requests: u64,
    /// Operations that had to succeed in their usual time beside a fault, by kind.
    pub judged: BTreeMap<Operation, u64>,
    /// How often applications have sent or received each word of the protocol, without `$zmesh.`.
    pub words: BTreeMap<String, u64>,
    /// Pieces of copies on links, and batches for disks with a part of a backlog.
    pub pieces: u64,
    /// Events of the simulation.
    pub events: u64,
}

impl Counts {
    /// Counts an effect.
    pub fn note(&mut self, strain: Strain) {
        *self.strains.entry(strain).or_default() += 1;
    }

    /// Counts the word of the protocol in a message of an application, if it has one.
    pub fn note_words(&mut self, frames: &[impl AsRef<[u8]>]) {
        let mut first = frames.iter().take(2).map(AsRef::as_ref);
        if let Some(word) = first.find_map(|it| it.strip_prefix(b"$zmesh.")) {
            let word = word.split(|it| *it == b'.').next().unwrap_or(word);
            let word = String::from_utf8_lossy(word).into_owned();
            *self.words.entry(word).or_default() += 1;
        }
    }

    pub(super) fn add_history(&mut self, history: &History) {
        let outcomes = history.requests.iter().flat_map(|it| &it.outcomes);
        let errors = outcomes.filter(|it| matches!(it, Outcome::Error(_)));
        let received = history.subscribers.iter().map(|it| it.received.len());
        self.published += history.messages.len() as u64;
        self.delivered += received.sum::<usize>() as u64;
        self.tasks += history.tasks.len() as u64;
        self.dead_tasks += history.tasks.iter().filter(|it| it.is_dead).count() as u64;
        self.writes += history.writes.len() as u64;
        self.gets += history.gets.len() as u64;
        self.requests += history.requests.len() as u64;
        self.failed_requests += errors.count() as u64;
        if history.is_within_promise() {
            self.promised_runs += 1;
            self.survived_losses += history.deaths.iter().filter(|it| it.loses_data).count() as u64;
        }
    }

    /// Adds the statistics of another run.
    pub fn add(&mut self, other: &Self) {
        self.published += other.published;
        self.delivered += other.delivered;
        self.false_deaths += other.false_deaths;
        for (fault, count) in &other.faults {
            *self.faults.entry(*fault).or_default() += count;
        }
        self.promised_runs += other.promised_runs;
        self.survived_losses += other.survived_losses;
        for (strain, count) in &other.strains {
            *self.strains.entry(*strain).or_default() += count;
        }
        for (operation, count) in &other.judged {
            *self.judged.entry(*operation).or_default() += count;
        }
        for (word, count) in &other.words {
            *self.words.entry(word.clone()).or_default() += count;
        }
        self.key_changes += other.key_changes;
        self.tasks += other.tasks;
        self.dead_tasks += other.dead_tasks;
        self.writes += other.writes;
        self.gets += other.gets;
        self.requests += other.requests;
        self.failed_requests += other.failed_requests;
        self.pieces += other.pieces;
        self.events += other.events;
    }
}
