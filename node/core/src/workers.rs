//! What services and work queues have in common about their workers.

mod outbound;
pub(crate) mod relay;
mod reply_queue;
mod siblings;

pub(crate) use self::outbound::Outbound;
pub use self::outbound::OutboundStats;
pub(crate) use self::reply_queue::ReplyQueue;
pub(crate) use self::siblings::Siblings;
