//! Discards the values in a received copy if this node lacks the memory for them. They stay at the
//! sender.
//!
//! This node still accepts the partition's log, so that new messages can be published. If it is the
//! replica, the owner then has the only copy of the values. If it is the owner, it does not confirm
//! the copy, so the sender keeps resending it.

use std::collections::{BTreeMap, BTreeSet};

use super::LastValues;
use super::context::Context;
use super::copies::Copies;
use super::parked::Parked;
use super::pieces::ReceivedCopy;
use super::timers::{ASK_SKIPPED_VALUES_EVERY, SKIPPED_VALUES_TIMEOUT};
use super::topic::cost_of;
use crate::mesh::{Awake, Coverage, Instance, Time};
use crate::output::Output;
use crate::wire::values::{Contents, Message};
use crate::wire::{OfferSeq, PartitionId};

/// An owner accepts copies until its values fill the memory limit divided by this number, or
/// `kept-size` if that is more.
const OWNER_MEMORY_DIVISOR: usize = 3;

/// Like [`OWNER_MEMORY_DIVISOR`], for the copies that this node gets as a replica.
const REPLICA_MEMORY_DIVISOR: usize = 4;

/// The partitions whose values this node could not accept from a peer, for lack of memory.
///
/// Invariant: `Ownership::lacking` has exactly these partitions, and makes their readers wait.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// The memory limit of the process, if it has one.
    memory: Option<usize>,
    skipped: BTreeMap<PartitionId, Skipped>,
    /// For each partition and sender, the number of the last copy that this owner had the memory to
    /// merge. It serves to recognise resends. The map is cleared at `merged_until`.
    merged: BTreeMap<(PartitionId, Instance), OfferSeq>,
    merged_until: Awake,
    has_evicted: bool,
}

#[derive(Debug, Default)]
struct Skipped {
    bytes: usize,
    /// The peer that last sent a copy of the partition that did not fit into this node's memory.
    from: Option<Instance>,
    /// When a copy of the partition last did not fit into memory, or this node last asked the owner
    /// to resend it.
    at: Awake,
    /// The live peers whose copies of the partition did not fit into this owner's memory. Any of
    /// them can have the newest values.
    holders: BTreeSet<Instance>,
    /// Whether the values that this node had no memory for have since been merged from a later
    /// copy, or were given up as lost.
    has_fitted: bool,
}

impl Skipped {
    fn is_merged(&self) -> bool {
        self.has_fitted && self.holders.is_empty()
    }

    /// The peer with the values that this node had no memory for, or `None` if several peers have
    /// sent such values.
    fn only_source(&self) -> Option<Instance> {
        match self.holders.len() {
            0 => self.from,
            1 => self.holders.first().copied(),
            _ => None,
        }
    }

    /// Stops waiting for the values that did not fit into memory, if the peer that last sent them
    /// has gone. The copies of the live peers in `holders` are still awaited.
    fn give_up(&mut self, context: &Context) {
        self.has_fitted |= self
            .from
            .is_some_and(|it| !context.mesh.live().contains(&it));
    }

    /// Stops waiting for the peers that will not resend their copies of `partition` here.
    fn forget_gone_senders(&mut self, context: &Context, partition: PartitionId) {
        // A peer does not resend its copy if it has gone, or the ring no longer assigns the
        // partition to this node.
        let is_mine = context.mine.contains(partition);
        self.holders
            .retain(|node| is_mine && context.mesh.live().contains(node));

        // If the mesh already reports that data may be missing, stop waiting for values whose
        // sender has gone. Readers then get the available values and an error.
        if context.mesh.coverage() == Coverage::Partial {
            self.give_up(context);
        }
    }

    /// Whether this node still waits for the values of `partition` that did not fit into memory.
    fn is_awaited(
        &self,
        context: &Context,
        copies: &Copies,
        parked: &Parked,
        partition: PartitionId,
    ) -> bool {
        let has_timed_out =
            copies.owns(partition) && context.awake_time() >= self.at + SKIPPED_VALUES_TIMEOUT;
        // No peer will send the values here if this node has handed the partition off, and only
        // parks its copy.
        let is_handed_off = !context.mine.contains(partition) && parked.contains(partition);
        !has_timed_out && !is_handed_off && !self.is_merged()
    }
}

impl LastValues {
    /// The live nodes with the only copy of values for which this node lacks the memory.
    pub(crate) fn only_sources(&self) -> impl Iterator<Item = Instance> {
        self.room
            .skipped
            .values()
            .filter_map(Skipped::only_source)
            .filter(|it| self.context.mesh.live().contains(it))
    }

    /// Stops waiting for values that this node had no memory for, if the peer that had them has
    /// gone.
    pub(crate) fn accept_loss(&mut self) {
        self.room
            .skipped
            .values_mut()
            .for_each(|it| it.give_up(&self.context));
    }
}

impl Room {
    pub(super) fn set_memory(&mut self, memory: Option<usize>) {
        self.memory = memory;
    }

    /// The size of the copies that this node has left at other nodes for lack of memory.
    pub(super) fn skipped_bytes(&self) -> usize {
        self.skipped.values().map(|it| it.bytes).sum()
    }

    /// How many more bytes of values this node can accept from peers' copies. It accepts less as a
    /// replica, to leave memory for the partitions that it owns.
    fn free_bytes(&self, copies: &Copies, is_replica: bool) -> usize {
        let stats = copies.values().stats();
        let divisor = if is_replica {
            REPLICA_MEMORY_DIVISOR
        } else {
            OWNER_MEMORY_DIVISOR
        };
        let most = self.memory.map_or(usize::MAX, |memory| memory / divisor);
        most.max(stats.limit).saturating_sub(stats.bytes)
    }

    /// Whether this node can merge a copy that leaves out values which it should already have. The
    /// copy must fit into memory, and no earlier values of the partition may be missing for lack of
    /// memory.
    pub(super) fn takes_delta(&self, copies: &Copies, received: &ReceivedCopy) -> bool {
        let bytes: usize = received.contents.topics.iter().map(cost_of).sum();
        !self.skipped.contains_key(&received.partition) && bytes <= self.free_bytes(copies, true)
    }

    /// Removes the values from a received copy if they do not fit into memory, and returns whether
    /// it has done so. `offer` is the sender's number for the copy, if this node gets it as the
    /// owner.
    pub(super) fn discard_if_too_large(
        &mut self,
        copies: &mut Copies,
        received: &mut ReceivedCopy,
        offer: Option<OfferSeq>,
        awake: Awake,
    ) -> bool {
        if self.memory.is_none() && self.skipped.is_empty() {
            return false;
        }

        let partition = received.partition;
        let bytes: usize = received.contents.topics.iter().map(cost_of).sum();
        let growth = bytes.saturating_sub(copies.values().bytes_in(partition));
        let fits = growth <= self.free_bytes(copies, received.is_replica);
        let source = (partition, received.from);
        if fits {
            if let Some(offer) = offer {
                if self.merged.is_empty() {
                    self.merged_until = awake + SKIPPED_VALUES_TIMEOUT;
                }
                self.merged.insert(source, offer);
            }
            self.note_fitted(received, bytes);
        } else {
            received.contents = Contents::default();
            // If this is a resend of a copy that was already merged, do not note its values as
            // missing. They have since been overwritten or evicted, so readers would wait for them
            // in vain.
            if offer.is_some() && self.merged.get(&source) == offer.as_ref() {
                return true;
            }
            self.note_skipped(received, bytes, awake);
        }

        copies.set_lacking(partition, self.skipped.contains_key(&partition));
        !fits
    }

    /// Records that the values of a copy, of size `bytes`, did not fit into memory.
    fn note_skipped(&mut self, received: &ReceivedCopy, bytes: usize, awake: Awake) {
        let skipped = self.skipped.entry(received.partition).or_default();
        skipped.bytes = bytes;
        skipped.at = awake;
        skipped.has_fitted = false;
        skipped.from = Some(received.from);
        if !received.is_replica {
            skipped.holders.insert(received.from);
        }
    }

    /// Records whether a copy of size `bytes` brings values that did not fit into memory earlier.
    fn note_fitted(&mut self, received: &ReceivedCopy, bytes: usize) {
        let Some(skipped) = self.skipped.get_mut(&received.partition) else {
            return;
        };

        // At an owner, a smaller copy from a different peer does not count, because that peer may
        // lack those values, too.
        skipped.has_fitted |=
            received.is_replica || bytes >= skipped.bytes || skipped.from == Some(received.from);
        skipped.holders.remove(&received.from);
        if skipped.is_merged() {
            self.skipped.remove(&received.partition);
        }
    }

    /// Returns [`Output::Evicting`] once, after this node has first evicted a last value.
    pub(super) fn poll_output(&mut self, copies: &Copies) -> Option<Output> {
        let is_first = !self.has_evicted && copies.values().stats().evicted > 0;
        self.has_evicted |= is_first;
        is_first.then_some(Output::Evicting)
    }

    /// Reviews the partitions whose values did not fit into memory. As their replica, asks the
    /// owner to resend those that fit by now. Stops waiting for values that can no longer arrive.
    pub(super) fn check(&mut self, context: &mut Context, copies: &mut Copies, parked: &Parked) {
        if !self.skipped.is_empty() {
            copies.values_mut().trim(Time::MAX);
        }

        let mut free = self.free_bytes(copies, true);
        let now = context.awake_time();
        if now >= self.merged_until {
            self.merged.clear();
        }
        self.skipped.retain(|partition, skipped| {
            skipped.forget_gone_senders(context, *partition);

            let is_awaited = skipped.is_awaited(context, copies, parked, *partition);
            let Some(log) = copies.log(*partition).filter(|_| is_awaited) else {
                copies.set_lacking(*partition, false);
                return false;
            };

            let is_due = log.is_replica
                && skipped.bytes <= free
                && now >= skipped.at + ASK_SKIPPED_VALUES_EVERY;
            if is_due && let Some(owner) = log.owner {
                free -= skipped.bytes;
                skipped.at = now;
                context.send(owner, Message::Incomplete(*partition));
            }
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::values::{End, TopicEntries};
    use crate::wire::{LogSeq, Stamp, Term};

    fn offer(from: u64) -> ReceivedCopy {
        let topic = TopicEntries {
            name: b"a".to_vec(),
            silent_ms: 0,
            forgotten: Stamp::new(1),
            entries: Vec::new(),
            fingerprint: Default::default(),
        };
        ReceivedCopy {
            from: Instance(from),
            partition: PartitionId::new(7),
            contents: Contents {
                topics: vec![topic],
                ..Contents::default()
            },
            records: Vec::new(),
            end: End {
                was_owner: false,
                term: Term::ZERO,
                last: LogSeq::ZERO,
                stored: LogSeq::ZERO,
                last_records: Vec::new(),
            },
            is_replica: false,
            basis: None,
        }
    }

    fn set_live(context: &mut Context, nodes: &[u64]) {
        let peer = |node: &u64| crate::mesh::Peer {
            instance: Instance(*node),
            record: Default::default(),
        };
        let topology = crate::mesh::Topology {
            record: Default::default(),
            peers: nodes.iter().map(peer).collect(),
            dead: Default::default(),
            left: Default::default(),
            ring: context.mesh.ring().clone(),
        };
        context.mesh.handle_topology(&topology, Time::ZERO);
    }

    #[test]
    fn readers_wait_for_the_offers_of_all_live_holders() {
        for does_die in [false, true] {
            let (mut room, mut copies) = (Room::default(), Copies::default());
            let mut context = Context::new(Instance(1));
            context.mine.insert(PartitionId::new(7));
            set_live(&mut context, &[2, 3]);
            copies.note_merged(PartitionId::new(7), false);
            copies.take_over(PartitionId::new(7), Term::FIRST);
            room.set_memory(Some(0));
            for from in [2, 3] {
                assert!(room.discard_if_too_large(
                    &mut copies,
                    &mut offer(from),
                    None,
                    Awake::default()
                ));
            }
            room.set_memory(None);
            assert!(!room.discard_if_too_large(&mut copies, &mut offer(2), None, Awake::default()));
            room.check(&mut context, &mut copies, &Parked::default());
            assert!(copies.ownership().withheld().contains(PartitionId::new(7)));
            if does_die {
                set_live(&mut context, &[]);
                room.check(&mut context, &mut copies, &Parked::default());
            } else {
                room.discard_if_too_large(&mut copies, &mut offer(3), None, Awake::default());
            }
            assert!(copies.ownership().withheld().is_empty());
        }
    }

    #[test]
    fn readers_do_not_wait_for_the_repetition_of_a_merged_offer() {
        let (mut room, mut copies) = (Room::default(), Copies::default());
        for (memory, number, is_lacking) in [(1 << 20, 1, false), (0, 1, false), (0, 2, true)] {
            room.set_memory(Some(memory));
            room.discard_if_too_large(
                &mut copies,
                &mut offer(2),
                Some(OfferSeq::new(number)),
                Awake::default(),
            );
            assert_eq!(room.skipped_bytes() > 0, is_lacking);
        }
    }
}
