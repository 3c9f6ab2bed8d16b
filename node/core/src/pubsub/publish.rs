//! The way of a message from its publisher to the nodes that are interested in it.

pub(super) mod accumulator;
pub(super) mod acked;
pub(super) mod budgets;
pub(super) mod buffered;
pub(super) mod flight;
pub(super) mod gather;
pub(super) mod hand_off;
pub(super) mod in_flight;
pub(super) mod orders;
pub(super) mod origin;
pub(super) mod outbox;
pub(super) mod owner;
pub(super) mod partitions;
pub(super) mod topics;
pub(super) mod trace;
