//! A backlog of tasks and values that takes long to move, because disks and links are slow.

mod clients;

use zmesh_core::settings::TopicRule;
use zmesh_core::wire::{self, Carried};

use self::clients::{Reader, Sender, Worker};
use super::Time;
use super::patterns::values::KEPT;
use super::swarm::CONVERGENCE;
use super::world::World;
use crate::oracle::Kind;

/// The queue of the backlog.
pub const QUEUE: &str = "backlog";

/// The prefix of its values. The other clients of a run do not read them.
const PREFIX: &str = "z.";

/// The bytes per second of each disk.
pub const RATE: u64 = 1 << 20;

/// The last frame of each task and value. Few large ones are cheaper to simulate than many.
static BALLAST: [u8; 32 << 10] = [0x5a; 32 << 10];

/// A move is over when links and disks have had no piece of it for this time.
pub(super) const REST: Time = Time::from_secs(5);

/// What an ordinary task takes of a window, on average at most.
const TASK_WEIGHT: usize = 512;

/// The backlog of a run. Most runs have an empty one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    tasks: usize,
    values: usize,
}

impl Backlog {
    /// Tasks and values that a disk writes in these numbers of seconds.
    pub fn of_seconds(tasks: usize, values: usize) -> Self {
        let [tasks, values] = [tasks, values].map(|it| it * RATE as usize / BALLAST.len());
        Self { tasks, values }
    }

    /// Its size.
    pub fn bytes(self) -> usize {
        (self.tasks + self.values) * BALLAST.len()
    }

    /// Whether the run has none.
    pub fn is_empty(self) -> bool {
        self.bytes() == 0
    }

    /// The time in which a mesh must recover. Each of several nodes may pass the backlog on.
    pub fn convergence(self) -> Time {
        CONVERGENCE + Time::from_secs(5 * self.bytes() as u64 / RATE)
    }

    pub(super) fn add_rule(self, rules: &mut Vec<TopicRule>) {
        let kept = rules.iter().find(|it| it.prefix == KEPT);
        if let Some(mut rule) = kept.filter(|_| self.values > 0).cloned() {
            (rule.prefix, rule.keep) = (PREFIX.into(), 1);
            rules.push(rule);
        }
    }
}

impl World {
    /// Sends the backlog. Its sender then goes on with small tasks and values.
    pub fn fill_backlog(&mut self) {
        let backlog = self.plan.backlog;
        if backlog.is_empty() {
            return;
        }
        self.reconnecting.push(Box::new(Sender::new(backlog)));
        let is_acked = |world: &mut Self| {
            let history = &world.watch.history;
            let tasks = history.tasks.iter().take(backlog.tasks).map(|it| &it.sent);
            let values = history.writes.iter().take(backlog.values);
            let all = tasks.chain(values.map(|it| &it.sent));
            all.filter(|it| it.acked.is_some()).count() == backlog.tasks + backlog.values
        };
        if !self.run_until(backlog.convergence(), is_acked) {
            (self.watch).report(Kind::Unanswered, "the backlog was not acked".into());
        }
        self.await_move();
        self.reconnecting.push(Box::new(Worker::new()));
    }

    /// The bytes that all hosts have sent.
    pub fn sent_bytes(&self) -> u64 {
        self.net.traffic.bytes
    }

    /// Waits while copies move. No node is asked, so a move that is stuck excuses no loss.
    pub fn await_move(&mut self) {
        let end = self.now + self.time_to_move();
        loop {
            let before = self.watch.counts.pieces;
            self.run(REST);
            let mut disks = self.processes.values().flat_map(|it| &it.data);
            let is_writing = disks.any(|it| it.disk.iter().any(|it| it.batch_bytes() > RATE));
            if self.watch.counts.pieces == before && !is_writing {
                return;
            } else if self.now > end {
                return (self.watch).report(Kind::NotConverged, "the backlog keeps moving".into());
            }
        }
    }

    /// How long the data of this run may need to reach its owners and replicas. Each window of
    /// tasks waits for two round trips and a sync, which adds up to minutes if it is tiny.
    pub(super) fn time_to_move(&self) -> Time {
        let tasks = self.watch.history.tasks.iter();
        let bytes = tasks.filter(|it| it.finished.is_none()).count() * TASK_WEIGHT;
        let windows = self.plan.tasks.window_bytes.map_or(0, |it| bytes / it);
        let each = 4 * self.plan.longest_trip() + self.plan.disks.sync;
        self.plan.backlog.convergence() + each * windows as u32
    }

    /// Lets a client get the values of the backlog.
    pub(super) fn read_backlog(&mut self) {
        let backlog = self.plan.backlog;
        if backlog.values == 0 {
            return;
        }
        self.await_losses();
        self.reconnecting.push(Box::<Reader>::default());
        if !self.run_until(backlog.convergence(), |world| {
            (world.watch.history.gets.iter()).any(|it| it.prefix == PREFIX)
        }) {
            (self.watch).report(Kind::Unanswered, "the get of the backlog has failed".into());
        }
    }
}

/// Whether a batch of this size has more than the ordinary traffic of a run.
pub(super) fn is_bulk(bytes: u64) -> bool {
    bytes >= RATE / 4
}

/// Whether a message carries tasks or values of a backlog to another copy.
pub(super) fn is_piece(message: &Carried) -> bool {
    use wire::queues::{Change, Message};
    match message {
        Carried::Queue(
            Message::Handoff { piece, .. }
            | Message::Replicate {
                change: Change::Backlog(piece),
                ..
            },
        ) => {
            // The new messages of an absent group member keep moving to one with a wider prefix.
            let mut ages = piece.ages.iter().map(|it| Time::from_millis(it.1));
            piece.ages.is_empty() || ages.any(|age| age >= REST)
        }
        Carried::Values(_) => {
            let mut bytes = 0;
            wire::encode_carried(message, |part| bytes += part.len());
            bytes >= BALLAST.len()
        }
        _ => false,
    }
}
