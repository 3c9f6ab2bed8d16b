//! Tracks the copies of queues that this node is still receiving piece by piece. Newer tasks wait
//! for the older tasks in these copies, so that deliveries stay in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use zmesh_partition::Partition;

use crate::copies::Amount;
use crate::decisions::Wait;
use crate::mesh::{AGREEMENT_TIMEOUT, Awake, Instance, Mesh};
use crate::queues::timers::HANDOFF_SILENCE_TIMEOUT;
use crate::wire::queues::TaskId;

/// Tracks the copies that are being merged into this node's queues piece by piece. They come from a
/// former owner, or from this node's own replicas and disk.
///
/// **Invariant:** a queue is listed only while at least one copy of it is arriving.
#[derive(Debug, Default)]
pub(in crate::queues) struct Incoming {
    queues: BTreeMap<Bytes, BTreeMap<Instance, Progress>>,
    awaited_until: BTreeMap<Instance, Awake>,
}

/// How much this node has received of a queue's copy that arrives in pieces.
#[derive(Debug, Default)]
pub(in crate::queues) struct Progress {
    /// Whether the tasks of the arriving copy must be delivered before newly pushed tasks. This is
    /// false if the copy is outdated, and this node already serves the queue.
    pub(in crate::queues) precedes: bool,
    /// The room that the receiving queue keeps free for the tasks of the copy that have not arrived
    /// yet.
    pub(in crate::queues) reserved: Amount,
    /// For each origin, the highest task number that has arrived.
    arrived: BTreeMap<u64, u64>,
    /// All due tasks have arrived. Only delayed tasks and dead letters follow.
    has_due: bool,
    /// Its sender has been silent for long, although this node reaches it.
    is_overdue: bool,
}

impl Progress {
    fn awaits_ids(&self) -> bool {
        self.precedes && !self.has_due && self.arrived.is_empty()
    }
}

impl Incoming {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Notes that node `from` will send more pieces of its copy of a queue. Restarts the timeout
    /// after which this node stops waiting for pieces from that node.
    pub(in crate::queues) fn open(
        &mut self,
        queue: &Bytes,
        from: Instance,
        now: Awake,
    ) -> &mut Progress {
        self.awaited_until
            .insert(from, now + HANDOFF_SILENCE_TIMEOUT);
        self.queues
            .entry(queue.clone())
            .or_default()
            .entry(from)
            .or_default()
    }

    pub(in crate::queues) fn note_arrived(
        &mut self,
        queue: &[u8],
        from: Instance,
        tasks: &[TaskId],
    ) {
        if let Some(progress) = self.queues.get_mut(queue).and_then(|it| it.get_mut(&from)) {
            for id in tasks {
                let highest = progress.arrived.entry(id.origin).or_default();
                *highest = id.number.max(*highest);
            }
        }
    }

    pub(in crate::queues) fn note_due(&mut self, queue: &[u8], from: Instance, has_due: bool) {
        if let Some(progress) = self.queues.get_mut(queue).and_then(|it| it.get_mut(&from)) {
            progress.has_due = has_due;
        }
    }

    /// Stops waiting for node `from`'s copy of a queue, because its last piece has arrived.
    pub(in crate::queues) fn close(&mut self, queue: &Bytes, from: Instance, now: Awake) {
        self.awaited_until
            .entry(from)
            .and_modify(|at| *at = now + HANDOFF_SILENCE_TIMEOUT);
        if let Some(senders) = self.queues.get_mut(queue) {
            senders.remove(&from);
            if senders.is_empty() {
                self.queues.remove(queue);
            }
        }
    }

    /// Stops waiting for the remaining pieces of hand-offs whose senders have gone, or have sent no
    /// piece for too long. But the finished ids of a sender that this node reaches are awaited
    /// without a limit. Returns these queues with their senders, which the caller must ask.
    pub(in crate::queues) fn expire(&mut self, mesh: &Mesh, now: Awake) -> Vec<(Bytes, Instance)> {
        let mut silent = BTreeSet::new();
        self.awaited_until.retain(|node, until| {
            if !mesh.is_live(*node) {
                // The sender of a hand-off has died, so shorten the wait for its tasks. Still wait
                // a moment, because the node with the sender's replica may continue the hand-off.
                *until = (now + AGREEMENT_TIMEOUT).min(*until);
            }
            let is_silent = *node != mesh.me() && now >= *until;
            if is_silent {
                silent.insert(*node);
            }
            !is_silent
        });
        if silent.is_empty() {
            return Vec::new();
        }

        let mut overdue = Vec::new();
        self.queues.retain(|queue, senders| {
            let is_own = || mesh.owner_of(Partition::of_topic(queue)) == Some(mesh.me());
            senders.retain(|from, transfer| {
                if !silent.contains(from) {
                    return true;
                }
                transfer.is_overdue = transfer.awaits_ids() && mesh.answers(*from) && is_own();
                if transfer.is_overdue {
                    overdue.push((queue.clone(), *from));
                }
                transfer.is_overdue
            });
            !senders.is_empty()
        });
        let until = now + HANDOFF_SILENCE_TIMEOUT;
        let senders = overdue.iter().map(|(_, sender)| (*sender, until));
        self.awaited_until.extend(senders);
        overdue
    }

    /// Adds a wait for each copy that is arriving from another node.
    pub(in crate::queues) fn list_waits(&self, mesh: &Mesh, waits: &mut Vec<Wait>) {
        for (queue, senders) in &self.queues {
            for (from, progress) in senders.iter().filter(|(from, _)| **from != mesh.me()) {
                let name = mesh.describe(*from);
                let arrived = progress
                    .arrived
                    .values()
                    .copied()
                    .fold(0, u64::wrapping_add);
                let text = format!("waits for the next piece of the hand-off from {name}");
                waits.push(Wait::at(arrived, text).of_queue(queue));
            }
        }
    }

    /// The nodes whose finished ids a queue has awaited for unusually long.
    pub(in crate::queues) fn overdue(&self) -> impl Iterator<Item = Instance> {
        self.queues
            .values()
            .flatten()
            .filter(|(_, progress)| progress.is_overdue && progress.awaits_ids())
            .map(|(sender, _)| *sender)
    }

    pub(in crate::queues) fn contains(&self, queue: &[u8]) -> bool {
        self.queues.contains_key(queue)
    }

    pub(in crate::queues) fn is_from(&self, queue: &[u8], node: Instance) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|it| it.contains_key(&node))
    }

    /// The queues of which a copy is arriving, each with the copy's sender. The order is
    /// round-robin, beginning after the queue named `last`.
    pub(in crate::queues) fn in_turn(
        &self,
        last: &Bytes,
    ) -> impl Iterator<Item = (&Bytes, Instance)> {
        self.queues
            .range::<Bytes, _>((Excluded(last), Unbounded))
            .chain(self.queues.range::<Bytes, _>(..=last))
            .flat_map(|(queue, senders)| senders.keys().map(move |it| (queue, *it)))
    }

    /// Whether a copy of the queue is still arriving whose tasks must be delivered before newly
    /// pushed tasks.
    pub(in crate::queues) fn precedes(&self, queue: &[u8]) -> bool {
        self.preceding(queue).next().is_some()
    }

    /// Whether the delivery of task `id` must wait, because a copy of the queue that is still
    /// arriving may bring earlier tasks from the same origin that are due.
    pub(in crate::queues) fn holds_back(&self, queue: &[u8], id: TaskId) -> bool {
        self.preceding(queue)
            .any(|it| !it.has_due && it.arrived.get(&id.origin) < Some(&id.number))
    }

    /// Whether the queue is still arriving, but only delayed tasks and dead letters are left.
    pub(in crate::queues) fn is_postponed(&self, queue: &[u8]) -> bool {
        let senders = self.queues.get(queue);
        senders.is_some_and(|all| all.values().all(|it| it.has_due))
    }

    /// Whether an arriving copy of the queue may still bring finished ids or idempotency keys.
    /// These are sent first, so they count as complete once a task of that copy has arrived.
    pub(in crate::queues) fn awaits_ids(&self, queue: &[u8]) -> bool {
        self.preceding(queue).any(Progress::awaits_ids)
    }

    /// The room that a queue keeps free for tasks that are still being handed off to this node. If
    /// several copies of the queue are arriving, only the largest counts, because they have mostly
    /// the same tasks.
    pub(in crate::queues) fn reserved(&self, queue: &[u8]) -> Amount {
        let all = self.preceding(queue).map(|it| it.reserved);
        all.max_by_key(|it| it.bytes).unwrap_or_default()
    }

    /// The room that all queues together keep free for tasks that are still being handed off to
    /// this node.
    pub(in crate::queues) fn all_reserved(&self) -> Amount {
        self.queues.keys().map(|it| self.reserved(it)).sum()
    }

    /// Reduces the room that a queue keeps free for the tasks of arriving copies, because a merge
    /// has now `added` some of these tasks.
    pub(in crate::queues) fn note_added(&mut self, queue: &[u8], added: Amount) {
        let Some(senders) = self.queues.get_mut(queue) else {
            return;
        };
        for progress in senders.values_mut() {
            progress.reserved = progress.reserved.less(added);
        }
    }

    fn preceding(&self, queue: &[u8]) -> impl Iterator<Item = &Progress> {
        self.queues
            .get(queue)
            .into_iter()
            .flat_map(BTreeMap::values)
            .filter(|it| it.precedes)
    }
}
