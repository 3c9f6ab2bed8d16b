//! The record of all tasks and group messages: which to finish, and which the mesh must still have.

use zmesh_node::report;

use super::{Outcome, STABLE, complaints, now};
use crate::oracle::{Client, Delivery, Effect, Fault, History, Kind, Sent, Task, Time, judge};

/// The queue whose tasks become dead letters.
pub(super) const FAILING: &str = "failing";

/// The numbers of queues and of groups for each role. With so many, each node owns some.
const QUEUES: [(Role, usize); 2] = [(Role::Waiting, 30), (Role::Busy, 10)];
const GROUPS: [(Role, usize); 2] = [(Role::Waiting, 8), (Role::Busy, 4)];

/// Unfinished tasks that the workers leave in each busy queue during the load.
pub(super) const BACKLOG: u64 = 10;

/// What the workers do with the tasks of a queue before the end of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// They finish none.
    Waiting,
    /// They finish them during the load, and the rest before each check.
    Busy,
    /// They report a failure for each.
    Failing,
}

/// What the clients do at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// They send tasks, and finish those of busy queues beyond the backlog.
    Loading,
    /// They finish all tasks of busy queues.
    Resting,
    /// They ack nothing. A returning node may deliver finished tasks, with a mark.
    Holding,
    /// They finish all tasks.
    Ending,
}

/// A queue or a group. The name of a group is also its prefix and its topic.
pub(super) struct Queue {
    pub(super) name: String,
    pub(super) is_group: bool,
    pub(super) role: Role,
    unfinished: u64,
}

/// A worker's answer to a delivery.
pub(super) struct Reply {
    pub(super) id: String,
    pub(super) is_group: bool,
    pub(super) done: bool,
}

/// All tasks, by the number in their body.
pub(super) struct Tasks {
    pub(super) phase: Phase,
    queues: Vec<Queue>,
    history: History,
    /// The queue of each task.
    queue_of: Vec<usize>,
    /// The number and id of each delivery without a reply.
    in_flight: Vec<(usize, String)>,
    deliveries: u64,
    /// When a check has last passed.
    checked: Time,
}

impl Tasks {
    pub(super) fn new() -> Self {
        let mut queues = Vec::new();
        for (kind, is_group, roles) in [("queue", false, QUEUES), ("group", true, GROUPS)] {
            for (role, count) in roles {
                let names = (0..count).map(|it| format!("{role:?}-{kind}-{it:02}").to_lowercase());
                queues.extend(names.map(|name| Queue::new(name, is_group, role)));
            }
        }
        queues.push(Queue::new(FAILING.into(), false, Role::Failing));
        Self::with(queues)
    }

    fn with(queues: Vec<Queue>) -> Self {
        Self {
            phase: Phase::Resting,
            queues,
            history: History {
                transit: STABLE,
                ..History::default()
            },
            queue_of: Vec::new(),
            in_flight: Vec::new(),
            deliveries: 0,
            checked: now(),
        }
    }

    pub(super) fn queues(&self) -> &[Queue] {
        &self.queues
    }

    /// The queue for the next task of the load.
    pub(super) fn next_queue(&self) -> usize {
        self.queue_of.len() % self.queues.len()
    }

    /// Notes a new task, and returns its number.
    pub(super) fn add(&mut self, queue: usize) -> usize {
        self.queues[queue].unfinished += 1;
        self.queue_of.push(queue);
        // Every task must arrive, so its ack is not recorded. The publisher resends until then.
        let sent = Sent {
            name: self.queues[queue].name.clone(),
            at: now(),
            ..Sent::default()
        };
        self.history.tasks.push(Task {
            sent,
            ..Task::default()
        });
        self.queue_of.len() - 1
    }

    pub(super) fn note_client(&mut self, number: usize, client: Client) {
        self.history.tasks[number].sent.client = client;
    }

    pub(super) fn note_resend(&mut self, number: usize) {
        self.history.tasks[number].sent.resent = Some(now());
    }

    pub(super) fn stop_loading(&mut self) {
        if self.phase == Phase::Loading {
            self.phase = Phase::Resting;
        }
    }

    /// Notes that the workers have disconnected without replying to their tasks.
    pub(super) fn replace_workers(&mut self) {
        self.in_flight.clear();
        self.note_fault(Effect::Churn);
    }

    /// A fault can hit all that was sent since the last check.
    pub(super) fn note_fault(&mut self, effect: Effect) {
        self.history.faults.push(Fault {
            effect,
            nodes: Vec::new(),
            from: self.checked,
            until: Time::MAX,
            is_long: true,
        });
    }

    /// The last check has left out the node that returns, so its fault is not yet repaired.
    pub(super) fn hold_acks(&mut self) {
        self.phase = Phase::Holding;
        if let Some(fault) = self.history.faults.last_mut() {
            fault.until = Time::MAX;
        }
    }

    /// Notes that the mesh has none of the finished tasks. From now on, none may return.
    pub(super) fn confirm_repair(&mut self) {
        self.checked = now();
        for fault in &mut self.history.faults {
            fault.until = fault.until.min(self.checked);
        }
    }

    pub(super) fn handle_delivery(&mut self, id: &str, body: &str) {
        let number: usize = body.trim_end().parse().expect("a body is a number");
        self.in_flight.push((number, id.into()));
        self.deliveries += 1;
        self.history.tasks[number].deliveries.push(Delivery {
            at: now(),
            number: self.deliveries,
            worker: 0,
            is_marked: Some(id.contains('.')),
            ..Delivery::default()
        });
    }

    /// The replies that the workers send now.
    pub(super) fn replies(&mut self) -> Vec<Reply> {
        let mut replies = Vec::new();
        for (number, id) in std::mem::take(&mut self.in_flight) {
            let is_group = self.queues[self.queue_of[number]].is_group;
            match self.work_on(number) {
                Some(done) => replies.push(Reply { id, is_group, done }),
                None => self.in_flight.push((number, id)),
            }
        }
        replies
    }

    /// Whether a task is done or has failed, or `None` if the worker keeps it.
    fn work_on(&mut self, number: usize) -> Option<bool> {
        let task = &mut self.history.tasks[number];
        let queue = &mut self.queues[self.queue_of[number]];
        match (self.phase, queue.role) {
            (Phase::Holding, _) => return None,
            _ if task.finished.is_some() => return Some(true),
            (Phase::Ending, _) | (Phase::Resting, Role::Busy) => {}
            (Phase::Loading, Role::Busy) if queue.unfinished > BACKLOG => {}
            (_, Role::Failing) => return Some(false),
            _ => return None,
        }
        task.finished = Some(now());
        queue.unfinished -= 1;
        Some(true)
    }

    /// Why the mesh is not yet idle and repaired.
    pub(super) fn differences(&self, report: &report::Queues) -> Vec<String> {
        let mut wrong = self
            .queues
            .iter()
            .filter_map(|it| it.difference(self.phase, report));
        let first = wrong.next();
        let uncopied = report.queues.iter().find(|it| !it.copied);
        let found = [
            first.map(|it| format!("{} queues are wrong, such as {it}", 1 + wrong.count())),
            uncopied.map(|it| format!("{} has no complete replica", it.name)),
            (report.silent.first()).map(|it| format!("{it} does not list its queues")),
        ];
        found.into_iter().flatten().collect()
    }

    /// The totals, and the oracle's verdict. Only the order of tasks may need an exception.
    pub(super) fn outcome(&self) -> Outcome {
        let verdict = judge(&self.history);
        let allowed = verdict.allowed.iter().filter(|it| *it.0 != Kind::TaskOrder);
        let allowed = allowed.map(|(kind, count)| format!("{count} times {kind:?} during faults"));
        let queues = self.queue_of.iter();
        let group_messages = queues.filter(|it| self.queues[**it].is_group).count();
        let tasks = self.history.tasks.iter();
        Outcome {
            tasks: self.queue_of.len() - group_messages,
            group_messages,
            redelivered: tasks.map(|it| it.deliveries.len().saturating_sub(1)).sum(),
            writes: 0,
            complaints: complaints(&verdict).into_iter().chain(allowed).collect(),
        }
    }
}

impl Queue {
    fn new(name: String, is_group: bool, role: Role) -> Self {
        Self {
            name,
            is_group,
            role,
            unfinished: 0,
        }
    }

    /// An idle queue lists exactly the tasks that its workers leave.
    fn difference(&self, phase: Phase, report: &report::Queues) -> Option<String> {
        let (name, unfinished) = (self.listed_name(), self.unfinished);
        let parts = report.queues.iter().filter(|it| it.name == name);
        let live: u64 = (parts.clone().map(|it| it.ready + it.given + it.untaken)).sum();
        let dead: u64 = parts.map(|it| it.dead).sum();
        let is_right = match (phase, self.role) {
            (Phase::Ending, _) | (_, Role::Busy) => live + dead + unfinished == 0,
            (_, Role::Waiting) => (live, dead) == (unfinished, 0),
            (_, Role::Failing) => (live, dead) == (0, unfinished),
        };
        let text =
            || format!("{name} with {live} tasks and {dead} dead, of {unfinished} unfinished");
        (!is_right).then(text)
    }

    /// Its name in the HTTP API.
    fn listed_name(&self) -> String {
        if self.is_group {
            format!("$group.{0} {0}", self.name)
        } else {
            self.name.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record with one queue or group `a`, and the tasks 0 and 1.
    fn two_tasks(is_group: bool, role: Role) -> Tasks {
        let mut tasks = Tasks::with(vec![Queue::new("a".into(), is_group, role)]);
        assert_eq!([tasks.add(0), tasks.add(0)], [0, 1]);
        tasks
    }

    fn two_finished_tasks() -> Tasks {
        let mut tasks = two_tasks(false, Role::Busy);
        tasks.handle_delivery("x", "0");
        tasks.handle_delivery("y", "1");
        assert_eq!(tasks.replies().len(), 2);
        tasks
    }

    fn listed(name: &str, ready: u64, dead: u64) -> report::Queues {
        let queue = report::Queue {
            name: name.into(),
            copied: true,
            ready,
            dead,
            ..report::Queue::default()
        };
        report::Queues {
            queues: vec![queue],
            silent: Vec::new(),
        }
    }

    #[test]
    fn a_queue_must_list_exactly_the_tasks_that_its_workers_leave() {
        for (is_group, role, name, dead) in [
            (false, Role::Waiting, "a", 0),
            (true, Role::Waiting, "$group.a a", 0),
            (false, Role::Failing, "a", 1),
        ] {
            let tasks = two_tasks(is_group, role);
            let found =
                |count: u64| tasks.differences(&listed(name, count * (1 - dead), count * dead));
            assert_eq!([1, 2, 3].map(|it| found(it).len()), [1, 0, 1]);
        }
        let report = listed("a", 2, 0);
        assert_eq!(two_tasks(false, Role::Busy).differences(&report).len(), 1);
        assert_eq!(two_finished_tasks().differences(&report).len(), 1);
    }

    #[test]
    fn an_incomplete_replica_and_a_silent_node_are_found() {
        let mut report = listed("a", 0, 0);
        report.queues[0].copied = false;
        report.silent.push("n2".into());
        assert_eq!(
            two_finished_tasks().differences(&report),
            ["a has no complete replica", "n2 does not list its queues"]
        );
    }

    #[track_caller]
    fn assert_finds(tasks: &Tasks, beginning: &str) {
        let found = tasks.outcome().complaints;
        assert!(
            matches!(&found[..], [it] if it.starts_with(beginning)),
            "{found:?}"
        );
    }

    #[test]
    fn only_the_tasks_of_one_connection_have_an_order() {
        let mut tasks = two_tasks(true, Role::Busy);
        tasks.handle_delivery("y", "1");
        tasks.handle_delivery("x", "0");
        tasks.replies();
        assert_finds(&tasks, "1 times TaskOrder");
        tasks.note_client(1, 1);
        assert_eq!(tasks.outcome().complaints, [""; 0]);
    }

    #[test]
    fn a_fault_excuses_no_loss_and_no_missing_mark() {
        let mut tasks = two_tasks(false, Role::Busy);
        tasks.note_fault(Effect::Cut);
        tasks.handle_delivery("x.1", "0");
        tasks.replies();
        assert_finds(&tasks, "1 times TaskLost");
        tasks.handle_delivery("y.1", "1");
        tasks.handle_delivery("y", "1");
        tasks.replies();
        assert_finds(&tasks, "1 times Unmarked");
    }

    #[test]
    fn a_finished_task_that_returns_after_the_merge_is_found() {
        let mut tasks = two_finished_tasks();
        tasks.history.transit = Time::ZERO;
        tasks.note_fault(Effect::Cut);
        tasks.confirm_repair();
        tasks.hold_acks();
        tasks.handle_delivery("x.1", "0");
        assert!(tasks.replies().is_empty(), "an ack would hide the task");
        tasks.confirm_repair();
        tasks.handle_delivery("y.1", "1");
        assert_finds(&tasks, "1 times TaskReturned");
    }
}
