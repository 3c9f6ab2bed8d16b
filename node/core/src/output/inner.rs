//! The outputs that one part of the core passes to another. The driver never sees them.

use bytes::Bytes;

use super::errors::{InquiryError, PublishError, PushError};
use crate::mesh::{ClientId, Instance};
use crate::wire::pubsub::{RecordAck, Restored};
use crate::wire::queues::Verdict;
use crate::wire::values::{Fetch, Page, Record};
use crate::wire::{Header, MessageSeq, PartitionId, PartitionSet, Stamp, StreamId};

/// A message from one part of the core to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inner {
    /// A session to a process begins. Messages of earlier sessions no longer count.
    Began(Instance),
    /// A publisher has used half of its budget, so the sessions must ask all peers for acks.
    AskForAcks,
    /// All interested nodes have a message whose publisher waits for an ack.
    Published {
        /// The client that has published the message.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// How many nodes and groups have the message.
        receivers: u32,
    },
    /// An acked message was refused, or it is unknown whether all interested nodes have it.
    Unpublished {
        /// The client that has published the message.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// The cause, which determines the client's error.
        why: PublishError,
    },
    /// Every member knows that a client has joined the group of this name. The flag says that the
    /// group is new.
    Joined(ClientId, Bytes, bool),
    /// The client's group has missed messages, because other nodes had let the group expire.
    Missed(ClientId, Bytes),
    /// A client has left this group with a command over another connection.
    Left(ClientId, Bytes),
    /// Notifies a publisher that its message for a group is committed, or why not.
    GroupHas(Receipt, Option<PublishError>),
    /// `pubsub` → `values`: appends new values to the log of a partition that this node owns. The
    /// number is the origin's stamp, if any.
    AppendToLog(Record, Option<Stamp>),
    /// `values` → `pubsub`: sends a replicated record of the log to all subscribers.
    SendToSubscribers {
        /// The node that received the messages from the publisher.
        origin: Instance,
        /// The partition, publisher and sequence numbers of the messages.
        header: Header,
        /// The messages.
        body: Bytes,
        /// The stamp of the first message.
        stamp: Stamp,
    },
    /// `pubsub` → `values`: all interested nodes have a record of this origin.
    MarkDelivered(Instance, RecordAck),
    /// `pubsub` → `values`: all interested nodes that are alive have a record.
    /// [`Inner::MarkDelivered`] follows, with the same fields.
    MarkReached(Instance, RecordAck),
    /// `values` → `pubsub`: tells the origin that its record is done.
    AckToOrigin(Instance, RecordAck),
    /// Another node owns the partition of this stream, so its records must be sent again.
    Elsewhere(StreamId),
    /// Asks the given node for last values. A node can also ask itself.
    Fetch(Instance, Fetch),
    /// Sends a page of last values to the given node.
    Page(Instance, Box<Page>),
    /// The given node has sent a page for a client's `$zmesh.get`. In the given partitions, the
    /// page is older than messages that have already arrived here.
    Got(Instance, Box<Page>, PartitionSet),
    /// The values of a partition of this node have changed by a merge.
    Merged(PartitionId),
    /// A merge has found that a topic's value was only a resend of an older message. Subscribers
    /// may need the restored value.
    Restored(Restored),
    /// A client's task is committed, unless there is an error.
    Pushed(ClientId, PushId, Option<PushError>),
    /// A push whose client has asked for the task's id is committed. The `Verdict` has that id.
    Identified(ClientId, PushId, Result<Verdict, InquiryError>),
    /// A client's cancellation has ended.
    Cancelled(ClientId, PushId, Result<Verdict, InquiryError>),
}

/// Identifies an acked push or a cancellation in its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushId {
    /// The frames that came before the command, with their headers.
    pub envelope: Bytes,
    /// The client's id for the task.
    pub id: Bytes,
}

/// Identifies an acked message: its stream, and its sequence number there.
pub type Receipt = (StreamId, MessageSeq);
