//! Records what becomes of tasks.

use bytes::Bytes;

use super::{ClientAt, Watch, name_of, unsent};
use crate::oracle::{Cancelled, Delivery, Id, Pause, Task};
use crate::sim::Time;
use crate::sim::patterns::groups::SHARES;
use crate::sim::tags::Tag;

/// After this time, the first progress report of a job has reached both copies of its queue.
const REPORT_TRANSIT: Time = Time::from_secs(1);

impl Watch {
    /// Records the first attempt of a task.
    pub fn pushes(&mut self, client: ClientAt, queue: &str, wants_ack: bool, delay: Time) -> Id {
        let id = self.history.tasks.len() as Id;
        self.history.tasks.push(Task {
            sent: unsent(queue, wants_ack),
            delay,
            ..Task::default()
        });
        self.attempt(client, Tag::Task(id));
        id
    }

    /// The task in a queue's copy. `queue` has the name of a group somewhere, if it belongs to one.
    pub fn stored_task(&self, queue: &[u8], stored: &[u8]) -> Option<Id> {
        let is_named = |group: &str| queue.windows(group.len()).any(|it| it == group.as_bytes());
        match Tag::find(stored)? {
            Tag::Task(id) => Some(id),
            Tag::Message(id) => {
                self.task_of(id, SHARES.iter().find(|it| is_named(it.group))?.group)
            }
            _ => None,
        }
    }

    /// Records a pushed task that a worker gets. Returns `None` if its body was changed.
    pub fn given(&mut self, worker: ClientAt, id: Option<&[u8]>, body: &[u8]) -> Option<Id> {
        match Tag::of(body)? {
            Tag::Task(task) => self.delivered(worker, id, task),
            _ => None,
        }
    }

    /// Records a delivery. Without an id, the task is done by that.
    pub fn delivered(&mut self, worker: ClientAt, id: Option<&[u8]>, task: Id) -> Option<Id> {
        self.trace(|| {
            let id = id.map(|it| it.escape_ascii().to_string());
            format!("{worker:?} gets Task({task}) as {id:?}")
        });
        self.deliveries += 1;
        let reaches_witness = self.reaches_witness(worker.0, task);
        let known = self.history.tasks.get_mut(task as usize)?;
        let unmarked = id.and_then(|id| id.split(|byte| *byte == b'.').next());
        let has_new_id = known.has_several_queues
            && unmarked.is_some_and(|id| self.first_ids.entry(task).or_insert(id.into()) != id);

        known.deliveries.push(Delivery {
            at: self.now,
            number: self.deliveries,
            worker: name_of(worker),
            reaches_witness,
            is_marked: id.map(|it| it.contains(&b'.')),
            has_new_id,
        });
        if id.is_none() {
            self.finished(task);
        }
        Some(task)
    }

    /// Whether a task is finished.
    pub fn is_finished(&self, task: Id) -> bool {
        self.history.tasks[task as usize].finished.is_some()
    }

    /// Records that a worker sends `done`, or that an operator has purged a task.
    pub fn finished(&mut self, task: Id) {
        self.trace(|| format!("Task({task}) is finished"));
        let task = &mut self.history.tasks[task as usize];
        task.finished.get_or_insert(self.now);
        task.dones.get_or_insert_default().push(self.now);
    }

    /// Notes the id under which an application will report on a task.
    pub fn expects_report(&mut self, id: &Bytes, task: Id) {
        self.task_ids.insert(id.clone(), task);
    }

    /// Records an application's `done` or `reject` when its node reads it. Until then, it can be
    /// lost with its connection.
    pub fn report_arrives(&mut self, frames: &[Bytes]) {
        let Some(&id) = frames.get(1).and_then(|it| self.task_ids.get(it)) else {
            return;
        };
        if frames[0] == "$zmesh.done" {
            self.finished(id);
        } else if frames[0] == "$zmesh.reject" {
            self.trace(|| format!("Task({id}) is rejected"));
            let task = &mut self.history.tasks[id as usize];
            if task.deliveries.len() == 1 {
                task.rejected.get_or_insert(self.now);
            }
        }
    }

    /// Records an attempt to cancel a task.
    pub fn cancels(&mut self, task: Id) {
        self.trace(|| format!("an application cancels Task({task})"));
        let cancellations = &mut self.history.tasks[task as usize].cancellations;
        cancellations.attempts.push(self.now);
    }

    /// Records the outcome of a cancellation. Returns `None` if there is no such outcome.
    pub fn cancelled(&mut self, task: Id, word: &[u8]) -> Option<()> {
        let outcome = match word {
            b"cancelled" => Cancelled::InTime,
            b"removed" => Cancelled::Removed,
            b"running" | b"dead" => Cancelled::TooLate,
            b"finished" => Cancelled::Finished,
            b"unknown" => Cancelled::Unknown,
            _ => return None,
        };
        self.trace(|| format!("the cancellation of Task({task}) is {outcome:?}"));
        let cancellations = &mut self.history.tasks[task as usize].cancellations;
        cancellations.answers.push((self.now, outcome));

        if matches!(outcome, Cancelled::InTime | Cancelled::Removed) {
            self.finished(task);
        }
        Some(())
    }

    /// Records that the progress reports of a task's first worker cover the time until `until`.
    pub fn holds(&mut self, task: Id, until: Time) {
        let task = &mut self.history.tasks[task as usize];
        if task.deliveries.len() == 1 {
            let held = task.held.get_or_insert((self.now + REPORT_TRANSIT, until));
            // After a gap, the task may be on its way to another worker.
            if self.now <= held.1 {
                held.1 = until;
            }
        }
    }

    /// Records that an operator has got the confirmation of a pause, which it had requested then.
    pub fn paused(&mut self, queue: &str, requested: Time) {
        let mut earlier = self.history.pauses.iter().filter(|it| it.name == queue);
        if earlier.all(|it| it.until.is_some_and(|at| at < requested)) {
            self.history.pauses.push(Pause {
                name: queue.into(),
                from: self.now,
                until: None,
            });
        }
    }

    /// Records that an operator resumes a queue.
    pub fn resumes(&mut self, queue: &str) {
        // This also ends a pause whose confirmation is still to come.
        self.paused(queue, Time::MAX);
        for pause in self.history.pauses.iter_mut().filter(|it| it.name == queue) {
            pause.until.get_or_insert(self.now);
        }
    }
}
