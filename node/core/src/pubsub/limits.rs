//! The limits of publish/subscribe.

use zmesh_zmtp::frames::FrameLimits;

use crate::settings::QueueConfig;

/// The limits of a router.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Limits of one message.
    pub frames: FrameLimits,
    /// Bytes of one publisher that may be in flight.
    pub connection_budget: usize,
    /// Bytes of all publishers together that may be in flight.
    pub node_budget: usize,
    /// How many subscriptions one client may have.
    pub subscriptions: usize,
    /// The default limit and policy of a subscriber's queue.
    pub queue: QueueConfig,
    /// Memory that all subscribers' queues may take together, see
    /// [`super::Router::handle_queue_budget`].
    pub queue_budget: usize,
}
