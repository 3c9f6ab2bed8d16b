//! Work queues: clients that push numbered tasks, and workers.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::core::{ClientMessages, Input};
use zmesh_core::queues::Limits;
use zmesh_core::settings::WorkQueueRule;

use super::job_control::{self, Control};
use super::{Node, Program, Socket, message};
use crate::sim::Time;
use crate::sim::clients::spans;
use crate::sim::dice::Dice;
use crate::sim::tags::Tag;

/// The queues. They have different owners.
pub const QUEUES: [&str; 3] = ["orders", "mails", "thumbs"];

/// The time of a worker that is slow with a task that was finished before. Otherwise, its `done`
/// would hide that the nodes have forgotten the first one.
const SLOW_REPEAT: Time = Duration::from_secs(25);

/// The parameters of the work queues in a run.
#[derive(Clone, Debug)]
pub struct TaskPlan {
    /// Maximum number of pushers at each node, or 0 if the run has no work queues.
    pub pushers: usize,
    /// Maximum number of workers at each node.
    pub workers: usize,
    /// Mean time between two bursts of a pusher.
    pub push_every: Time,
    /// Maximum number of tasks in a burst.
    pub burst: usize,
    /// The `time` of the queues. After it, a task is redelivered.
    pub time: Time,
    /// The `attempts` of the queues. After them, a task becomes a dead letter.
    pub attempts: u8,
    /// Mean time that a worker needs for a task.
    pub work: Time,
    /// Share of the tasks that fail.
    pub failures: f64,
    /// Whether queues have so little memory that pushers are throttled.
    pub is_small: bool,
    /// The unacked bytes of copies for each peer, unless that is the default.
    pub window_bytes: Option<usize>,
    /// Whether there are acked and delayed pushes, long jobs and purges.
    pub has_jobs: bool,
    /// Whether workers are slow with tasks that were finished before.
    pub has_slow_repeats: bool,
    /// What else happens to jobs, if there are any.
    pub control: Option<Control>,
}

impl TaskPlan {
    /// Random parameters. Only some runs have work queues.
    pub fn draw(dice: &mut Dice) -> Self {
        let ms = Duration::from_millis;
        Self {
            pushers: dice.between(1, 2) as usize,
            workers: dice.between(1, 3) as usize,
            push_every: dice.time(ms(50), ms(1000)),
            burst: dice.between(1, 8) as usize,
            time: dice.time(ms(500), ms(8000)),
            attempts: dice.pick(&[3, 5, 100]).unwrap_or(5),
            work: dice.time(ms(1), ms(200)),
            failures: dice.pick(&[0.0, 0.0, 0.1]).unwrap_or(0.0),
            is_small: dice.chance(0.2),
            window_bytes: None,
            has_slow_repeats: dice.chance(0.7),
            has_jobs: false,
            control: None,
        }
    }

    /// Parameters without failures.
    pub fn calm() -> Self {
        Self {
            pushers: 2,
            workers: 3,
            push_every: Duration::from_millis(200),
            burst: 6,
            time: Duration::from_secs(5),
            attempts: 100,
            work: Duration::from_millis(5),
            failures: 0.0,
            is_small: false,
            window_bytes: None,
            has_slow_repeats: false,
            has_jobs: false,
            control: None,
        }
    }

    /// No work queues.
    pub fn none() -> Self {
        Self {
            pushers: 0,
            workers: 0,
            ..Self::calm()
        }
    }

    /// Lets tasks wait until the faults are over. There are fewer, to be done in time.
    pub fn make_backlog(&mut self) {
        if !self.is_small {
            (self.workers, self.push_every) = (0, self.push_every * 4);
        }
    }

    /// Limits of the cores.
    pub fn limits(&self) -> Limits {
        let mut limits = Limits::default();
        limits.window_bytes = self.window_bytes.unwrap_or(limits.window_bytes);
        if self.is_small {
            (limits.queue_tasks, limits.pusher_tasks) = (10, 5);
        }
        limits
    }

    /// The settings of each queue.
    pub fn rules(&self) -> Vec<WorkQueueRule> {
        let jobs = self.job_rule();
        let rule = |name| WorkQueueRule {
            time: self.time,
            attempts: self.attempts,
            jobs,
            ..WorkQueueRule::named(name)
        };
        QUEUES.map(rule).into()
    }
}

/// A client that pushes tasks.
pub struct Pusher {
    next_at: Time,
    mean: Time,
    burst: usize,
    /// Whether it is throttled.
    paused: bool,
    quiet: bool,
}

impl Pusher {
    /// A pusher with these parameters.
    pub fn new(plan: &TaskPlan) -> Self {
        Self {
            next_at: Time::ZERO,
            mean: plan.push_every,
            burst: plan.burst,
            paused: false,
            quiet: false,
        }
    }

    /// Pushes a task to each of these queues. Returns `false` if the pusher is throttled.
    fn push(&mut self, queues: &[usize], node: &mut Node<'_, '_>) -> bool {
        if !node.core.may_read(node.client) {
            self.paused = true;
            return false;
        }
        let mut bytes = Vec::new();
        for &queue in queues {
            let tag = (node.outside.watch).pushes(node.at(), QUEUES[queue], false, Time::ZERO);
            let body = Tag::Task(tag).body();
            bytes.extend_from_slice(&message(&[QUEUES[queue].as_bytes(), &body]));
        }
        let chunk = Bytes::from(bytes);
        let messages = ClientMessages {
            identity: b"",
            chunk: &chunk,
            spans: &spans(&chunk),
        };
        let input = Input::ClientSent(node.client, messages);
        node.core.handle(input, node.now);
        true
    }
}

impl Program for Pusher {
    fn socket(&self) -> Socket {
        Socket::Push
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.next_at = node.now + node.outside.dice.wait(self.mean);
    }

    fn deadline(&self) -> Option<Time> {
        (!self.paused && !self.quiet).then_some(self.next_at)
    }

    fn wake(&mut self, now: Time) {
        if std::mem::take(&mut self.paused) {
            self.next_at = self.next_at.max(now);
        }
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        while self.deadline().is_some_and(|at| at <= node.now) {
            let dice = &mut node.outside.dice;
            let count = dice.between(1, self.burst as u64);
            let queues: Vec<usize> = (0..count).map(|_| dice.below(QUEUES.len())).collect();
            if !self.push(&queues, node) {
                return;
            }
            self.next_at = self.next_at.max(node.now) + node.outside.dice.wait(self.mean);
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
    }

    fn send_final_round(&mut self, node: &mut Node<'_, '_>) {
        self.push(&[0, 1, 2, 0, 1, 2], node);
    }
}

/// The tasks that a worker currently has, and how it handles them.
pub(in crate::sim) struct InFlight {
    mean: Time,
    failures: f64,
    /// Since when it can read.
    read_at: Option<Time>,
    /// Its current tasks, by the time when they will be done: id and tag.
    in_flight: BTreeMap<(Time, u64), (Bytes, u32)>,
    /// Number of received tasks.
    got: u64,
    /// Whether it depends on a database that is sometimes away.
    has_outages: bool,
    has_slow_repeats: bool,
}

impl InFlight {
    /// For this mean time for each task, and this share of failed tasks.
    pub(in crate::sim) fn new(mean: Time, failures: f64) -> Self {
        Self {
            mean,
            failures,
            read_at: None,
            in_flight: BTreeMap::new(),
            got: 0,
            has_outages: false,
            has_slow_repeats: false,
        }
    }

    /// When the next task is done, or when the worker reads.
    pub(in crate::sim) fn deadline(&self) -> Option<Time> {
        let through = self.in_flight.keys().next().map(|(at, _)| *at);
        self.read_at.into_iter().chain(through).min()
    }

    /// Notes that the worker can read.
    pub(in crate::sim) fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    /// Whether the worker can read. Resets this state.
    pub(in crate::sim) fn reads(&mut self) -> bool {
        self.read_at.take().is_some()
    }

    /// Starts a task.
    pub(in crate::sim) fn take(&mut self, id: Bytes, tag: u32, node: &mut Node<'_, '_>) {
        self.got += 1;
        let through = match self.has_slow_repeats && node.outside.watch.is_finished(tag) {
            true => node.now + SLOW_REPEAT,
            false => node.now + node.outside.dice.wait(self.mean),
        };
        self.in_flight.insert((through, self.got), (id, tag));
    }

    /// Completes the tasks that are due.
    pub(in crate::sim) fn end_due(&mut self, node: &mut Node<'_, '_>) {
        while let Some(entry) = self.in_flight.first_entry()
            && entry.key().0 <= node.now
        {
            let (id, tag) = entry.remove();
            if self.has_outages && job_control::fail_in_outage(node, &id, tag) {
                continue;
            }
            if node.outside.dice.chance(self.failures) {
                node.send(&[b"$zmesh.failed", &id, b"no"]);
                continue;
            }
            node.outside.watch.finished(tag);
            node.send(&[b"$zmesh.done", &id]);
        }
    }

    /// Completes all current and future tasks immediately.
    pub(in crate::sim) fn wind_down(&mut self, now: Time) {
        (self.mean, self.failures, self.has_outages) = (Time::ZERO, 0.0, false);
        self.has_slow_repeats = false;
        let in_flight = std::mem::take(&mut self.in_flight).into_iter();
        self.in_flight = in_flight
            .map(|((_, number), it)| ((now, number), it))
            .collect();
    }
}

/// A worker for some queues.
pub struct Worker {
    /// Its credit for each queue. If it has none, it chooses some queues when it connects.
    credits: BTreeMap<usize, u32>,
    tasks: InFlight,
}

impl Worker {
    /// A worker with these parameters.
    pub fn new(plan: &TaskPlan) -> Self {
        Self {
            credits: BTreeMap::new(),
            tasks: InFlight {
                has_outages: plan.has(Control::Outages),
                has_slow_repeats: plan.has_slow_repeats,
                ..InFlight::new(plan.work, plan.failures)
            },
        }
    }

    /// A worker for all queues.
    pub fn of_all(plan: &TaskPlan) -> Self {
        Self {
            credits: (0..QUEUES.len()).map(|queue| (queue, 10)).collect(),
            ..Self::new(plan)
        }
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let [id, body] = message else { return None };
        let tag = node.outside.watch.given(node.at(), Some(id), body)?;
        self.tasks.take(id.clone(), tag, node);
        Some(())
    }
}

impl Program for Worker {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        if self.credits.is_empty() {
            let dice = &mut node.outside.dice;
            for _ in 0..dice.between(1, 2) {
                let credit = dice.between(1, 5) as u32;
                self.credits.insert(dice.below(QUEUES.len()), credit);
            }
        }
        node.outside.watch.churn(node.at());
        for (queue, credit) in &self.credits {
            let (queue, credit) = (QUEUES[*queue].as_bytes(), credit.to_string());
            node.send(&[b"$zmesh.work", queue, credit.as_bytes()]);
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.tasks.deadline()
    }

    fn wake(&mut self, now: Time) {
        self.tasks.wake(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.tasks.reads() {
            node.take_all(|message, node| self.take(message, node));
        }
        self.tasks.end_due(node);
    }

    fn wind_down(&mut self, now: Time) {
        self.tasks.wind_down(now);
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}
