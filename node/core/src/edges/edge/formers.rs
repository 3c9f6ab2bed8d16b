//! Tracks the tasks that a worker of this edge still has from draining nodes of the hub, and the
//! uplink sessions to those nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{frames, message};

use super::sessions::{Sessions, Slot};
use crate::clients::Segment;
use crate::command::MAX_CREDIT;
use crate::wire::edges::Frame;
use crate::wire::queues::TaskId;

/// The most finished task ids that are remembered for a worker while it moves to another node of
/// the hub. Without a limit, a worker could report any number of invented ids. A finished task
/// beyond the limit occupies the worker's credit until the old uplink session ends.
const MAX_REPORTED: usize = MAX_CREDIT as usize;

/// A worker's uplink sessions at draining nodes of the hub.
///
/// Invariant: the worker's report on a task goes to the session that delivered the task. Until the
/// task is finished, it reduces the credit that the hub's next node gets for the worker. Each
/// session stays until the hub ends it.
#[derive(Debug, Default)]
pub(super) struct Formers {
    /// Each uplink session at a draining node of the hub, with the worker's unfinished tasks from
    /// that session and the names of their queues.
    all: Vec<(Slot, BTreeMap<TaskId, Bytes>)>,
    /// While a draining node of the hub is being asked which tasks the worker has: the tasks that
    /// the worker has finished meanwhile. They are removed from the answer.
    reported: Option<BTreeSet<TaskId>>,
}

/// Whether a worker's report ends its task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportKind {
    /// The task is still running.
    Progress,
    /// The task is done, has failed, or is given back.
    Final,
}

impl Formers {
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.all.iter().map(|(slot, _)| *slot)
    }

    /// If the `current` uplink session is at a draining node of the hub, asks that node which tasks
    /// the worker has.
    pub(super) fn request_task_list(&mut self, sessions: &mut Sessions, current: Slot) {
        if !sessions.is_former(current) {
            self.reported = None;
        } else if let Some(stream) = sessions.stream(current).filter(|it| !it.is_moving()) {
            stream.send_move();
            self.reported = Some(BTreeSet::new());
        }
    }

    pub(super) fn is_asking(&self) -> bool {
        self.reported.is_some()
    }

    pub(super) fn add(&mut self, slot: Slot, tasks: Vec<((u64, u64), Bytes)>) {
        let reported = self.reported.take().unwrap_or_default();
        let tasks = tasks
            .into_iter()
            .map(|((origin, number), queue)| (TaskId { origin, number }, queue));
        self.all.push((
            slot,
            tasks.filter(|(id, _)| !reported.contains(id)).collect(),
        ));
    }

    /// Forgets the worker's ended uplink sessions at draining nodes of the hub. Returns whether any
    /// had unfinished tasks, which now no longer occupy the worker's credit.
    pub(super) fn forget_ended(&mut self, sessions: &Sessions) -> bool {
        let ended = self
            .all
            .extract_if(.., |(slot, _)| !sessions.is_open(*slot));
        ended.filter(|(_, tasks)| !tasks.is_empty()).count() > 0
    }

    /// Looks up a task on which the worker reports. If a draining node of the hub has delivered it,
    /// returns its uplink session and its queue. A final report also forgets the task.
    pub(super) fn find_task(&mut self, id: &[u8], is_final: bool) -> Option<(Slot, Bytes)> {
        if self.all.is_empty() && self.reported.is_none() {
            return None;
        }

        let id = TaskId::parse(id)?;
        let found = self.all.iter_mut().find_map(|(slot, tasks)| {
            if is_final {
                Some((*slot, tasks.remove(&id)?))
            } else {
                Some((*slot, tasks.get(&id)?.clone()))
            }
        });
        if is_final
            && let Some(reported) = &mut self.reported
            && reported.len() < MAX_REPORTED
        {
            reported.insert(id);
        }
        found
    }

    /// Lowers the credit in a worker's registration `command` by the number of tasks of `queue`
    /// that the worker still has from draining nodes of the hub. Returns `None` if no credit is
    /// left.
    pub(super) fn reduce_credit(
        &self,
        queue: &[u8],
        command: &Bytes,
        credit: Option<u32>,
    ) -> Option<Bytes> {
        let tasks = self.all.iter().flat_map(|(_, tasks)| tasks.values());
        let (Some(credit), used @ 1..) = (credit, tasks.filter(|it| *it == queue).count()) else {
            return Some(command.clone());
        };
        let left = (credit as usize)
            .checked_sub(used)
            .filter(|it| *it > 0)?
            .to_string();
        let mut parts: Vec<_> = frames(command, 0..command.len())
            .map(|(_, body)| &command[body])
            .collect();
        // Replace the frame with the credit. It is the last frame of `$zmesh.work`, and the fourth
        // frame of `$zmesh.subscribe`.
        let at = parts.len().min(4) - 1;
        parts[at] = left.as_bytes();
        Some(message(&parts).into())
    }

    /// Takes the next messages that a draining node of the hub has sent for the worker, with the
    /// uplink session that brought them.
    pub(super) fn take_messages(&self, sessions: &mut Sessions) -> Option<(Segment, Slot)> {
        self.slots()
            .find_map(|slot| match sessions.stream(slot)?.take().transpose()? {
                Ok(Frame::Messages(bytes)) => Some((Segment::Replies(bytes), slot)),
                Ok(Frame::Tasks(bytes)) => Some((Segment::Tasks(bytes), slot)),
                _ => {
                    sessions.close(slot);
                    None
                }
            })
    }
}
