//! A worker's credit for each queue, and the sequence number of the last delivery of tasks that it
//! has received from each queue's owner.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;

use super::in_flight::Tasks;
use crate::mesh::Instance;
use crate::queues::sequences::DeliverySeq;
use crate::wire::queues::Affinity;

/// How many queues one worker may work for. Its registration for another queue is refused.
const MAX_QUEUES: usize = 1000;

/// For how many successive owners of a queue this node remembers the sequence number of their last
/// delivery to a worker.
const MAX_OWNERS: usize = 8;

/// The queues that one worker works for, with its credit for each.
///
/// **Invariant:** the worker has a credit for at most [`MAX_QUEUES`] queues. The sequence numbers
/// of a queue's last deliveries are remembered while the worker has a credit for that queue, or a
/// task from it.
#[derive(Debug, Default)]
pub(in crate::queues::worker) struct Credits {
    /// Credit by queue.
    credits: BTreeMap<Bytes, u32>,
    /// The groups in which this worker has asked that all messages of a topic go to the same
    /// worker.
    sticky: BTreeMap<Bytes, Affinity>,
    /// For each queue: its recent owners, each with the sequence number of its last delivery of
    /// tasks to this worker. Former owners are included, because one that was wrongly declared dead
    /// can return. It must then learn which of its deliveries have arrived.
    last_seqs: BTreeMap<Bytes, Vec<(Instance, DeliverySeq)>>,
}

impl Credits {
    pub(in crate::queues::worker) fn is_empty(&self) -> bool {
        self.credits.is_empty()
    }

    pub(in crate::queues::worker) fn queues(&self) -> impl Iterator<Item = &Bytes> {
        self.credits.keys()
    }

    pub(in crate::queues::worker) fn get(&self, queue: &Bytes) -> Option<u32> {
        self.credits.get(queue).copied()
    }

    /// Sets the worker's credit for a queue. Returns whether the credit has changed, or an error
    /// text if the worker has too many queues.
    pub(super) fn set(&mut self, queue: &Bytes, credit: u32) -> Result<bool, String> {
        if self.get(queue).is_none() && self.credits.len() >= MAX_QUEUES {
            return Err(format!("a worker has at most {MAX_QUEUES} queues"));
        }
        Ok(self.credits.insert(queue.clone(), credit) != Some(credit))
    }

    pub(super) fn affinity(&self, queue: &Bytes) -> Affinity {
        self.sticky.get(queue).copied().unwrap_or_default()
    }

    /// Returns whether the setting has changed.
    pub(super) fn set_affinity(&mut self, queue: &Bytes, affinity: Affinity) -> bool {
        let before = match affinity {
            Affinity::None => self.sticky.remove(queue),
            _ => self.sticky.insert(queue.clone(), affinity),
        };
        before.unwrap_or_default() != affinity
    }

    /// Records `seq` as the sequence number of the last delivery of `queue`'s tasks from `owner` to
    /// this worker.
    pub(super) fn note_seq(&mut self, queue: &Bytes, owner: Instance, seq: DeliverySeq) {
        let last_seqs = self.last_seqs.entry(queue.clone()).or_default();
        last_seqs.retain(|(sender, _)| *sender != owner);
        if last_seqs.len() >= MAX_OWNERS {
            last_seqs.remove(0);
        }
        last_seqs.push((owner, seq));
    }

    /// The sequence number of the last delivery of `queue`'s tasks from `owner` to this worker, or
    /// 0 if none has arrived.
    pub(in crate::queues::worker) fn last_seq(
        &self,
        queue: &Bytes,
        owner: Instance,
    ) -> DeliverySeq {
        let last = self
            .last_seqs
            .get(queue)
            .into_iter()
            .flatten()
            .find(|(sender, _)| *sender == owner);
        last.map_or(DeliverySeq::ZERO, |(_, seq)| *seq)
    }

    /// Removes the worker's credit for a queue. Returns whether it had one.
    pub(super) fn leave(&mut self, queue: &Bytes, tasks: &Tasks) -> bool {
        self.sticky.remove(queue);
        if self.last_seqs.len() > 2 * MAX_QUEUES {
            let busy: HashSet<&Bytes> = tasks.values().map(|it| &it.queue).collect();
            let credits = &self.credits;
            self.last_seqs
                .retain(|queue, _| credits.contains_key(queue) || busy.contains(queue));
        }
        self.credits.remove(queue).is_some()
    }
}
