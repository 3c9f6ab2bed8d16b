//! What changes in a run with a hub and its edges: the exceptions that the manual states for them,
//! and what a mesh must do while it is offline. The rules are those of the other modules.

mod faults;

use std::collections::BTreeMap;

use serde::Deserialize;

pub use self::faults::MeshFaults;
use self::faults::{CROSSING, Route};
use super::messages::Hole;
use super::{Client, Get, History, Node, Request, Sent, Task, Time};

/// The number of the hub among the meshes.
pub const HUB: usize = 0;

/// A node may keep a message this long for a member that is away.
const IN_FLIGHT: Time = Time::from_secs(15);

/// The hub keeps the workers of a lost session, and their tasks, for at most this long.
const SESSION_END: Time = Time::from_secs(45);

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

    /// The route among these meshes. Between different ones, it passes the hub.
    fn route(&self, meshes: &[usize]) -> Route {
        let has_uplinks = meshes.iter().any(|it| *it != meshes[0]);
        let passed = meshes.iter().chain(has_uplinks.then_some(&HUB));
        Route::new(
            &Vec::from_iter(passed.map(|it| &self.meshes[*it])),
            has_uplinks,
        )
    }

    /// The route from a sender to a node. It passes the hub, unless the name is local.
    fn route_to(&self, sent: &Sent, node: Node) -> Route {
        self.route(&[self.origin(sent), self.home(sent), self.mesh_of(node)])
    }

    /// The route of a task or a request, which the workers of any mesh can get.
    fn route_to_workers(&self, sent: &Sent) -> Route {
        match sent.is_local {
            true => self.route(&[self.origin(sent)]),
            false => self.route(&Vec::from_iter(0..self.meshes.len())),
        }
    }

    fn was_split(&self, meshes: &[usize], from: Time, to: Time) -> bool {
        meshes
            .iter()
            .any(|it| self.route(&[*it]).was_split(from, to))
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

    /// Whether something may still be on its way to a node, and has met a split.
    fn is_delayed_by_split(&self, sent: &Sent, node: Node, now: Time) -> bool {
        let route = self.route_to(sent, node);
        route.was_split(sent.at, now) && now <= route.arrival(sent.at)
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
        let may_cross = !self.is_near(sent, node)
            || origin != HUB && !sent.is_local && self.was_split(&[origin], sent.at, now);
        may_cross && self.is_delayed_by_split(sent, node, now)
    }

    /// Whether a message may reach a node twice. If a node of the hub fails, the next one does not
    /// know which acked messages another edge has got.
    pub(super) fn may_duplicate(&self, sent: &Sent, node: Node, now: Time) -> bool {
        let is_resent = sent.name == self.acked_topic
            && ![HUB, self.origin(sent)].contains(&self.mesh_of(node))
            && !self.meshes[HUB].was_calm(sent.at, now)
            && now <= self.route_to(sent, node).arrival(sent.at);
        is_resent || self.may_reorder(sent, node, now)
    }

    /// Whether a subscription that has been `ready` since then may miss a message.
    pub(super) fn may_miss(&self, hole: &Hole<'_>, ready: Time) -> bool {
        let Hole {
            sent,
            subscriber,
            previous,
            next,
        } = *hole;
        if sent.nodes == [subscriber.node] {
            return false;
        }

        let route = self.route(&[self.origin(sent), self.mesh_of(subscriber.node)]);
        let is_far = !self.is_near(sent, subscriber.node);
        let arrival = route.arrival(sent.at);

        // `$zmesh.ready` waits neither for other edges, nor for a hub that is out of reach.
        let is_unknown = is_far && previous.is_none() && sent.at < route.arrival(ready);

        // A report covers what was sent before it, and until the uplink works again.
        let gap = previous.unwrap_or_default()..next.unwrap_or(arrival).saturating_add(IN_FLIGHT);
        let mut reports = subscriber.gaps.iter().filter(|at| gap.contains(*at));
        let is_reported =
            is_far && !self.always_resumes && reports.any(|at| sent.at <= route.arrival(*at));

        let end = arrival.min(sent.at + IN_FLIGHT);
        let mut crashes = sent.nodes.iter().filter_map(|it| self.crashes.get(it));
        let was_unsent = next.is_none() && crashes.any(|at| *at <= end);

        is_unknown || is_reported || was_unsent || route.was_split(sent.at, end)
    }

    /// Whether there was a fault between a task's queue and its workers before its `done` arrived.
    pub(super) fn may_redeliver(&self, task: &Task, now: Time) -> bool {
        let sent = &task.sent;
        let deliveries = task.deliveries.iter().filter(|it| it.at <= now);
        let mut meshes = Vec::from_iter(deliveries.map(|it| it.worker as usize));
        meshes.push(self.home(sent));

        let from = task.deliveries[0].at.saturating_sub(CROSSING);
        let to = now.min(task.finished.unwrap_or(now) + CROSSING);
        sent.name != self.backlog
            && self.route(&meshes).had_fault(from, to)
            && self.may_be_queued(task, now)
    }

    /// Whether a task may have entered its queue twice. An outage of the hub loses the ids of
    /// acked messages.
    pub(super) fn may_enter_twice(&self, task: &Task, now: Time) -> bool {
        let sent = &task.sent;
        let route = self.route(&[self.origin(sent), self.home(sent)]);
        let entered = now.min(route.arrival(sent.at));
        let finished = now.min(route.arrival(task.finished.unwrap_or(now)));

        let is_resent = sent.name == self.acked_topic
            && (route.was_split(sent.at, entered) || self.meshes[HUB].had_outage(sent.at, entered));
        (is_resent || self.was_split(&[self.home(sent)], sent.at, finished))
            && self.may_be_queued(task, now)
    }

    /// Whether a copy of a task can still wait for a worker. Only a lost session holds it up.
    fn may_be_queued(&self, task: &Task, now: Time) -> bool {
        let route = self.route_to_workers(&task.sent);
        task.finished
            .is_none_or(|at| now <= route.calm_for(SESSION_END + CROSSING, at))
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
        let is_unacked = write.acked.is_none_or(|at| now < at);
        is_unacked && !self.meshes[self.origin(write)].was_calm(write.at, now)
            || self.was_wiped(write, now)
    }

    /// Whether an earlier write may replace a later one, because only clocks could order them.
    pub(super) fn may_win(&self, earlier: &Sent, later: &Sent, now: Time) -> bool {
        let meshes = [earlier, later].map(|it| self.origin(it));
        let were_apart = meshes[0] != meshes[1] || self.was_split(&meshes, earlier.at, later.at);
        let is_close = earlier.acked.is_some_and(|at| later.at < at + STAMP_ERROR);

        // Wall clocks date only the writes that have to wait.
        let route = self.route(&[HUB, meshes[0], meshes[1]]);
        let end = now.min(route.arrival(later.at));
        let has_waited = route.had_fault(later.at.saturating_sub(CROSSING), end);

        were_apart && (is_close || has_waited && meshes.iter().any(|it| self.may_misdate(*it, end)))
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
            && self.meshes[HUB].had_outage(write.at, now)
            && now <= self.route_to(write, node).arrival(write.at);
        is_resent || self.is_delayed_by_split(write, node, now)
    }

    /// Whether an edge may just have learned that the hub has ordered two close writes differently.
    pub(super) fn may_correct(&self, winner: &Sent, loser: &Sent, node: Node, now: Time) -> bool {
        let is_shared = self.mesh_of(node) != HUB && !loser.is_local;
        is_shared
            && winner.at.abs_diff(loser.at) < STAMP_ERROR
            && now <= self.route_to(loser, node).arrival(loser.at)
    }

    /// Whether a get may lack a write of its own mesh, because of a split.
    pub(super) fn may_hide(&self, write: &Sent, get: &Get) -> bool {
        self.was_split(&[self.mesh_of(get.node)], get.at, get.ended)
            || self.is_delayed_by_split(write, get.node, get.at)
    }

    /// Whether a subscriber may get a write again, while the meshes catch up after a fault.
    pub(super) fn may_cross_again(&self, write: &Sent, node: Node, now: Time) -> bool {
        self.route_to(write, node)
            .had_fault(now.saturating_sub(CROSSING), now)
    }

    /// Whether a worker in the requester's own mesh must answer a request.
    fn must_stay(&self, request: &Request) -> bool {
        request.has_near_worker && self.was_calm(&request.sent)
    }

    /// Whether a request has crossed an uplink to this worker without a need.
    pub(super) fn is_detour(&self, request: &Request, worker: Client) -> bool {
        self.must_stay(request) && worker != self.origin(&request.sent) as Client
    }

    /// Whether a request has no reason to fail. It can go to the workers of a lost session.
    pub(super) fn must_succeed(&self, request: &Request, is_at_limit: bool) -> bool {
        let sent = &request.sent;
        let from = sent.at.saturating_sub(SESSION_END);
        let had_fault = self
            .route_to_workers(sent)
            .had_fault(from, sent.at + request.deadline);
        self.must_stay(request) || !is_at_limit && !had_fault
    }
}
