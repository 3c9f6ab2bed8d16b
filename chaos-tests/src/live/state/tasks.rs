//! The record of all tasks and group messages: which to finish, and which the mesh must still have.

use zmesh_node::report;

use super::Outcome;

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

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Sent,
    Delivered,
    /// A worker has sent its ack. A fault can still lose the ack, and cause a redelivery.
    Finished,
    /// A check has seen that the mesh no longer has it.
    Gone,
}

struct Task {
    queue: usize,
    stage: Stage,
}

/// All tasks, by the number in their body.
pub(super) struct Tasks {
    pub(super) phase: Phase,
    queues: Vec<Queue>,
    tasks: Vec<Task>,
    /// The number and id of each delivery without a reply.
    in_flight: Vec<(usize, String)>,
    redelivered: usize,
    /// Deliveries that are violations, each as its queue and id.
    unmarked: Vec<String>,
    returned: Vec<String>,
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
            tasks: Vec::new(),
            in_flight: Vec::new(),
            redelivered: 0,
            unmarked: Vec::new(),
            returned: Vec::new(),
        }
    }

    pub(super) fn queues(&self) -> &[Queue] {
        &self.queues
    }

    /// The queue for the next task of the load.
    pub(super) fn next_queue(&self) -> usize {
        self.tasks.len() % self.queues.len()
    }

    /// Notes a new task, and returns its number.
    pub(super) fn add(&mut self, queue: usize) -> usize {
        self.queues[queue].unfinished += 1;
        let stage = Stage::Sent;
        self.tasks.push(Task { queue, stage });
        self.tasks.len() - 1
    }

    pub(super) fn stop_loading(&mut self) {
        if self.phase == Phase::Loading {
            self.phase = Phase::Resting;
        }
    }

    /// Notes that the workers have disconnected without replying to their tasks.
    pub(super) fn replace_workers(&mut self) {
        self.in_flight.clear();
    }

    /// Notes that the mesh has none of the finished tasks. From now on, none may return.
    pub(super) fn confirm_finished(&mut self) {
        let tasks = self.tasks.iter_mut();
        for task in tasks.filter(|it| it.stage == Stage::Finished) {
            task.stage = Stage::Gone;
        }
    }

    pub(super) fn handle_delivery(&mut self, id: &str, body: &str) {
        let number: usize = body.trim_end().parse().expect("a body is a number");
        let task = &mut self.tasks[number];
        self.in_flight.push((number, id.into()));
        if task.stage == Stage::Sent {
            task.stage = Stage::Delivered;
            return;
        }
        self.redelivered += 1;
        let delivery = format!("{id} of {}", self.queues[task.queue].name);
        if !id.contains('.') {
            self.unmarked.push(delivery.clone());
        }
        if task.stage == Stage::Gone && self.phase != Phase::Holding {
            self.returned.push(delivery);
        }
    }

    /// The replies that the workers send now.
    pub(super) fn replies(&mut self) -> Vec<Reply> {
        let mut replies = Vec::new();
        for (number, id) in std::mem::take(&mut self.in_flight) {
            let is_group = self.queues[self.tasks[number].queue].is_group;
            match self.work_on(number) {
                Some(done) => replies.push(Reply { id, is_group, done }),
                None => self.in_flight.push((number, id)),
            }
        }
        replies
    }

    /// Whether a task is done or has failed, or `None` if the worker keeps it.
    fn work_on(&mut self, number: usize) -> Option<bool> {
        let task = &mut self.tasks[number];
        let queue = &mut self.queues[task.queue];
        match (self.phase, queue.role) {
            (Phase::Holding, _) => return None,
            _ if task.stage != Stage::Delivered => return Some(true),
            (Phase::Ending, _) | (Phase::Resting, Role::Busy) => {}
            (Phase::Loading, Role::Busy) if queue.unfinished > BACKLOG => {}
            (_, Role::Failing) => return Some(false),
            _ => return None,
        }
        task.stage = Stage::Finished;
        queue.unfinished -= 1;
        Some(true)
    }

    /// How the queues of a mesh without load differ from this record.
    pub(super) fn differences(&self, report: &report::Queues) -> Vec<String> {
        let (mut lost, mut stuck, mut extra) = (Tally::new(), Tally::new(), Tally::new());
        for queue in &self.queues {
            let listed = queue.listed_name();
            let parts = report.queues.iter().filter(|it| it.name == listed);
            let live: u64 = parts
                .clone()
                .map(|it| it.ready + it.given + it.untaken)
                .sum();
            let dead: u64 = parts.map(|it| it.dead).sum();
            let misplaced = match (self.phase, queue.role) {
                (Phase::Ending, _) | (_, Role::Busy) => live + dead,
                (_, Role::Waiting) => dead,
                (_, Role::Failing) => live,
            };
            lost.push((queue.unfinished.saturating_sub(live + dead), queue));
            extra.push(((live + dead).saturating_sub(queue.unfinished), queue));
            stuck.push((misplaced.min(queue.unfinished), queue));
        }
        let uncopied = report.queues.iter().find(|it| !it.copied);
        let found = [
            summary(&lost, "tasks are lost"),
            summary(&extra, "finished or duplicate tasks stay"),
            summary(&stuck, "tasks do not reach their worker"),
            uncopied.map(|it| format!("{} has no complete replica", it.name)),
            (report.silent.first()).map(|it| format!("{it} does not list its queues")),
        ];
        found.into_iter().flatten().collect()
    }

    /// The totals, and the violations in deliveries.
    pub(super) fn outcome(&self) -> Outcome {
        let tasks = self.tasks.iter();
        let group_messages = tasks.filter(|it| self.queues[it.queue].is_group).count();
        let complaints = [
            (&self.unmarked, "repeated deliveries have no mark"),
            (&self.returned, "finished tasks have returned"),
        ];
        let complaints = complaints.into_iter().filter_map(|(all, what)| {
            Some(format!("{} {what}, such as {}", all.len(), all.first()?))
        });
        Outcome {
            tasks: self.tasks.len() - group_messages,
            group_messages,
            redelivered: self.redelivered,
            writes: 0,
            complaints: complaints.collect(),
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

    /// Its name in the HTTP API.
    fn listed_name(&self) -> String {
        if self.is_group {
            format!("$group.{0} {0}", self.name)
        } else {
            self.name.clone()
        }
    }
}

/// A number of tasks for each queue.
type Tally<'a> = Vec<(u64, &'a Queue)>;

fn summary(tally: &Tally, what: &str) -> Option<String> {
    let (count, queue) = tally.iter().find(|(count, _)| *count > 0)?;
    let total: u64 = tally.iter().map(|(count, _)| count).sum();
    Some(format!("{total} {what}, {count} of them in {}", queue.name))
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
    fn a_lost_task_group_message_or_dead_letter_is_found() {
        for (is_group, role, name, dead) in [
            (false, Role::Waiting, "a", 0),
            (true, Role::Waiting, "$group.a a", 0),
            (false, Role::Failing, "a", 1),
        ] {
            let tasks = two_tasks(is_group, role);
            let found =
                |count: u64| tasks.differences(&listed(name, count * (1 - dead), count * dead));
            assert_eq!(found(2), [""; 0]);
            assert_eq!(found(1), ["1 tasks are lost, 1 of them in a"]);
        }
    }

    #[test]
    fn a_task_that_was_replaced_by_a_duplicate_is_found_in_the_end() {
        let mut tasks = two_tasks(false, Role::Waiting);
        tasks.phase = Phase::Ending;
        tasks.handle_delivery("x", "0");
        tasks.handle_delivery("x.1", "0");
        assert_eq!(tasks.replies().len(), 2);
        let found = tasks.differences(&listed("a", 0, 0));
        assert_eq!(found, ["1 tasks are lost, 1 of them in a"]);
    }

    #[test]
    fn a_task_that_is_not_delivered_is_found() {
        let found = two_tasks(false, Role::Busy).differences(&listed("a", 2, 0));
        assert_eq!(found, ["2 tasks do not reach their worker, 2 of them in a"]);
    }

    #[test]
    fn a_finished_task_that_stays_is_found() {
        let tasks = two_finished_tasks();
        assert_eq!(tasks.differences(&listed("a", 0, 0)), [""; 0]);
        let found = tasks.differences(&listed("a", 1, 0));
        assert_eq!(
            found,
            ["1 finished or duplicate tasks stay, 1 of them in a"]
        );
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

    #[test]
    fn a_repeated_delivery_without_a_mark_is_found() {
        let mut tasks = two_finished_tasks();
        tasks.handle_delivery("x.1", "0");
        tasks.handle_delivery("y", "1");
        let expected = ["1 repeated deliveries have no mark, such as y of a"];
        assert_eq!(tasks.outcome().complaints, expected);
    }

    #[test]
    fn a_finished_task_that_returns_after_the_merge_is_found() {
        let mut tasks = two_finished_tasks();
        tasks.confirm_finished();
        tasks.phase = Phase::Holding;
        tasks.handle_delivery("x.1", "0");
        assert!(tasks.replies().is_empty(), "an ack would hide the task");
        tasks.phase = Phase::Loading;
        tasks.handle_delivery("y.1", "1");
        let expected = ["1 finished tasks have returned, such as y.1 of a"];
        assert_eq!(tasks.outcome().complaints, expected);
    }
}
