//! The outputs that one part of the core passes to another. The driver never sees them.

use bytes::Bytes;

use super::errors::{InquiryError, PublishError, PushError};
use crate::mesh::{ClientId, Instance};
use crate::wire::pubsub::Restored;
use crate::wire::queues::Verdict;
use crate::wire::values::{Fetch, Page, Record};
use crate::wire::{Header, PartitionSet};

/// What one part of the core passes to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inner {
    /// A session to a process begins. Messages of earlier sessions no longer count.
    Began(Instance),
    /// A publisher has used half of its budget, so the sessions must ask all peers for acks.
    AskForAcks,
    /// An acked message is done: all interested nodes have it.
    Published {
        /// The client.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// How many nodes and groups have it.
        receivers: u32,
    },
    /// An acked message was refused, or it is unknown whether all interested nodes have it.
    Unpublished {
        /// The client.
        client: ClientId,
        /// The client's id for the message.
        id: Bytes,
        /// Why.
        why: PublishError,
    },
    /// Every member knows that a client has joined the group of this name. The flag says that the
    /// group is new.
    Joined(ClientId, Bytes, bool),
    /// Other nodes have ended this group of a client for a while.
    Missed(ClientId, Bytes),
    /// A client has left this group with a command over another connection.
    Left(ClientId, Bytes),
    /// Notifies a publisher that its message for a group is committed, or why not.
    GroupHas(Receipt, Option<PublishError>),
    /// Messages on topics with kept messages, for this node as the owner of their partition.
    AppendToLog(Record, Option<u64>),
    /// Sends kept messages to all subscribers.
    SendToSubscribers {
        /// The node that received them from the publisher.
        origin: Instance,
        /// Describes them.
        header: Header,
        /// The messages.
        body: Bytes,
        /// The stamp of the first one.
        stamp: u64,
    },
    /// All interested nodes have messages of this origin that this node published as their owner:
    /// the partition, the last number, and the number of nodes.
    MarkDelivered(Instance, (u16, u64, u32)),
    /// The same, except for dead nodes. [`Inner::MarkDelivered`] follows.
    MarkReached(Instance, (u16, u64, u32)),
    /// Notifies the origin that a record is done: its partition, its last number there, and how
    /// many nodes have it.
    AckToOrigin(Instance, (u16, u64, u32)),
    /// Another node owns this partition: records for it must be sent again.
    Elsewhere(u16),
    /// Asks a node, which can be this one, for kept messages.
    Fetch(Instance, Fetch),
    /// Sends kept messages to this node.
    Page(Instance, Box<Page>),
    /// Kept messages from a node, for a client's `$zmesh.get`. The node is no longer the owner of
    /// these partitions, if another one is.
    Got(Instance, Box<Page>, PartitionSet),
    /// The values of a partition of this node have changed by a merge.
    Merged(u16),
    /// A merge has undone a resend, which subscribers may have as their value.
    Restored(Restored),
    /// A client's task is committed, unless there is an error.
    Pushed(ClientId, PushId, Option<PushError>),
    /// The task of a client that has asked for its id is committed.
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

/// Identifies an acked message: its partition, and its sequence number there.
pub type Receipt = (u16, u64);
