//! What changes in a run with a hub and its edges: the exceptions that the manual states for them,
//! and what a mesh must do while it is offline. The rules are those of the other modules.

mod faults;

use std::collections::BTreeMap;

use serde::Deserialize;

pub use self::faults::MeshFaults;
use super::{Client, Delivery, Get, History, Node, Request, Sent, Subscriber, Task, Time};

/// The number of the hub among the meshes.
pub const HUB: usize = 0;

/// A node may keep a message this long for a member that is away.
const IN_FLIGHT: Time = Time::from_secs(15);

/// The stamps of two meshes agree within the delays of their lines.
const STAMP_ERROR: Time = Time::from_secs(1);

/// The meshes of a run with edges. Its history names each worker by the number of its mesh, and
/// has no other faults than these.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Edges {
    /// The faults of the hub, and of each edge.
    pub meshes: Vec<MeshFaults>,
    /// The mesh of each node.
    pub nodes: BTreeMap<Node, usize>,
    /// The nodes that were killed, and when.
    pub crashes: BTreeMap<Node, Time>,
    /// Whether all breaks are so short that the uplinks resume.
    pub always_resumes: bool,
    /// The topic whose messages are acked, and so pass through the outboxes.
    pub acked_topic: String,
    /// The queue that gets its only worker after the faults. That worker sees the queue's order.
    pub backlog: String,
}

impl History {
    /// Whether the run has edges, and the condition holds for them.
    pub(super) fn with_edges(&self, holds: impl FnOnce(&Edges) -> bool) -> bool {
        self.edges.as_ref().is_some_and(holds)
    }

    /// Whether the writes of the last round have reached all meshes before a get.
    pub(super) fn is_settled(&self, get: &Get) -> bool {
        self.is_quiet(get.at.saturating_sub(self.transit))
    }
}

impl Edges {
    fn mesh_of(&self, node: Node) -> usize {
        self.nodes.get(&node).copied().unwrap_or(HUB)
    }

    fn origin(&self, sent: &Sent) -> usize {
        sent.nodes.first().map_or(HUB, |it| self.mesh_of(*it))
    }

    /// The mesh that has the queue of a task.
    fn home(&self, sent: &Sent) -> usize {
        if sent.is_local {
            self.origin(sent)
        } else {
            HUB
        }
    }

    fn was_split(&self, meshes: &[usize], from: Time, to: Time) -> bool {
        meshes.iter().any(|it| self.meshes[*it].was_split(from, to))
    }

    /// Whether the sender is in the mesh of a node.
    pub(super) fn is_near(&self, sent: &Sent, node: Node) -> bool {
        self.origin(sent) == self.mesh_of(node)
    }

    /// Whether the sender's mesh had no fault until the answer. Its uplink may have had any.
    pub(super) fn was_calm(&self, sent: &Sent) -> bool {
        let mesh = &self.meshes[self.origin(sent)];
        sent.answered.is_some_and(|at| mesh.was_calm(sent.at, at))
    }

    /// Whether a mesh on the way from the sender to a node has been split since the sending.
    pub(super) fn was_way_split(&self, sent: &Sent, node: Node, now: Time) -> bool {
        self.was_split(&[HUB, self.origin(sent), self.mesh_of(node)], sent.at, now)
    }

    /// Whether a task or a write may have been only on the disk of an edge when that was wiped.
    pub(super) fn was_wiped(&self, sent: &Sent, now: Time) -> bool {
        self.meshes[self.origin(sent)].wipes.iter().any(|it| {
            let has_crossed = !sent.is_local && sent.acked.is_some_and(|at| at < it.start);
            (sent.at..=now).contains(&it.end) && !has_crossed
        })
    }

    /// Whether a message may reach a node out of order. Each part of a split edge has an uplink,
    /// and reaches the other part through the hub.
    pub(super) fn may_reorder(&self, sent: &Sent, node: Node, now: Time) -> bool {
        let origin = self.origin(sent);
        match self.is_near(sent, node) {
            true => origin != HUB && !sent.is_local && self.was_split(&[origin], sent.at, now),
            false => self.was_way_split(sent, node, now),
        }
    }

    /// Whether a message may reach a node twice. If a node of the hub fails, the next one does not
    /// know which acked messages another edge has got.
    pub(super) fn may_duplicate(&self, sent: &Sent, node: Node, now: Time) -> bool {
        let is_resent = sent.name == self.acked_topic
            && ![HUB, self.origin(sent)].contains(&self.mesh_of(node))
            && !self.meshes[HUB].was_calm(sent.at, now);
        is_resent || self.may_reorder(sent, node, now)
    }

    /// Whether a subscriber may miss a message. The gap in its stream lasts from the sending of the
    /// `previous` received message until the arrival of the `next` one.
    pub(super) fn may_miss(
        &self,
        sent: &Sent,
        subscriber: &Subscriber,
        previous: Option<Time>,
        next: Option<Time>,
    ) -> bool {
        // `$zmesh.ready` does not wait for other edges, so a stream can begin at any message.
        let Some(previous) = previous else {
            return true;
        };
        let gap = previous..next.map_or(Time::MAX, |it| it + IN_FLIGHT);
        let (node, end) = (subscriber.node, sent.at + IN_FLIGHT);
        let may_drop = !self.is_near(sent, node) && !self.always_resumes;
        let mut crashes = sent.nodes.iter().filter_map(|it| self.crashes.get(it));
        may_drop && subscriber.gaps.iter().any(|at| gap.contains(at))
            || next.is_none() && crashes.any(|at| *at <= end)
            || self.was_way_split(sent, node, end)
    }

    /// Whether there may have been a fault between a task's queue and its worker.
    pub(super) fn may_redeliver(&self, sent: &Sent, delivery: &Delivery) -> bool {
        let home = self.home(sent);
        let has_crossed = delivery.worker != home as Client;
        sent.name != self.backlog
            && (has_crossed || !self.meshes[home].was_calm(sent.at, delivery.at))
    }

    /// Whether a task may have entered its queue twice. An outage of the hub loses the ids of
    /// acked messages.
    pub(super) fn may_enter_twice(&self, sent: &Sent, now: Time) -> bool {
        let is_resent = sent.name == self.acked_topic
            && (self.was_split(&[self.origin(sent)], sent.at, now)
                || self.meshes[HUB].had_outage(sent.at, now));
        is_resent || self.was_split(&[self.home(sent)], sent.at, now)
    }

    /// Whether a task shows the order of an outbox, even if it has a mark.
    pub(super) fn shows_order(&self, task: &Task) -> bool {
        task.sent.name == self.backlog && self.origin(&task.sent) != HUB
    }

    /// Whether later tasks of an outbox may overtake a task.
    pub(super) fn may_be_overtaken(&self, sent: &Sent, now: Time) -> bool {
        self.was_split(&[HUB, self.origin(sent)], sent.at, now)
    }

    /// Whether a write may be lost by now.
    pub(super) fn may_lose(&self, write: &Sent, now: Time) -> bool {
        write.acked.is_none_or(|at| now < at) || self.was_wiped(write, now)
    }

    /// Whether an earlier write may replace a later one, because only clocks could order them.
    pub(super) fn may_win(&self, earlier: &Sent, later: &Sent, now: Time) -> bool {
        let meshes = [earlier, later].map(|it| self.origin(it));
        let were_apart = meshes[0] != meshes[1] || self.was_split(&meshes, earlier.at, later.at);
        let is_close = earlier.acked.is_some_and(|at| later.at < at + STAMP_ERROR);
        were_apart && (is_close || meshes.iter().any(|it| self.may_misdate(*it, now)))
    }

    /// Whether only wrong wall clocks could tell when a mesh has taken a write. That needs two
    /// restarts, or one beside a split.
    fn may_misdate(&self, mesh: usize, now: Time) -> bool {
        let (hub, own) = (&self.meshes[HUB], &self.meshes[mesh]);
        let restarts = hub.restarts.iter().chain(&own.outages);
        let is_repeated = mesh != HUB && restarts.filter(|at| **at <= now).count() >= 2;
        let mut lost_times = hub.lost_time_at.into_iter().chain(own.lost_time_at);
        lost_times.any(|at| at <= now)
            && (is_repeated || self.was_split(&[HUB, mesh], Time::ZERO, now))
    }

    /// Whether a subscriber at a node may go back from a write for a while. The hub passes a write
    /// on before it has stored it, and after an outage the writer's edge sends it again.
    pub(super) fn may_take_back(&self, write: &Sent, node: Node, now: Time) -> bool {
        let is_resent = ![HUB, self.mesh_of(node)].contains(&self.origin(write))
            && self.meshes[HUB].had_outage(write.at, now);
        is_resent || self.was_way_split(write, node, now)
    }

    /// Whether a worker in the requester's own mesh must answer a request.
    fn must_stay(&self, request: &Request) -> bool {
        request.has_near_worker && self.was_calm(&request.sent)
    }

    /// Whether a request has crossed an uplink to this worker without a need.
    pub(super) fn is_detour(&self, request: &Request, worker: Client) -> bool {
        self.must_stay(request) && worker != self.origin(&request.sent) as Client
    }

    /// Whether a request had to succeed, or its error code denies that a worker has got it.
    pub(super) fn is_wrong_error(&self, request: &Request, code: &str) -> bool {
        let denies_delivery = matches!(code, "no_worker" | "busy") && !request.may_be_busy;
        self.must_stay(request) || denies_delivery && !request.workers.is_empty()
    }
}
