//! Acked publishing: the publisher is notified when all interested nodes have its message. It may
//! send the message again, through any node, and subscribers still get it once.
//!
//! An acked message is forwarded like any other, but carries a hash of its publisher and its id.
//! Receivers use this key to skip duplicates (`delivered`).

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::output::{Inner, Output, PublishError, Receipt};
use crate::pubsub::context::Context;
use crate::pubsub::timers::ACKED_PUBLISH_TIMEOUT;
use crate::wire::PartitionId;

/// Stands in place of a number of receivers if an interested node did not get the message.
pub(crate) const MISSED: u32 = u32::MAX;

/// The deduplication key of a message: a hash of its publisher and its id.
pub fn message_key(publisher: &[u8], id: &[u8]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&(publisher.len() as u64).to_be_bytes());
    hasher.update(publisher);
    hasher.update(id);
    let mut first = [0; 16];
    first.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    u128::from_be_bytes(first)
}

/// A message whose publisher has asked for an ack, and has no answer yet.
#[derive(Debug)]
pub(crate) struct Awaited {
    client: ClientId,
    id: Bytes,
    since: Time,
    /// How many groups match the message's topic.
    groups: u32,
    /// How many groups have yet to accept the message. The outbox of an edge counts as one.
    outstanding: u32,
    error: Option<PublishError>,
    /// The number of nodes that have the message, once all interested nodes do.
    receivers: Option<u32>,
    /// Whether the message enters the outbox of an edge. The ack then reports at least one
    /// receiver.
    is_stored: bool,
    /// Whether the message waits without a time limit for room in the queues of the groups that
    /// match it. If it timed out instead, its resend would arrive behind the publisher's later
    /// messages.
    pub(crate) is_patient: bool,
}

/// The messages for which this node's publishers await an ack.
#[derive(Debug, Default)]
pub(crate) struct AckedPublishing {
    awaited: BTreeMap<Receipt, Awaited>,
    /// The bytes in flight of messages that ask for an ack, by the partition of their topic.
    in_flight: HashMap<PartitionId, usize, FixedState>,
}

impl AckedPublishing {
    /// Whether a message that asks for an ack must be refused for lack of room. That is so if a
    /// node with subscribers of `topic` reports queues far over their limits.
    ///
    /// It is also so if twice this node's budget is in flight, unless both the message and the
    /// bytes of such messages in flight for `partition` are small: below `Publishers::reserve`.
    pub(crate) fn is_full_for(
        &self,
        context: &mut Context,
        topic: &[u8],
        bytes: usize,
        partition: PartitionId,
    ) -> bool {
        let publishers = &context.publishers;
        if !publishers.full_nodes().is_empty() {
            let set = context.nodes.find(topic);
            let mut nodes = context.nodes.ids(set).iter();
            if nodes.any(|slot| publishers.full_nodes().contains(slot)) {
                return true;
            }
        }
        let in_flight = self.in_flight.get(&partition).copied();
        publishers.is_overfull() && in_flight.unwrap_or_default().max(bytes) >= publishers.reserve()
    }

    /// Adds a message that asks for an ack to the bytes in flight of its topic's partition.
    pub(crate) fn charge(&mut self, partition: PartitionId, bytes: usize) {
        *self.in_flight.entry(partition).or_default() += bytes;
    }

    /// Subtracts a message that asked for an ack from the bytes in flight of its topic's partition.
    pub(crate) fn discharge(&mut self, partition: PartitionId, bytes: usize) {
        if let Entry::Occupied(mut in_flight) = self.in_flight.entry(partition) {
            invariant("an acked message is discharged once", || {
                bytes <= *in_flight.get()
            });
            *in_flight.get_mut() -= bytes;
            if *in_flight.get() == 0 {
                in_flight.remove();
            }
        }
    }

    /// Registers a message that asks for an ack, so that its publisher gets an answer.
    pub(crate) fn wait_for(&mut self, receipt: Receipt, awaited: Awaited) {
        self.awaited.insert(receipt, awaited);
    }

    /// Notes that one group's queue has accepted the message that `receipt` identifies, or has
    /// failed with `error`. Answers the publisher if no other group or node is outstanding.
    pub(crate) fn handle_group_has(
        &mut self,
        context: &mut Context,
        receipt: Receipt,
        error: Option<PublishError>,
    ) {
        let Some(awaited) = self.awaited.get_mut(&receipt) else {
            return;
        };
        awaited.outstanding = awaited.outstanding.saturating_sub(1);
        awaited.error = awaited.error.or(error);
        self.answer_if_complete(context, receipt);
    }

    /// Makes a message wait for further groups, which this node did not know at first.
    pub(crate) fn add_groups(&mut self, receipt: Receipt, groups: u32) {
        if let Some(awaited) = self.awaited.get_mut(&receipt) {
            awaited.groups += groups;
            awaited.outstanding += groups;
        }
    }

    /// Notes that all interested nodes have a message. `receivers` is the number of these nodes.
    pub(crate) fn handle_published(
        &mut self,
        context: &mut Context,
        receipt: Receipt,
        receivers: u32,
    ) {
        if let Some(awaited) = self.awaited.get_mut(&receipt) {
            awaited.receivers = Some(receivers);
            self.answer_if_complete(context, receipt);
        }
    }

    /// Answers the publisher once all nodes and groups have the message.
    fn answer_if_complete(&mut self, context: &mut Context, receipt: Receipt) {
        let awaited = self.awaited.get(&receipt);
        let is_complete = awaited.is_some_and(|it| it.outstanding == 0 && it.receivers.is_some());
        if is_complete && let Some(awaited) = self.awaited.remove(&receipt) {
            context.outputs.push_back(awaited.answer());
        }
    }

    /// Answers with [`PublishError::Late`] each message whose publisher has waited
    /// [`ACKED_PUBLISH_TIMEOUT`] for its ack, except messages that have no time limit.
    pub(crate) fn fail_timed_out(&mut self, context: &mut Context) {
        let Some(before) = context.now.checked_sub(ACKED_PUBLISH_TIMEOUT) else {
            return;
        };
        self.awaited.retain(|_, awaited| {
            let is_late = awaited.since <= before && !awaited.is_patient;
            if is_late {
                context
                    .outputs
                    .push_back(awaited.unpublished(PublishError::Late));
            }
            !is_late
        });
    }

    /// Forgets the acks that are owed to a publisher that has disconnected.
    pub(crate) fn forget(&mut self, client: ClientId) {
        self.awaited.retain(|_, it| it.client != client);
    }

    /// When the oldest message without an answer was published.
    pub(crate) fn oldest(&self) -> Option<Time> {
        self.awaited.values().map(|it| it.since).min()
    }

    pub(crate) fn is_awaited(&self, receipt: Receipt) -> bool {
        self.awaited.contains_key(&receipt)
    }

    pub(crate) fn is_patient(&self, receipt: Receipt) -> bool {
        self.awaited.get(&receipt).is_some_and(|it| it.is_patient)
    }

    /// Whether a publisher waits for an answer to an acked message.
    pub(crate) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.awaited.values().any(|it| it.client == client)
    }
}

impl Awaited {
    pub(crate) fn new(client: ClientId, id: Bytes, groups: u32, since: Time) -> Self {
        Self {
            client,
            id,
            since,
            groups,
            outstanding: groups,
            error: None,
            receivers: None,
            is_stored: false,
            is_patient: false,
        }
    }

    pub(crate) fn add_outbox(&mut self) {
        self.is_stored = true;
        self.outstanding += 1;
    }

    /// Delays the answer until the message's groups are known. This wait counts as one group in
    /// [`AckedPublishing::handle_group_has`].
    pub(crate) fn await_groups(&mut self) {
        self.outstanding += 1;
    }

    /// The answer to the publisher: how many nodes and groups got the message, or why it failed.
    fn answer(&self) -> Output {
        match (self.error, self.receivers) {
            (Some(why), _) => self.unpublished(why),
            (None, Some(MISSED)) => self.unpublished(PublishError::Late),
            (None, receivers) => Output::Inner(Inner::Published {
                client: self.client,
                id: self.id.clone(),
                receivers: receivers
                    .unwrap_or(0)
                    .max(self.is_stored.into())
                    .saturating_add(self.groups),
            }),
        }
    }

    fn unpublished(&self, why: PublishError) -> Output {
        Output::Inner(Inner::Unpublished {
            client: self.client,
            id: self.id.clone(),
            why,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_depends_on_the_publisher_and_the_id() {
        assert_eq!(message_key(b"a", b"bc"), message_key(b"a", b"bc"));
        assert_ne!(message_key(b"a", b"bc"), message_key(b"ab", b"c"));
    }
}
