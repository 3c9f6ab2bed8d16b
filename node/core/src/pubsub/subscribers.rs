//! The receiving side of publish/subscribe: matches the messages that arrive at this node against
//! its clients' subscriptions, and queues them for these clients.

pub(super) mod blocked;
pub(super) mod budget;
pub(super) mod client;
pub(super) mod clients;
pub(super) mod delivered;
pub(super) mod gates;
pub(super) mod held;
pub(super) mod lane;
pub(crate) mod large;
mod last_values;
pub(super) mod matcher;
pub(super) mod queue;
pub(super) mod received;
pub(super) mod receiver;
pub(super) mod rules;
mod slow;
mod stalled;
mod subscribed;
