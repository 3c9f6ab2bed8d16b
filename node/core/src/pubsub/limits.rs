//! The limits of publish/subscribe.

use zmesh_zmtp::frames::FrameLimits;

use crate::settings::QueueConfig;

/// The limits of publish/subscribe at one node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The limits on the bytes and the number of frames of one message.
    pub frames: FrameLimits,
    /// How many bytes of one publisher's messages may be unacked by other nodes before this node
    /// stops reading from that publisher.
    pub connection_budget: usize,
    /// How many bytes of the messages of all this node's publishers together may be unacked by
    /// other nodes.
    pub node_budget: usize,
    /// How many subscriptions one client may have.
    pub subscriptions: usize,
    /// The default size limit of a subscriber's queue, and what happens when the queue is full.
    pub queue: QueueConfig,
    /// Memory that all subscribers' queues may take together, see
    /// [`super::Router::handle_queue_budget`].
    pub queue_budget: usize,
}
