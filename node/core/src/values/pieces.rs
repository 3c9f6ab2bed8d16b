//! Copies of partitions travel in pieces. This splits them, and joins those that arrive.

use std::collections::BTreeMap;
use std::vec::IntoIter;

use super::context::Context;
use super::copies::Copies;
use super::log::LogRank;
use super::topic::{MESSAGE_BYTES, cost_of, detach};
use crate::disk::millis;
use crate::mesh::{Instance, Time};
use crate::wire::values::{Basis, Contents, End, Key, Message, Part, Stamped, TopicEntries};
use crate::wire::{LogSeq, OfferSeq, PartitionId, PartitionSet};

/// The approximate size of one piece of a copy, measured as the memory of its values.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// When a copy is split into pieces, each small item counts as this many bytes: an idempotency key,
/// a record's header, or a stored message that the receiver must hash to check a digest.
const ITEM_BYTES: usize = 128;

/// The bytes that each piece of a copy counts as, in addition to its contents.
const HEAD_BYTES: usize = 256;

/// A peer's copy of a partition, assembled from all its pieces.
#[derive(Debug)]
pub(super) struct ReceivedCopy {
    pub(super) from: Instance,
    pub(super) partition: PartitionId,
    pub(super) contents: Contents,
    pub(super) records: Vec<Stamped>,
    pub(super) end: End,
    /// Whether this node gets the copy as the partition's replica, rather than as its owner.
    pub(super) is_replica: bool,
    /// The data that the sender has left out, because it expects this node to have them.
    pub(super) basis: Option<Basis>,
}

impl ReceivedCopy {
    /// How recent the copy's log is, to compare with [`Log::rank`](super::log::Log::rank).
    pub(super) fn rank(&self) -> LogRank {
        LogRank {
            term: self.end.term,
            is_of_owner: self.end.was_owner,
            last: self.end.last,
        }
    }
}

/// The unsent rest of a partition's copy, frozen at the start of its transfer to a peer. The bytes
/// of its messages are shared with the store, not copied.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) offer: Option<OfferSeq>,
    /// The position of the last message in the partition's log when the snapshot was taken.
    pub(super) last: LogSeq,
    /// The data that the copy leaves out, because the receiver is expected to have them.
    pub(super) basis: Option<Basis>,
    /// If a digest is sent instead of the values: how many stored messages and idempotency keys the
    /// receiver must hash to check it.
    compared: usize,
    partition: PartitionId,
    index: u32,
    /// The data that only the copy's first piece carries: each origin's highest sequence number,
    /// the highest stamp of the topics that were removed completely, and the ancestry.
    head: Contents,
    /// The remaining entries of a topic that did not fit into the previous piece.
    split_topic: Option<TopicEntries>,
    topics: IntoIter<TopicEntries>,
    keys: IntoIter<Key>,
    records: IntoIter<Stamped>,
    end: Option<End>,
}

impl Snapshot {
    /// Prepares the whole copy `all` to be sent in pieces.
    pub(super) fn new(mut all: Part, basis: Option<Basis>, compared: usize) -> Self {
        Self {
            offer: all.offer,
            last: all.end.as_ref().map_or(LogSeq::ZERO, |it| it.last),
            basis,
            compared,
            partition: all.partition,
            index: 0,
            split_topic: None,
            topics: std::mem::take(&mut all.contents.topics).into_iter(),
            keys: std::mem::take(&mut all.contents.keys).into_iter(),
            head: all.contents,
            records: all.unfinished.into_iter(),
            end: all.end,
        }
    }

    pub(super) fn is_sent(&self) -> bool {
        self.end.is_none()
    }

    /// Builds the message with the copy's next piece. Also returns the bytes to charge to the
    /// peer's send window.
    pub(super) fn next_piece(&mut self) -> (Message, usize) {
        let basis = match self.index {
            0 => self.basis,
            _ if self.split_topic.is_some() => Some(Basis::Piece),
            _ => None,
        };
        let mut piece = Part {
            partition: self.partition,
            index: self.index,
            offer: self.offer,
            contents: std::mem::take(&mut self.head),
            unfinished: Vec::new(),
            end: None,
        };

        let mut bytes = HEAD_BYTES;
        while bytes < PIECE_BYTES && !self.is_sent() {
            if let Some(mut topic) = self.split_topic.take().or_else(|| self.topics.next()) {
                self.split_topic = split_after(&mut topic, PIECE_BYTES - bytes);
                bytes += cost_of(&topic);
                piece.contents.topics.push(topic);
            } else if let Some(key) = self.keys.next() {
                bytes += ITEM_BYTES;
                piece.contents.keys.push(key);
            } else if let Some(record) = self.records.next() {
                bytes += ITEM_BYTES + record.logged.record.body.len();
                piece.unfinished.push(record);
            } else {
                piece.end = self.end.take();
            }
        }

        self.index += 1;
        bytes += ITEM_BYTES * std::mem::take(&mut self.compared);
        match basis {
            Some(basis) => (Message::Delta(basis, Box::new(piece)), bytes),
            None => (Message::Merge(piece), bytes),
        }
    }
}

/// Shortens `topic` to its first entries, up to the one with which their size reaches `bytes`.
/// Returns the removed entries, if any.
fn split_after(topic: &mut TopicEntries, mut bytes: usize) -> Option<TopicEntries> {
    let mut count = 0;
    while bytes > 0
        && let Some(entry) = topic.entries.get(count)
    {
        bytes = bytes.saturating_sub(entry.message.len() + MESSAGE_BYTES);
        count += 1;
    }
    if count == topic.entries.len() {
        return None;
    }

    let mut rest = std::mem::take(&mut topic.entries);
    topic.entries = rest.drain(..count).collect();
    Some(TopicEntries {
        name: topic.name.clone(),
        entries: rest,
        ..*topic
    })
}

/// The copies from peers whose last piece has not arrived. A copy is merged only when it is
/// complete, because its idempotency keys follow its topics. Without them, a resend of an old
/// message could appear as the current value.
///
/// Invariant: each arriving copy has all its pieces so far, without a gap.
#[derive(Debug, Default)]
pub(super) struct Incoming(BTreeMap<(Instance, PartitionId), Arriving>);

#[derive(Debug)]
struct Arriving {
    all: Part,
    basis: Option<Basis>,
    /// When the copy's first piece arrived. The ages of topics and idempotency keys in all its
    /// pieces are taken to be as of this time.
    since: Time,
}

impl Incoming {
    /// Adds a piece to the copy that is arriving from a peer. If an earlier piece is missing, drops
    /// the whole copy, which the peer will resend.
    pub(super) fn add(&mut self, from: Instance, basis: Option<Basis>, mut piece: Part, now: Time) {
        piece.contents.topics.iter_mut().for_each(detach);
        let key = (from, piece.partition);
        let before = self.0.remove(&key);
        if piece.index == 0 {
            let all = piece;
            let since = now;
            self.0.insert(key, Arriving { all, basis, since });
        } else if let Some(mut copy) = before.filter(|it| it.all.index == piece.index - 1) {
            let all = &mut copy.all;
            let topics = &mut piece.contents.topics;
            let continues = basis == Some(Basis::Piece) && !topics.is_empty();
            if continues && let Some(split_topic) = all.contents.topics.last_mut() {
                split_topic.entries.extend(topics.remove(0).entries);
            }
            all.index = piece.index;
            all.contents.append(piece.contents);
            all.unfinished.extend(piece.unfinished);
            self.0.insert(key, copy);
        }
    }

    /// Removes and returns a peer's assembled copy, after its last piece has arrived. Returns
    /// `None` if a piece is missing, or the copy has invalid partition ids or sequence numbers.
    pub(super) fn finish(
        &mut self,
        from: Instance,
        partition: PartitionId,
        end: End,
        offer: Option<OfferSeq>,
        now: Time,
    ) -> Option<ReceivedCopy> {
        let Arriving {
            mut all,
            basis,
            since,
        } = self.0.remove(&(from, partition))?;
        let Contents { topics, keys, .. } = &mut all.contents;
        let topic_ages = topics.iter_mut().map(|it| &mut it.silent_ms);
        for age in topic_ages.chain(keys.iter_mut().map(|it| &mut it.age_ms)) {
            *age = age.saturating_add(millis(now.saturating_sub(since)));
        }
        is_sound(&all, &end).then_some(ReceivedCopy {
            from,
            partition,
            contents: all.contents,
            records: all.unfinished,
            end,
            is_replica: is_for_replica(offer),
            basis,
        })
    }

    /// Drops the partly received copies that no longer belong at this node, because their senders
    /// will not finish them.
    pub(super) fn forget_abandoned(&mut self, context: &Context, copies: &Copies) {
        self.0.retain(|(_, partition), partial| {
            if is_for_replica(partial.all.offer) {
                !copies.owns(*partition)
            } else {
                context.mine.contains(*partition) || copies.owns(*partition)
            }
        });
    }

    /// Drops the partly received copies of these partitions from `owner`, which has chosen another
    /// node as their replica.
    pub(super) fn forget_replicas(&mut self, owner: Instance, partitions: &PartitionSet) {
        self.0.retain(|(from, partition), partial| {
            let is_dismissed = *from == owner
                && is_for_replica(partial.all.offer)
                && partitions.contains(*partition);
            !is_dismissed
        });
    }

    pub(super) fn forget_gone(&mut self, context: &mut Context) {
        self.0.retain(|(node, _), _| !context.is_long_gone(*node));
    }
}

/// Whether a copy goes to the partition's replica. Only copies for the owner have an offer number.
fn is_for_replica(offer: Option<OfferSeq>) -> bool {
    offer.is_none()
}

/// Whether the partition ids and sequence numbers in a received copy are valid. A peer has sent
/// them, so they can be anything.
fn is_sound(all: &Part, end: &End) -> bool {
    let mut records = all.unfinished.iter().map(|it| &it.logged);
    let is_partition = all.partition.is_valid();
    let are_sound = records.all(|it| it.is_sound() && it.record.partition() == all.partition);
    is_partition && are_sound && end.is_sound()
}
