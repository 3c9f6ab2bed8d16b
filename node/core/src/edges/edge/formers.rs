//! A worker's uplink sessions at draining nodes of the hub, and the tasks that it got through them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::{frames, message};

use super::sessions::{Sessions, Slot};
use crate::clients::Segment;
use crate::command::MAX_CREDIT;
use crate::wire::edges::Frame;
use crate::wire::queues::TaskId;

/// The most task reports that are remembered while a worker moves to another node of the hub. A
/// worker could invent any number. The tasks of further reports use credit until the old uplink
/// session ends.
const MAX_REPORTED: usize = MAX_CREDIT as usize;

/// A worker's uplink sessions at draining nodes of the hub.
///
/// Invariant: a report goes to the session that has brought its task, and such a task uses up the
/// worker's credit at the next node. Each session stays until the hub ends it.
#[derive(Debug, Default)]
pub(super) struct Formers {
    /// Each uplink session, and the queue of each of its tasks.
    all: Vec<(Slot, BTreeMap<TaskId, Bytes>)>,
    /// The tasks that the worker has finished since the draining node was asked to list the
    /// worker's tasks.
    reported: Option<BTreeSet<TaskId>>,
}

impl Formers {
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.all.iter().map(|it| it.0)
    }

    /// If the `current` uplink session is at a draining node of the hub, asks that node which tasks
    /// the worker has.
    pub(super) fn ask(&mut self, sessions: &mut Sessions, current: Slot) {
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
        self.all
            .push((slot, tasks.filter(|it| !reported.contains(&it.0)).collect()));
    }

    /// Forgets the uplink sessions that have ended. Returns whether that frees credit.
    pub(super) fn forget_ended(&mut self, sessions: &Sessions) -> bool {
        let ended = self.all.extract_if(.., |it| !sessions.is_open(it.0));
        ended.filter(|it| !it.1.is_empty()).count() > 0
    }

    /// The uplink session and the queue of a reported task, if a draining node of the hub has
    /// delivered the task.
    pub(super) fn find(&mut self, id: &[u8], is_final: bool) -> Option<(Slot, Bytes)> {
        if self.all.is_empty() && self.reported.is_none() {
            return None;
        }
        let id = TaskId::parse(id)?;
        let found = self
            .all
            .iter_mut()
            .find_map(|(slot, tasks)| match is_final {
                true => Some((*slot, tasks.remove(&id)?)),
                false => Some((*slot, tasks.get(&id)?.clone())),
            });
        if let Some(reported) = self
            .reported
            .as_mut()
            .filter(|it| is_final && it.len() < MAX_REPORTED)
        {
            reported.insert(id);
        }
        found
    }

    /// Rewrites a worker's registration for the hub's next node: the tasks from draining nodes are
    /// subtracted from its credit. Returns `None` if no credit is left.
    pub(super) fn limit(
        &self,
        queue: &[u8],
        command: &Bytes,
        credit: Option<u32>,
    ) -> Option<Bytes> {
        let tasks = self.all.iter().flat_map(|it| it.1.values());
        let (Some(credit), used @ 1..) = (credit, tasks.filter(|it| *it == queue).count()) else {
            return Some(command.clone());
        };
        let left = (credit as usize)
            .checked_sub(used)
            .filter(|it| *it > 0)?
            .to_string();
        let mut parts = Vec::from_iter(frames(command, 0..command.len()).map(|it| &command[it.1]));
        // `$zmesh.work` ends with its credit, and in `$zmesh.subscribe` it follows the group.
        let at = parts.len().min(4) - 1;
        parts[at] = left.as_bytes();
        Some(message(&parts).into())
    }

    /// The next messages for the worker, and their uplink session.
    pub(super) fn take(&self, sessions: &mut Sessions) -> Option<(Segment, Slot)> {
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
