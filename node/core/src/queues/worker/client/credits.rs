//! The queues that a worker takes tasks of, and the last deliveries that it has received from their
//! owners.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;

use super::in_flight::Tasks;
use crate::mesh::Instance;
use crate::queues::sequences::DeliverySeq;

/// How many queues one worker may work for. Further ones are refused.
const MAX_QUEUES: usize = 1000;

/// For how many owners of a queue the last delivery is remembered.
const MAX_OWNERS: usize = 8;

/// The queues of one worker.
///
/// **Invariant:** the worker has a credit for at most [`MAX_QUEUES`] queues. The last sequence
/// numbers of a queue stay while the worker has a credit for it, or one of its tasks.
#[derive(Debug, Default)]
pub(in crate::queues::worker) struct Credits {
    /// Credit by queue.
    credits: BTreeMap<Bytes, u32>,
    /// The groups in which the worker wants the messages of each topic together.
    sticky: BTreeSet<Bytes>,
    /// For each queue, the last owners that gave the worker tasks, and the last sequence number
    /// from each. An owner that was declared dead by mistake returns, and must learn which
    /// deliveries have arrived.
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

    /// Sets the worker's credit for a queue. Returns whether the credit has changed, or why it is
    /// refused.
    pub(super) fn set(&mut self, queue: &Bytes, credit: u32) -> Result<bool, String> {
        if self.get(queue).is_none() && self.credits.len() >= MAX_QUEUES {
            return Err(format!("a worker has at most {MAX_QUEUES} queues"));
        }
        Ok(self.credits.insert(queue.clone(), credit) != Some(credit))
    }

    pub(super) fn is_sticky(&self, queue: &Bytes) -> bool {
        self.sticky.contains(queue)
    }

    /// Sets whether the worker wants a group's messages of one topic together. Returns whether this
    /// is a change.
    pub(super) fn set_sticky(&mut self, queue: &Bytes, sticky: bool) -> bool {
        match sticky {
            true => self.sticky.insert(queue.clone()),
            false => self.sticky.remove(queue),
        }
    }

    /// Notes the number of the last delivery that has arrived from an owner of this queue.
    pub(super) fn note_seq(&mut self, queue: &Bytes, owner: Instance, seq: DeliverySeq) {
        let last_seqs = self.last_seqs.entry(queue.clone()).or_default();
        last_seqs.retain(|(of, _)| *of != owner);
        if last_seqs.len() >= MAX_OWNERS {
            last_seqs.remove(0);
        }
        last_seqs.push((owner, seq));
    }

    /// The number of the last delivery that has arrived from an owner of this queue, or 0 if none
    /// has.
    pub(in crate::queues::worker) fn last_seq(
        &self,
        queue: &Bytes,
        owner: Instance,
    ) -> DeliverySeq {
        let mut last_seqs = self.last_seqs.get(queue).into_iter().flatten();
        let last = last_seqs.find(|(of, _)| *of == owner);
        last.map_or(DeliverySeq::ZERO, |(_, seq)| *seq)
    }

    /// Unregisters from a queue. Returns whether the worker was registered.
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
