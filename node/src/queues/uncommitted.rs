//! Uncommitted tasks: the owner has received them, but its replica may lack them.

use std::collections::{HashMap, HashSet};

use super::message::{Carried, Standing, TaskId, merge};
use super::owned::OwnedQueue;
use super::room::Room;
use super::store::State;
use crate::forward::Instance;

#[derive(Debug)]
pub(super) struct Uncommitted {
    pub(super) what: Subject,
    /// It is committed when the replica includes this change.
    pub(super) seq: u64,
}

impl Uncommitted {
    pub(super) fn task(&self) -> Option<TaskId> {
        match self.what {
            Subject::Pushed(id) | Subject::Moved(id, ..) => Some(id),
            Subject::Known(_) | Subject::Part(..) => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Subject {
    /// A task from its pusher's node, which gets an ack.
    Pushed(TaskId),
    /// A task that is already here from elsewhere. The pusher's node gets an ack for all tasks up
    /// to it.
    Known(TaskId),
    /// A task from a former owner, its state there, and whether its pusher's node has sent it, too.
    Moved(TaskId, Standing, bool),
    /// The end of a part of this former owner's hand-off. The former owner gets an ack.
    Part(Instance, u64),
}

impl OwnedQueue {
    /// Registers what to do when the replica includes a change.
    pub(super) fn wait_for(&mut self, what: Subject, seq: u64) {
        let waiting = match what {
            Subject::Pushed(_) | Subject::Known(_) => &mut self.uncommitted,
            Subject::Moved(..) | Subject::Part(..) => &mut self.moved,
        };
        waiting.push_back(Uncommitted { what, seq });
    }

    /// The next entry that can be committed. Tasks from a former owner need no room, because that
    /// owner must be able to stop.
    pub(super) fn next_committed(&mut self, room: &Room) -> Option<Subject> {
        // There is no feed if there is no other node.
        let acked = self.feed.map_or(u64::MAX, |feed| feed.acked);
        if self.moved.front().is_some_and(|first| first.seq <= acked) {
            return self.moved.pop_front().map(|first| first.what);
        }
        let first = self.uncommitted.front()?;
        let waits = matches!(first.what, Subject::Pushed(_)) && room.is_full(&self.store);
        if first.seq > acked || waits {
            return None;
        }
        self.uncommitted.pop_front().map(|first| first.what)
    }

    /// These tasks are already committed. Only the acks for their pushers' nodes remain.
    pub(super) fn now_committed(&mut self, tasks: &HashSet<TaskId>) {
        let stays = |uncommitted: &mut Uncommitted| match uncommitted.what {
            Subject::Pushed(id) | Subject::Moved(id, _, true) if tasks.contains(&id) => {
                uncommitted.what = Subject::Known(id);
                true
            }
            Subject::Moved(id, ..) => !tasks.contains(&id),
            _ => true,
        };
        self.uncommitted.retain_mut(stays);
        self.moved.retain_mut(stays);
    }

    /// The state of an uncommitted task that a worker of the former owner had.
    pub(super) fn given_before(&mut self, id: TaskId) -> Option<&mut Standing> {
        let all = self.moved.iter_mut().chain(&mut self.uncommitted);
        let mut all = all.map(|it| &mut it.what);
        all.find_map(|what| match what {
            Subject::Moved(moved, standing @ Standing::Given, _) if *moved == id => Some(standing),
            _ => None,
        })
    }

    /// Notes which uncommitted tasks are also in a hand-off, because the former owner will remove
    /// them. If the queue moves again, they cannot be left to their pushers' nodes.
    pub(super) fn hold_moved(&mut self, tasks: &[Carried]) {
        let uncommitted = |id| {
            matches!(
                self.store.get(id).map(|it| it.state),
                Some(State::Uncommitted)
            )
        };
        let moved = tasks.iter().filter(|task| uncommitted(task.id));
        let moved: HashMap<TaskId, &Carried> = moved.map(|task| (task.id, task)).collect();
        if moved.is_empty() {
            return;
        }
        for uncommitted in self.uncommitted.iter_mut().chain(&mut self.moved) {
            if let Some(task) = uncommitted.task().and_then(|id| moved.get(&id)) {
                let attempt = self.store.get(task.id).map_or(0, |it| it.attempt);
                self.store
                    .set_attempt(task.id, merge(attempt, task.attempt));
                let is_pushed = match uncommitted.what {
                    Subject::Moved(_, _, is_pushed) => is_pushed,
                    _ => true,
                };
                uncommitted.what = Subject::Moved(task.id, task.standing, is_pushed);
            }
        }
    }
}
