//! Leaves values at other nodes if this one lacks the memory to take them over.
//!
//! It still takes their log, so that new messages continue. As a replica, it leaves the owner with
//! the only copy. As the owner, it sends no receipt, so that the sender keeps and repeats its
//! offer.

use std::collections::BTreeMap;

use super::context::Context;
use super::copies::Copies;
use super::pieces::Whole;
use super::topic::cost_of;
use crate::mesh::Time;
use crate::output::Output;
use crate::wire::values::{Contents, Message};

/// An owner gives up on values that nobody has offered for this long.
const GONE_AFTER: Time = Time::from_secs(600);

/// How often a replica with room asks for the values that it lacks.
const ASK_EVERY: Time = Time::from_secs(5);

/// Invariant: exactly the skipped partitions are hidden from readers as lacking.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// The memory limit of the process, if it has one.
    memory: Option<usize>,
    skipped: BTreeMap<u16, Skipped>,
    has_evicted: bool,
}

#[derive(Clone, Copy, Debug)]
struct Skipped {
    bytes: usize,
    at: Time,
}

impl Room {
    pub(super) fn set_memory(&mut self, memory: Option<usize>) {
        self.memory = memory;
    }

    /// The size of the copies that were left elsewhere.
    pub(super) fn skipped_bytes(&self) -> usize {
        self.skipped.values().map(|it| it.bytes).sum()
    }

    /// How much more the values may take. Replicas leave room for the partitions to be owned.
    fn free(&self, copies: &Copies, is_replica: bool) -> usize {
        let (stats, share) = (copies.values().stats(), if is_replica { 4 } else { 3 });
        let most = self.memory.map_or(usize::MAX, |it| it / share);
        most.max(stats.limit).saturating_sub(stats.bytes)
    }

    /// Removes the values from a copy if they do not fit. Returns whether it has done so.
    pub(super) fn skip(&mut self, copies: &mut Copies, whole: &mut Whole, now: Time) -> bool {
        // The first release keeps nothing that it has handed off.
        if self.memory.is_none() && self.skipped.is_empty() || whole.is_converted {
            return false;
        }
        let (partition, topics) = (whole.partition, whole.contents.topics.iter());
        let bytes: usize = topics.map(cost_of).sum();
        let growth = bytes.saturating_sub(copies.values().bytes_in(partition));
        let fits = growth <= self.free(copies, whole.is_replica);
        // A smaller offer can be that of another node without room.
        let is_covered = |it: &Skipped| whole.is_replica || bytes >= it.bytes;
        if !fits {
            whole.contents = Contents::default();
            self.skipped.insert(partition, Skipped { bytes, at: now });
        } else if self.skipped.get(&partition).is_some_and(is_covered) {
            self.skipped.remove(&partition);
        }
        copies.set_lacking(partition, self.skipped.contains_key(&partition));
        !fits
    }

    /// Reports the first eviction.
    pub(super) fn poll_output(&mut self, copies: &Copies) -> Option<Output> {
        let is_first = !self.has_evicted && copies.values().stats().evicted > 0;
        self.has_evicted |= is_first;
        is_first.then_some(Output::Evicting)
    }

    /// Asks for the replicas that fit by now, and forgets the partitions that need nothing.
    pub(super) fn check(&mut self, context: &mut Context, copies: &mut Copies) {
        let (mut free, now) = (self.free(copies, true), context.now);
        self.skipped.retain(|partition, it| {
            let is_gone = copies.owns(*partition) && now >= it.at + GONE_AFTER;
            let Some(log) = copies.log(*partition).filter(|_| !is_gone) else {
                copies.set_lacking(*partition, false);
                return false;
            };
            let is_due = log.is_replica && it.bytes <= free && now >= it.at + ASK_EVERY;
            if let Some(owner) = log.owner.filter(|_| is_due) {
                (free, it.at) = (free - it.bytes, now);
                context.send(owner, Message::Incomplete(*partition));
            }
            true
        });
    }
}
