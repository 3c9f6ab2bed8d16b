//! Full queues with the policy `block`, and the publishers that wait for them.
//!
//! The origin considers a message as done once it is in its subscribers' queues, even in a full
//! one. So the node of a full queue tells the origins which publishers they must not read from.

use std::collections::{BTreeMap, BTreeSet};

use super::receiver::ClientLane;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::pubsub::context::{Context, SELF};
use crate::pubsub::publish::budgets::MOST_LEFT_BEHIND;
use crate::wire::pubsub::Message;

/// A publisher's connection, and its node.
type Publisher = (Instance, ClientId);

/// Full lanes, and the publishers with messages in them.
///
/// Invariant: `waiting` counts the entries of `lanes`, and has no publisher without one.
#[derive(Debug, Default)]
pub(crate) struct Blocked {
    lanes: BTreeMap<ClientLane, BTreeSet<Publisher>>,
    /// For how many full lanes each publisher waits.
    waiting: BTreeMap<Publisher, usize>,
    /// The queues are so far over their limits that new publishers have to wait, too. Otherwise,
    /// publishers that send a little and disconnect could fill them without end.
    is_full: bool,
}

impl Blocked {
    /// Makes a publisher wait, because its messages went into these `full` lanes.
    pub(crate) fn block(
        &mut self,
        context: &mut Context,
        publisher: Publisher,
        full: Vec<ClientLane>,
    ) {
        let is_new = !self.waiting.contains_key(&publisher);
        for lane in full {
            if self.lanes.entry(lane).or_default().insert(publisher) {
                *self.waiting.entry(publisher).or_default() += 1;
            }
        }
        if is_new {
            self.send_pause(context, publisher.0);
        }
        self.check_budget(context);
    }

    /// Releases the publishers that wait only for lanes that have room again, or no longer exist.
    pub(crate) fn unblock(&mut self, context: &mut Context, is_free: impl Fn(&ClientLane) -> bool) {
        let mut freed = Vec::new();
        self.lanes.retain(|lane, publishers| {
            let stays = !is_free(lane);
            if !stays {
                freed.extend(std::mem::take(publishers));
            }
            stays
        });
        if freed.is_empty() {
            return;
        }
        let mut origins = BTreeSet::new();
        for publisher in freed {
            let count = self.waiting.entry(publisher).or_default();
            *count -= 1;
            if *count == 0 {
                self.waiting.remove(&publisher);
                origins.insert(publisher.0);
            }
        }
        invariant(
            "a publisher waits once for each full lane that lists it",
            || {
                self.waiting.values().sum::<usize>()
                    == self.lanes.values().map(BTreeSet::len).sum::<usize>()
            },
        );
        for origin in origins {
            self.send_pause(context, origin);
        }
        self.check_budget(context);
    }

    /// The queue rules have changed: lanes whose rule no longer blocks publishers are free.
    pub(crate) fn handle_rules(&mut self, context: &mut Context) {
        let lanes = self.lanes().filter(|(client, lane)| {
            // A deleted rule blocks nobody.
            context.clients.is_blocking(*client, *lane)
        });
        let blocking: BTreeSet<ClientLane> = lanes.collect();
        self.unblock(context, |lane| !blocking.contains(lane));
    }

    /// A node has gone, and so have its publishers.
    pub(crate) fn forget_node(&mut self, origin: Instance) {
        for publishers in self.lanes.values_mut() {
            publishers.retain(|(at, _)| *at != origin);
        }
        self.waiting.retain(|(at, _), _| *at != origin);
    }

    /// Lanes that publishers wait for.
    pub(crate) fn lanes(&self) -> impl Iterator<Item = ClientLane> {
        self.lanes.keys().copied()
    }

    /// The message that tells a node which of its publishers have to wait.
    pub(crate) fn pause_for(&self, origin: Instance) -> Message {
        let publishers = self.publishers_at(origin).into_iter();
        Message::Pause {
            publishers: publishers.map(|client| client.0).collect(),
            is_full: self.is_full,
        }
    }

    /// Tells a node which of its publishers have to wait.
    fn send_pause(&self, context: &mut Context, origin: Instance) {
        if origin == context.me {
            context.hold_publishers(SELF, self.publishers_at(origin), self.is_full);
        } else if let Some(peer) = context.peers.by_instance_mut(origin)
            && peer.is_member()
        {
            peer.traffic.due.queue_pause();
            context.outputs.push_back(Output::Link(origin));
        }
    }

    /// Compares the excess of all blocking queues with the node's budget, and notifies all nodes if
    /// `is_full` has changed.
    fn check_budget(&mut self, context: &mut Context) {
        let lanes = self.lanes.keys();
        let excess: usize = lanes.map(|lane| context.clients.excess_of(lane)).sum();
        let is_full = excess / MOST_LEFT_BEHIND >= context.limits.node_budget;
        if std::mem::replace(&mut self.is_full, is_full) != is_full {
            let members = context.peers.members().map(|peer| peer.instance());
            let all: Vec<Instance> = members.chain([context.me]).collect();
            all.into_iter().for_each(|it| self.send_pause(context, it));
        }
    }

    /// The publishers at one node that have to wait.
    fn publishers_at(&self, origin: Instance) -> BTreeSet<ClientId> {
        let all = (origin, ClientId(0))..=(origin, ClientId(u32::MAX));
        let publishers = self.waiting.range(all);
        publishers.map(|((_, client), _)| *client).collect()
    }
}
