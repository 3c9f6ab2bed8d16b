//! Cluster membership as a pure state machine: SWIM with Lifeguard.
//!
//! It has no clock, no socket and no source of randomness. To drive it, pass one input
//! (`handle_*(…, now)`), drain [`Gossip::poll_output`] until it is empty, then wait for
//! [`Gossip::next_deadline`] or the next input. `now` is the time since an arbitrary start; the
//! seed of the random generator is an argument.
//!
//! A [`Member`] record contains what is known about a node. Records form a lattice
//! ([`Member::merge`]), so they can arrive in any order, repeatedly, and on any way. Everything
//! else in this crate creates records or spreads them. `gossip.rs` lists the mechanisms.
//!
//! The public structs and enums get no new fields or variants. A record grows through
//! [`Member::fields`], and [`Gossip`] through new methods.

#![no_std]

extern crate alloc;

mod clock;
mod codec;
mod config;
mod gossip;
mod health;
mod id;
mod lateness;
mod member;
mod output;
mod packet;
mod path;
mod role;
mod rtt;
mod rumors;
mod stats;
mod table;
mod timers;

pub use codec::{DecodeError, MAX_PACKET_IN, MAX_PACKET_OUT, decode, encode};
pub use config::Config;
pub use gossip::{Gossip, Known, Me};
pub use id::NodeId;
pub use member::{InvalidMember, Member, State, Versions};
pub use output::{Event, Output};
pub use packet::{Body, Header, Kind, Outcome, PROTOCOL_VERSION, Packet, Refusal, Verdict};
pub use role::{Role, Standby};
pub use stats::{RTT_BOUNDS, Stats};
