//! Pauses the publishers whose messages go into a full subscriber queue with the policy `block`.
//!
//! A subscriber's node acks a message even if it enters a full queue, so the origin's usual
//! back-pressure does not apply. Instead, the subscriber's node tells each origin which publishers
//! it must stop reading from.

use std::collections::{BTreeMap, BTreeSet};

use super::receiver::ClientLane;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance};
use crate::output::Output;
use crate::pubsub::context::{Context, SELF};
use crate::pubsub::publish::budgets::MAX_LEFT_BEHIND;
use crate::wire::pubsub::Message;

/// Identifies a publisher in the mesh: its node, and its connection at that node.
type Publisher = (Instance, ClientId);

/// The full lanes with the policy `block` in this node's subscriber queues, and the publishers that
/// are paused until these lanes have room.
///
/// Invariant: for each publisher, `waiting` has the number of `lanes` that list the publisher. That
/// number is never 0.
#[derive(Debug, Default)]
pub(crate) struct Blocked {
    lanes: BTreeMap<ClientLane, BTreeSet<Publisher>>,
    /// For each paused publisher, the number of full lanes that must get room before the publisher
    /// may continue.
    waiting: BTreeMap<Publisher, usize>,
    /// Whether the subscriber queues with the policy `block` are so far over their limits that even
    /// new publishers must wait. Without this, publishers that connect, send a little and
    /// disconnect could grow these queues without end.
    is_full: bool,
}

impl Blocked {
    /// Tells a publisher's node to stop reading from the publisher, because its messages went into
    /// these `full` lanes of subscribers' queues.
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
            let (origin, _) = publisher;
            self.send_pause(context, origin);
        }
        self.check_budget(context);
    }

    /// Ends the publishers' wait for the lanes that `is_free` selects, because these have room
    /// again or no longer exist. Resumes each publisher that waits for no other lane.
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
                let (origin, _) = publisher;
                origins.insert(origin);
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

    /// Handles a change of the rules for subscribers' queues. Publishers stop waiting for a lane if
    /// its rule was deleted, no longer has the policy `block`, or now leaves enough room.
    pub(crate) fn handle_rules(&mut self, context: &mut Context) {
        let lanes = self.lanes().filter(|(client, lane)| {
            // Select the lanes that publishers must still wait for. This excludes the lanes of
            // deleted rules, even if they are still full.
            context.clients.is_blocking(*client, *lane)
        });
        let blocking: BTreeSet<ClientLane> = lanes.collect();
        self.unblock(context, |lane| !blocking.contains(lane));
    }

    /// Forgets the paused publishers of a node that has gone.
    pub(crate) fn forget_node(&mut self, origin: Instance) {
        for publishers in self.lanes.values_mut() {
            publishers.retain(|(node, _)| *node != origin);
        }
        self.waiting.retain(|(node, _), _| *node != origin);
    }

    /// The lanes of subscribers' queues that have filled up, and for which publishers are paused.
    pub(crate) fn lanes(&self) -> impl Iterator<Item = ClientLane> {
        self.lanes.keys().copied()
    }

    /// Builds the message that tells `origin` which of its publishers must pause, because
    /// subscribers' queues at this node are full.
    pub(crate) fn pause_for(&self, origin: Instance) -> Message {
        let publishers = self.publishers_at(origin).into_iter();
        Message::Pause {
            publishers: publishers.map(|client| client.0).collect(),
            is_full: self.is_full,
        }
    }

    /// Tells `origin` which of its publishers must pause, because subscribers' queues at this node
    /// are full.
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

    /// Decides whether even new publishers must wait (`is_full`), and tells all nodes if that has
    /// changed. They must wait once the lanes with the policy `block` together exceed their limits
    /// by [`MAX_LEFT_BEHIND`] times `node-budget`.
    fn check_budget(&mut self, context: &mut Context) {
        let excess: usize = self
            .lanes
            .keys()
            .map(|lane| context.clients.excess_of(lane))
            .sum();
        let is_full = excess / MAX_LEFT_BEHIND >= context.limits.node_budget;
        if self.is_full != is_full {
            self.is_full = is_full;
            let members = context.peers.members().map(|peer| peer.instance());
            let origins: Vec<Instance> = members.chain([context.me]).collect();
            for origin in origins {
                self.send_pause(context, origin);
            }
        }
    }

    /// The publishers at `origin` that must pause, because subscribers' queues at this node are
    /// full.
    fn publishers_at(&self, origin: Instance) -> BTreeSet<ClientId> {
        let all = (origin, ClientId(0))..=(origin, ClientId(u32::MAX));
        self.waiting
            .range(all)
            .map(|((_, client), _)| *client)
            .collect()
    }
}
