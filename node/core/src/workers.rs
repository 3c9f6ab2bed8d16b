//! The parts that services and work queues share: queues for clients, and the relay of workers'
//! reports.

mod outbound;
pub(crate) mod relay;
mod reply_queue;
mod siblings;

pub(crate) use self::outbound::Outbound;
pub use self::outbound::OutboundStats;
pub(crate) use self::reply_queue::ReplyQueue;
pub(crate) use self::siblings::Siblings;
