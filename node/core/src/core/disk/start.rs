//! The start of a node with a disk: it waits for the members, checks whether its disk is stale, and
//! merges it. Only then does it join.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Core, Storage, announce};
use crate::disk::{KeyRow, MessageIdRow, Rows};
use crate::mesh::{Instance, Mesh, Time};
use crate::output::Output;
use crate::pubsub::Announcements;
use crate::{queues, values};

/// How long a node waits for the members that it remembers.
pub const START_WAIT: Time = Time::from_secs(10);

/// One step merges about this many tasks or topics, or one larger queue. In between, the node
/// answers its peers.
const STEP: usize = 20_000;

#[derive(Debug)]
pub(super) struct Start {
    /// What is not merged yet.
    rows: Rows,
    message_ids: BTreeMap<Bytes, Vec<MessageIdRow>>,
    keys: BTreeMap<u16, Vec<KeyRow>>,
    /// The end of the wait, until it is over.
    waits_until: Option<Time>,
    /// The members that have sent their status, each with whether it is starting, too.
    heard: BTreeMap<Instance, bool>,
    /// Whether gossip has named the members.
    knows_members: bool,
    /// When to continue, before the end of the wait.
    check_at: Option<Time>,
}

impl Start {
    pub(super) fn new(mut rows: Rows, now: Time) -> Self {
        let (mut message_ids, mut keys) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for recent in std::mem::take(&mut rows.recent).into_values() {
            for (queue, ids) in recent.queues {
                message_ids.entry(queue).or_default().extend(ids);
            }
            for key in recent.values {
                keys.entry(key.partition).or_default().push(key);
            }
        }
        Self {
            rows,
            message_ids,
            keys,
            waits_until: Some(now + START_WAIT),
            heard: BTreeMap::new(),
            knows_members: false,
            check_at: None,
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waits_until.is_some()
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.check_at
            .or(self.waits_until.filter(|_| self.knows_members))
    }

    pub(super) fn note_members(&mut self, now: Time) {
        (self.knows_members, self.check_at) = (true, Some(now));
    }

    pub(super) fn note_status(&mut self, from: Instance, is_restoring: bool, now: Time) {
        self.heard.insert(from, is_restoring);
        self.check_at = Some(now);
    }

    /// Whether a member runs. It has met the others, or has waited for them.
    fn has_met_running(&self, mesh: &Mesh) -> bool {
        let mut live = mesh.live().iter();
        live.any(|it| !mesh.knows_jobs(*it) || self.heard.get(it) == Some(&false))
    }
}

/// Takes the next step of the start, if there is one.
pub(super) fn advance(core: &mut Core) {
    let Some(mut start) = core.storage.as_mut().and_then(|it| it.start.take()) else {
        return;
    };
    start.check_at = None;
    if start.is_waiting() {
        end_wait(core, &mut start);
    }
    if !start.is_waiting() {
        merge_some(core, &mut start);
        start.check_at = Some(core.now);
        if start.rows.queues.is_empty() && start.rows.partitions.is_empty() {
            values::Stored(&mut core.kept).note_restored();
            return announce(core);
        }
    }
    core.storage.as_mut().expect("it had a start").start = Some(start);
}

/// Ends the wait if it is over, and decides whether the disk is stale.
fn end_wait(core: &mut Core, start: &mut Start) {
    let (mesh, now) = (&core.mesh, core.now);
    let storage: &mut Storage = core.storage.as_mut().expect("it had a start");
    if !start.knows_members || storage.is_leaving {
        return;
    }
    let remembered = start.rows.header.members.keys();
    let missing = Vec::from_iter(remembered.filter(|it| !storage.live.contains(*it)).cloned());
    let is_heard = |it: &Instance| !mesh.knows_jobs(*it) || start.heard.contains_key(it);
    let is_reboot = !start.has_met_running(mesh);
    let has_met = mesh.live().iter().all(is_heard) && (missing.is_empty() || !is_reboot);
    if !has_met && start.waits_until.is_some_and(|at| now < at) {
        return;
    }
    start.waits_until = None;
    let (tasks, topics) = (start.rows.tasks(), start.rows.topics());
    if tasks + topics > 0 && core.horizon.has_passed(start.rows.header.mesh_ms, now) {
        (start.rows, storage.sets_aside) = (Rows::default(), true);
        (storage.groups, storage.recent, storage.recent_ids) = Default::default();
        return;
    }
    if is_reboot {
        storage.missing = missing;
        Announcements(&mut core.router).keep_groups(storage.groups.clone(), now);
    }
    // A running member may have started empty, so it does not prove that groups are abandoned.
    if is_reboot || start.rows.has_group_messages() {
        queues::Stored(&mut core.queues).keep_groups(Time::MAX, now);
    }
    core.outputs.push_back(Output::Restoring {
        tasks,
        topics,
        missing: storage.missing.clone(),
    });
}

fn merge_some(core: &mut Core, start: &mut Start) {
    let (storage, now) = (core.storage.as_ref().expect("it had a start"), core.now);
    let (clocks, mut merged) = (
        storage.clocks(values::Stored::wall(&core.kept, now), now),
        0,
    );
    while merged < STEP {
        if let Some((queue, rows)) = start.rows.queues.pop_first() {
            let ids = start.message_ids.remove(&queue).unwrap_or_default();
            merged += 1 + rows.tasks.len() + ids.len();
            queues::Stored(&mut core.queues).restore(&queue, (rows, ids), clocks, now);
        } else if let Some((partition, rows)) = start.rows.partitions.pop_first() {
            let keys = start.keys.remove(&partition).unwrap_or_default();
            merged += 1 + rows.topics.len() + keys.len();
            values::Stored(&mut core.kept).restore(partition, (rows, keys), clocks, now);
        } else {
            return;
        }
    }
}
