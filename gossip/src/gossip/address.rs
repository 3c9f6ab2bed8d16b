//! Chooses the address of a node that listens on all addresses of its host.
//!
//! Silence does not show that the address is wrong, because the peers may be down. So a node that
//! gets no answers pings its peers twice: with its address as the sender's, and with the one on its
//! route to them. It moves if only the second ping is answered. These pings are meant for no
//! process, so that every version answers them, and another mesh learns nothing from them.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;

use super::Gossip;
use super::context::Context;
use crate::id::NodeId;
use crate::member::State;
use crate::packet::{Body, Header};
use crate::timers::{
    ADDRESS_CHECK_INTERVAL, ADDRESS_TRIAL, FIRST_ADDRESS_TRIAL, TRY_ADDRESSES_AFTER,
};

/// The target of the pings.
pub(super) const NOBODY: NodeId = NodeId([0; 16]);
/// How many seeds, how many members, and how many joining nodes are pinged at a time.
const PEERS: usize = 4;
/// How many addresses of this host are tried.
const MAX_CANDIDATES: usize = 16;

/// Addresses on trial. An answer from another host at the current address ends all trials.
#[derive(Debug, Default)]
pub(super) struct AddressTrials {
    reached_at: Option<Duration>,
    candidates: BTreeMap<IpAddr, Candidate>,
    /// The last nodes that asked to join. The first node of a mesh has no other peers.
    joiners: VecDeque<SocketAddr>,
}

#[derive(Debug)]
struct Candidate {
    /// The sequence number of the pings from this address. The pings from the current address have
    /// its bitwise complement.
    seq: u32,
    /// The first and the last of its answers, without a silence between them.
    answered: Option<(Duration, Duration)>,
}

impl Gossip {
    /// How often to call [`Self::check_address`].
    pub const ADDRESS_CHECK: Duration = ADDRESS_CHECK_INTERVAL;

    /// Moves this node to another address of its host if its peers cannot reach the current one.
    /// Returns whether it has moved. Then close all connections before draining the outputs.
    ///
    /// `is_assigned` tells whether the host still has the current address. `route` gives the host's
    /// address on its route to a peer, or on its default route.
    pub fn check_address(
        &mut self,
        is_assigned: bool,
        route: &dyn Fn(Option<SocketAddr>) -> Option<IpAddr>,
        now: Duration,
    ) -> bool {
        self.advance_clock(now);
        let context = &mut self.context;
        let trials = &mut self.trials;
        let is_reached = trials
            .reached_at
            .is_some_and(|at| context.now < at + TRY_ADDRESSES_AFTER);
        let is_stopping = self.leave.is_some() || self.conflict.lost;
        if (is_assigned && is_reached) || is_stopping {
            return false;
        }

        let current = ip_of(&context.me().gossip);
        let other_ip = |to| route(to).filter(|ip| Some(*ip) != current && !ip.is_loopback());
        let peers = trials.choose_peers(context, self.join.addresses());
        let routes = peers
            .iter()
            .filter_map(|&peer| Some((peer, other_ip(Some(peer))?)));
        // A peer on this host reaches all its addresses.
        let mut routes = routes.filter(|(peer, ip)| peer.ip() != *ip);
        let next = if is_assigned {
            trials.winner()
        } else {
            routes.next().map(|(_, ip)| ip).or_else(|| other_ip(None))
        };
        let Some(ip) = next else {
            for (peer, ip) in routes {
                trials.ping(context, peer, ip);
            }
            return false;
        };

        trials.candidates.clear();
        move_to(context, ip, &peers);
        self.join.ask_again(context);
        true
    }
}

impl AddressTrials {
    /// Notes a packet of another node. Returns whether it answers a ping for a candidate.
    pub(super) fn receive(&mut self, context: &Context, header: &Header, body: &Body) -> bool {
        let now = context.now;
        match *body {
            Body::Ack { .. } | Body::JoinAck { .. } => self.note_answer(context, header),
            Body::WrongTarget { seq } if self.candidates.values().any(|it| it.seq == !seq) => {
                self.reached_at = Some(now);
                self.candidates.clear();
            }
            Body::WrongTarget { seq } => {
                if let Some(candidate) = self.candidates.values_mut().find(|it| it.seq == seq) {
                    let first = match candidate.answered {
                        Some((first, last)) if now < last + TRY_ADDRESSES_AFTER => first,
                        _ => now,
                    };
                    candidate.answered = Some((first, now));
                    return true;
                }
            }
            _ => {}
        }
        false
    }

    pub(super) fn note_joiner(&mut self, address: &str) {
        if let Ok(address) = address.parse()
            && !self.joiners.contains(&address)
        {
            self.joiners.push_front(address);
            self.joiners.truncate(PEERS);
        }
    }

    fn note_answer(&mut self, context: &Context, header: &Header) {
        let is_own = |ip: IpAddr| {
            ip.is_loopback()
                || Some(ip) == ip_of(&context.me().gossip)
                || self.candidates.contains_key(&ip)
        };
        if !ip_of(&header.address).is_some_and(is_own) {
            self.reached_at = Some(context.now);
            self.candidates.clear();
        }
    }

    /// Some peers of each kind, seeds first.
    fn choose_peers(&self, context: &mut Context, seeds: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let members = context
            .table
            .entries()
            .map(|entry| &entry.member)
            .filter(|it| it.id != context.id && it.state != State::Left)
            .filter_map(|it| it.gossip.parse().ok())
            .collect();
        let mut peers = Vec::new();
        for mut group in [seeds, members, self.joiners.clone().into()] {
            group.retain(|peer| !peers.contains(peer));
            let (chosen, _) = group.partial_shuffle(&mut context.rng, PEERS);
            peers.extend_from_slice(chosen);
        }
        peers
    }

    fn winner(&self) -> Option<IpAddr> {
        let needed = if self.reached_at.is_some() {
            ADDRESS_TRIAL
        } else {
            FIRST_ADDRESS_TRIAL
        };
        let has_won = |(first, last): (Duration, Duration)| last >= first + needed;
        self.candidates
            .iter()
            .find(|(_, candidate)| candidate.answered.is_some_and(has_won))
            .map(|(&ip, _)| ip)
    }

    fn ping(&mut self, context: &mut Context, peer: SocketAddr, ip: IpAddr) {
        if self.candidates.len() >= MAX_CANDIDATES {
            self.candidates.clear();
        }

        let candidate = self.candidates.entry(ip).or_insert_with(|| Candidate {
            seq: context.rng.random(),
            answered: None,
        });
        let current = context.me().gossip.clone();
        for (address, seq) in [
            (with_ip(ip, &current), candidate.seq),
            (current, !candidate.seq),
        ] {
            let target = NOBODY;
            let nonce = 0;
            let body = Body::Ping { seq, target, nonce };
            let header = Header {
                address,
                ..context.header()
            };
            context.emit_as(header, &peer.to_string(), body, Vec::new());
        }
    }
}

fn move_to(context: &mut Context, ip: IpAddr, peers: &[SocketAddr]) {
    context.amend_own_record(|me| {
        for address in [&mut me.client, &mut me.gossip, &mut me.link] {
            *address = with_ip(ip, address);
        }
    });
    // Rounds of gossip would miss peers that are dead or unknown by now.
    if context.announced {
        for peer in peers {
            context.emit_me(&peer.to_string(), Body::Gossip);
        }
    }
}

fn ip_of(address: &str) -> Option<IpAddr> {
    address.parse().ok().as_ref().map(SocketAddr::ip)
}

/// The port of `address` at another IP address.
fn with_ip(ip: IpAddr, address: &str) -> String {
    let port = address.rsplit(':').next().and_then(|it| it.parse().ok());
    SocketAddr::new(ip, port.expect("the own record was checked")).to_string()
}
