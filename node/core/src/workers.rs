//! The parts that services and work queues share: the buffers of outgoing messages for clients, and
//! the forwarding of workers' reports between nodes.

mod outbound;
pub(crate) mod relay;
mod reply_memory;
mod reply_queue;
mod siblings;

pub(crate) use self::outbound::Outbound;
pub use self::outbound::OutboundStats;
pub(crate) use self::reply_memory::ReplyMemory;
pub(crate) use self::reply_queue::ReplyQueue;
pub(crate) use self::siblings::Siblings;
