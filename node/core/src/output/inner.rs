//! The outputs that one part of the core passes to another. The driver never sees them.

use bytes::Bytes;

use super::errors::{InquiryError, PublishError, PushError};
use crate::mesh::{ClientId, Instance};
use crate::wire::pubsub::{RecordAck, Restored};
use crate::wire::queues::Verdict;
use crate::wire::values::{Fetch, Found, Page, Read, Record};
use crate::wire::{Header, MessageSeq, PartitionId, PartitionSet, Stamp, StreamId};

/// A message from one part of the core to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inner {
    /// This node has begun a new session to this peer. Messages that it sent in earlier sessions
    /// may be lost.
    Began(Instance),
    /// A publisher's unacked messages have reached half of its budget. The sessions must ask all
    /// peers for acks, which free that budget.
    AskForAcks,
    /// A message has reached all nodes with matching subscriptions, so its publisher gets the ack
    /// that it has asked for.
    Published {
        /// The client that has published the message.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// The number of subscribers' nodes plus the number of groups that have received the
        /// message.
        receivers: u32,
    },
    /// A publisher gets an error instead of an ack. Its message was refused, or may not have
    /// reached all nodes with matching subscriptions.
    Unpublished {
        /// The client that has published the message.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// Why the message has failed. This determines the error that the publisher gets.
        why: PublishError,
    },
    /// All nodes know that a client has joined the group of this name, so the join can be
    /// confirmed. The flag is set if the group did not exist before, or has missed messages.
    Joined(ClientId, Bytes, bool),
    /// Tells a client that its group of this name has missed messages, because other nodes had let
    /// the group expire.
    Missed(ClientId, Bytes),
    /// Unsubscribes this connection from the group of this name. Its client has sent the command to
    /// leave over another of its connections.
    Left(ClientId, Bytes),
    /// `queues` → `pubsub`: a published message is committed in a group's work queue, or has failed
    /// with this error. The ack to the publisher waits for this result.
    GroupHas(Receipt, Option<PublishError>),
    /// `pubsub` → `values`: appends new values to the log of a partition that this node owns. The
    /// stamp is the one that their origin has given them, if any.
    AppendToLog(Record, Option<Stamp>),
    /// `values` → `pubsub`: a record in a partition's log of last values is replicated, so its
    /// messages can now be sent to the subscribers.
    SendToSubscribers {
        /// The node that received the messages from the publisher.
        origin: Instance,
        /// The partition, publisher and sequence numbers of the messages.
        header: Header,
        /// The encoded messages to send to the subscribers.
        body: Bytes,
        /// The stamp of the first message.
        stamp: Stamp,
    },
    /// `pubsub` → `values`: a record of last values has reached all nodes with matching
    /// subscriptions. The instance is the record's origin.
    MarkDelivered(Instance, RecordAck),
    /// `pubsub` → `values`: a record of last values has reached all live nodes with matching
    /// subscriptions. The instance is the record's origin. [`Inner::MarkDelivered`] follows later
    /// for the same record.
    MarkReached(Instance, RecordAck),
    /// `values` → `pubsub`: sends the given origin the ack for one of its records of last values.
    /// The origin then no longer has to resend that record.
    AckToOrigin(Instance, RecordAck),
    /// `values` → `pubsub`: this node has sent records of this stream to a node that does not own
    /// their partition. It must resend them to the right owner.
    Elsewhere(StreamId),
    /// Asks the given node for last values. A node can also ask itself.
    Fetch(Instance, Fetch),
    /// `services` → `values`: asks the given node for a topic's messages after a cursor.
    Read(Instance, Box<Read>),
    /// `values` → `services`: an owner has answered the read from a cursor with this id.
    Found(u64, Found),
    /// Sends a page of last values to the given node.
    Page(Instance, Box<Page>),
    /// The given node has sent a page of last values for a client's `$zmesh.get`. The set names the
    /// partitions for which the page is outdated, because this node has already received newer
    /// messages.
    Got(Instance, Box<Page>, PartitionSet),
    /// A merge of two copies has changed the last values of this partition, which this node owns.
    /// The subscribers' nodes must read the partition again.
    Merged(PartitionId),
    /// A merge has restored a topic's value, which a resend of an older message had overwritten.
    /// Subscribers that received the resend need the restored value.
    Restored(Restored),
    /// Answers a client's push: with an ack if the task is committed, or else with this error.
    Pushed(ClientId, PushId, Option<PushError>),
    /// Answers a committed push whose client has asked for the id of the task. The result has that
    /// id, or the reason why it is unknown.
    Identified(ClientId, PushId, Result<Verdict, InquiryError>),
    /// Answers a client's request to cancel a task: with the verdict of the queue's owner, or with
    /// an error.
    Cancelled(ClientId, PushId, Result<Verdict, InquiryError>),
}

/// The parts of a client's push or cancel command that the answer repeats, so that the client can
/// match the two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushId {
    /// The routing frames that came before the command in the client's message, including their
    /// ZMTP frame headers.
    pub envelope: Bytes,
    /// The id that the client has chosen for its push or cancel command.
    pub id: Bytes,
}

/// Identifies a published message whose publisher waits for an ack: its stream, and its sequence
/// number in that stream.
pub type Receipt = (StreamId, MessageSeq);
