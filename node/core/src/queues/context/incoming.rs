//! The copies that are on their way into this node's queues, and the tasks that must wait for them.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;

use crate::copies::Amount;
use crate::mesh::{AGREEMENT_TIMEOUT, Awake, Instance, Mesh};
use crate::queues::timers::HANDOFF_SILENCE_TIMEOUT;
use crate::wire::queues::TaskId;

/// Unfinished hand-offs to this node, and its own copies that it merges in steps.
///
/// **Invariant:** each queue has at least one sender.
#[derive(Debug, Default)]
pub(in crate::queues) struct Incoming {
    queues: BTreeMap<Bytes, BTreeMap<Instance, Progress>>,
    awaited_until: BTreeMap<Instance, Awake>,
}

/// How much of one copy has arrived.
#[derive(Debug, Default)]
pub(in crate::queues) struct Progress {
    /// The copy's tasks must be delivered before newly pushed tasks. This is false for an outdated
    /// copy of a queue that is already in service here.
    pub(in crate::queues) precedes: bool,
    /// The room that the queue keeps free for the rest of the copy.
    pub(in crate::queues) reserved: Amount,
    /// For each origin, the highest task number that has arrived.
    arrived: BTreeMap<u64, u64>,
}

impl Incoming {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Notes that a node will send more of its copy of a queue, and restarts the wait for that
    /// node.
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

    /// The last piece of a copy has arrived.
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

    /// Stops waiting for nodes that have gone or send nothing.
    pub(in crate::queues) fn expire(&mut self, mesh: &Mesh, now: Awake) {
        let (before, awaited_until) = (self.awaited_until.len(), &mut self.awaited_until);
        awaited_until.retain(|it, until| {
            if !mesh.is_live(*it) {
                // The sender has died. Shorten the wait, but leave the node with its replica a
                // moment to announce the remaining tasks.
                *until = (now + AGREEMENT_TIMEOUT).min(*until);
            }
            *it == mesh.me() || now < *until
        });
        if awaited_until.len() < before {
            self.queues.retain(|_, senders| {
                senders.retain(|it, _| awaited_until.contains_key(it));
                !senders.is_empty()
            });
        }
    }

    pub(in crate::queues) fn contains(&self, queue: &[u8]) -> bool {
        self.queues.contains_key(queue)
    }

    pub(in crate::queues) fn is_from(&self, queue: &[u8], node: Instance) -> bool {
        self.queues
            .get(queue)
            .is_some_and(|it| it.contains_key(&node))
    }

    /// All arriving queues with their senders, in round-robin order beginning after `last`.
    pub(in crate::queues) fn in_turn(
        &self,
        last: &Bytes,
    ) -> impl Iterator<Item = (&Bytes, Instance)> {
        let later = self.queues.range::<Bytes, _>((Excluded(last), Unbounded));
        let all = later.chain(self.queues.range::<Bytes, _>(..=last));
        all.flat_map(|(queue, senders)| senders.keys().map(move |it| (queue, *it)))
    }

    /// Whether earlier tasks of a queue are on their way.
    pub(in crate::queues) fn precedes(&self, queue: &[u8]) -> bool {
        self.preceding(queue).next().is_some()
    }

    /// Whether a task must wait, because an arriving copy may still bring earlier tasks of its
    /// origin.
    pub(in crate::queues) fn holds_back(&self, queue: &[u8], id: TaskId) -> bool {
        self.preceding(queue)
            .any(|it| it.arrived.get(&id.origin) < Some(&id.number))
    }

    /// Whether the finished ids and message ids of a copy may still be on their way.
    pub(in crate::queues) fn lacks_ids(&self, queue: &[u8]) -> bool {
        self.preceding(queue).any(|it| it.arrived.is_empty())
    }

    /// The room that a queue keeps free for arriving copies. Only the largest copy counts, because
    /// the copies have mostly the same tasks.
    pub(in crate::queues) fn reserved(&self, queue: &[u8]) -> Amount {
        let all = self.preceding(queue).map(|it| it.reserved);
        all.max_by_key(|it| it.bytes).unwrap_or_default()
    }

    /// The room that all queues together keep free for arriving copies.
    pub(in crate::queues) fn all_reserved(&self) -> Amount {
        self.queues.keys().map(|it| self.reserved(it)).sum()
    }

    /// A merge has added tasks to a queue, so the queue reserves that much less room.
    pub(in crate::queues) fn note_added(&mut self, queue: &[u8], added: Amount) {
        for it in self
            .queues
            .get_mut(queue)
            .into_iter()
            .flat_map(BTreeMap::values_mut)
        {
            it.reserved = it.reserved.less(added);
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
