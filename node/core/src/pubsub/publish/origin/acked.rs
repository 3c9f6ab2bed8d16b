//! How the origin admits and sends a message whose publisher asks for an ack.

use bytes::Bytes;

use super::Origin;
use super::newcomer::Held;
use crate::mesh::{ClientId, Time};
use crate::names::MESSAGES_OUTBOX;
use crate::output::{Grouped, Inner, Output, PublishError, Receipt};
use crate::pubsub::context::Context;
use crate::pubsub::publish::acked::Awaited;
use crate::pubsub::publish::buffered::{Buffered, Messages};
use crate::pubsub::publish::flight::Source;
use crate::pubsub::publish::outbox::New;
use crate::pubsub::publish::owner::Owner;
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::subscribers::receiver::Receiver;
use crate::pubsub::system;
use crate::wire::{MessageSeq, PartitionId, StreamId};

/// A message that asks for an ack, encoded for other nodes.
#[derive(Debug)]
struct Encoded<'a> {
    topic: &'a [u8],
    /// The partition of the message's topic.
    of_topic: PartitionId,
    bytes: &'a Bytes,
    taken_at: Time,
}

/// A message whose publisher asks for an ack.
#[derive(Clone, Debug)]
pub(crate) struct Acked {
    pub(crate) id: Bytes,
    pub(crate) key: u128,
    pub(crate) topic: Bytes,
    pub(crate) rest: Bytes,
    /// When this node has read the message. A value gets its stamp from this time, also if it is
    /// held back: meanwhile, another node can ack a resend, and later values can follow.
    pub(crate) read_at: Time,
}

impl Origin {
    /// A client has published an acked message.
    pub(crate) fn handle_acked_publish(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        acked: Acked,
    ) {
        let Acked {
            id,
            key,
            topic,
            rest,
            read_at,
        } = acked;

        let of_topic = context.partitions.of_topic(&topic);
        context.nodes.trim();
        context.clients.matcher.trim();
        let mut groups = self.groups.queues_of(&context.nodes, &topic);
        let is_value = Self::stream_of(context, &topic).is_values();
        let value_groups = if is_value { &groups[..] } else { &[] };
        let is_stored = match self.admit(context, client, &topic, rest.len(), value_groups) {
            Ok(is_stored) => is_stored,
            Err(why) => {
                let refusal = Output::Inner(Inner::Unpublished { client, id, why });
                return context.outputs.push_back(refusal);
            }
        };

        let is_held = self.newcomer.holds(context);
        let needs_receiver = !is_value && !is_stored && !client.is_internal();
        let Segment { bytes, .. } = if is_stored {
            system::stored(key, &topic, &rest)
        } else {
            system::acked(key, &topic, &rest)
        };
        if is_held {
            groups.clear();
        } else {
            self.note_acked(context, &topic, &bytes, &groups);
            if needs_receiver && groups.is_empty() {
                self.check_receivers(context, &topic);
            }
        }

        let mut awaited = Awaited::new(client, id, groups.len() as u32, context.now);
        if is_stored {
            groups.push(Bytes::from_static(MESSAGES_OUTBOX));
            awaited.add_outbox();
        }

        if is_held {
            awaited.await_groups();
        }
        // Let an internal client's message wait for room in group queues without a time limit,
        // unless it is a last value. A hub publishes an edge's outbox through such a client, and a
        // timeout and resend would break the order.
        awaited.is_patient = client.is_internal() && !is_value;
        self.in_flight.acked.charge(of_topic, bytes.len());

        let message = Encoded {
            topic: &topic,
            of_topic,
            bytes: &bytes,
            taken_at: if is_value { read_at } else { context.now },
        };

        let receipt = self.send_acked(context, owner, receiver, client, awaited, message);
        self.end_buffer(context, owner, receiver, &bytes);
        send_to_groups(context, groups, &bytes, Some(receipt));
        if is_held {
            let held = Held::new(client, receipt, &topic, bytes, needs_receiver);
            self.newcomer.hold(context, held);
        }
    }

    /// Checks a message that has `bytes` after its topic. Returns whether an edge stores it in its
    /// outbox, or why it is refused.
    /// For a last value, `value_groups` lists the groups that match its topic.
    fn admit(
        &mut self,
        context: &mut Context,
        client: ClientId,
        topic: &[u8],
        bytes: usize,
        value_groups: &[Bytes],
    ) -> Result<bool, PublishError> {
        match self.refusal(context, topic, bytes) {
            Some(why) => Err(why),
            None => self
                .storing
                .should_store(client, topic, topic.len() + bytes, value_groups),
        }
    }

    /// Notes an acked message if it has no subscriber.
    pub(super) fn check_receivers(&mut self, context: &mut Context, topic: &[u8]) {
        let nodes = context.nodes.find(topic);
        if context.nodes.ids(nodes).is_empty() {
            self.storing.note_unreceived(topic, context.now);
        }
    }

    /// The reason to refuse an acked message of this size now, if there is any.
    pub(crate) fn refusal(
        &self,
        context: &mut Context,
        topic: &[u8],
        bytes: usize,
    ) -> Option<PublishError> {
        let partition = context.partitions.of_topic(topic);
        if context.clients.is_withdrawn()
            || (self.refuses_values && Self::stream_of(context, topic).is_values())
        {
            Some(PublishError::Leaving)
        } else if context.now < self.stale_until && Self::stream_of(context, topic).is_values() {
            Some(PublishError::Paused)
        } else if context.lacks_rules
            && !context.mesh.live().is_empty()
            && !(context.orders.rule_of(topic)).is_some_and(|it| it.shows_values())
        {
            Some(PublishError::LacksRules)
        } else {
            let is_full = self
                .in_flight
                .acked
                .is_full_for(context, topic, bytes, partition);
            is_full.then_some(PublishError::Full)
        }
    }

    /// Sends a message that asks for an ack to all interested nodes, or to the owner of its topic.
    /// Returns its stream and sequence number. The publisher's ack may already be among the outputs
    /// by then.
    fn send_acked(
        &mut self,
        context: &mut Context,
        owner: &mut Owner,
        receiver: &mut Receiver,
        client: ClientId,
        awaited: Awaited,
        message: Encoded<'_>,
    ) -> Receipt {
        let Encoded {
            topic,
            of_topic,
            bytes,
            taken_at,
        } = message;

        let stream = Self::stream_of(context, topic);
        let range = 0..bytes.len();
        if stream == StreamId::DIRECT {
            let receipt = (
                StreamId::DIRECT,
                MessageSeq::FIRST + context.stats.taken_messages,
            );
            self.in_flight.acked.wait_for(receipt, awaited);

            let source = Source::Client {
                client,
                acked_on: Some(of_topic),
                trace: None,
            };
            self.send_all(
                context,
                owner,
                receiver,
                source,
                Messages::one(bytes, range),
            );
            return receipt;
        }

        self.flush_stream(context, owner, receiver, stream);
        owner.count_topics(context.limits.frames, 1, bytes, range);
        let new = New {
            stream,
            client,
            count: 1,
            body: bytes.clone(),
            taken_at,
            acked_on: Some(of_topic),
        };

        let assigned = self.in_flight.assign(context, new);
        let receipt = (stream, assigned.header.last());
        self.in_flight.acked.wait_for(receipt, awaited);
        if let Some(target) = assigned.to {
            let record = Buffered::whole(context.me, assigned.header, bytes);
            self.send_to_owner(context, owner, receiver, target, record, assigned.stamp);
        }
        receipt
    }
}

pub(super) fn send_to_groups(
    context: &mut Context,
    queues: Vec<Bytes>,
    body: &Bytes,
    receipt: Option<Receipt>,
) {
    if queues.is_empty() {
        return;
    }
    let grouped = queues.into_iter().map(|queue| Grouped {
        queue,
        body: body.clone(),
        receipt,
        publisher: None,
    });
    let output = Output::Grouped(grouped.collect());
    context.outputs.push_back(output);
}
