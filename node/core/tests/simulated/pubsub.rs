//! Exact sequences of events for the forwarding core. The tests use three nodes, or one node with a
//! scripted peer.

mod acked;
mod budgets;
mod clients;
mod direct;
mod linked;
mod members;
mod message;
mod named;
mod plan;
mod scenarios;
mod subscriptions;
mod world;
