//! Pushers, publishers of acked messages, and workers on both sides of the uplinks.

use zmesh_core::core::Core;

use super::clients::{Client, Role};
use super::ledger::{Action, Stage};
use crate::oracle::{Delivery, HUB, Kind};
use crate::sim::patterns::tasks::QUEUES;
use crate::sim::watch::Planted;

/// The queues with workers at the hub, at the edges, and in the pusher's own mesh.
const FOR_HUB: &str = QUEUES[0];
const FOR_EDGES: &str = QUEUES[1];
const LOCAL: &str = "local.jobs";

/// This queue gets one worker at the end, which sees its order.
pub(super) const BACKLOG: &str = QUEUES[2];

/// The topic of a group with members at the edges. It can end while they are offline, so
/// only the final round uses it.
const GROUPED: &str = "grouped";

/// The topic of a group with members at the hub. Its messages pass through the outboxes.
pub(super) const SALES: &str = "sales";

const CREDIT: usize = 8;

pub(super) struct Pusher;

impl Role for Pusher {
    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        for queue in client.choose(&[FOR_HUB, FOR_EDGES, LOCAL, BACKLOG, BACKLOG]) {
            let count = client.node.outside.dice.between(1, 2);
            let mut tasks = Vec::from_iter((0..count).map(|_| client.record(Action::Task, queue)));
            if client.has_bug(Planted::TaskSwap) {
                tasks.reverse();
            }
            for (id, body) in tasks {
                client.send(&["$zmesh.push", &id, queue, &body]);
            }
            client.counts().tasks += count;
        }
        if client.ledger.stage == Stage::Final {
            let (id, body) = client.record(Action::Task, GROUPED);
            client.send(&["$zmesh.publish", &id, GROUPED, &body]);
        }
    }
}

/// Publishes acked messages at an edge.
pub(super) struct Seller;

impl Role for Seller {
    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        // A real node takes no clients before it knows the demand.
        if client.ledger.meshes[client.mesh].knows_hub() && client.node.core.knows_demand() {
            let (id, body) = client.record(Action::Task, SALES);
            client.send(&["$zmesh.publish", &id, SALES, &body]);
        }
    }
}

pub(super) struct Worker {
    queues: Vec<&'static str>,
    /// The tasks of the hub that it finishes at its next turn, at an edge.
    held: Vec<String>,
    /// How many tasks it has got.
    deliveries: u64,
}

impl Worker {
    pub(super) fn new(is_at_hub: bool) -> Self {
        Self {
            queues: vec![LOCAL, if is_at_hub { FOR_HUB } else { FOR_EDGES }],
            ..Self::of_backlog()
        }
    }

    pub(super) fn of_backlog() -> Self {
        Self {
            queues: vec![BACKLOG],
            held: Vec::new(),
            deliveries: 0,
        }
    }

    /// Records the delivery of a task of the history, which counts as finished from then on.
    fn record(&mut self, client: &mut Client<'_, '_, '_>, index: usize, id: &str) {
        let (now, unmarked) = (client.now(), id.split('.').next().unwrap_or(id));
        let first_id = client.ledger.task_ids.entry(index);
        let task = &mut client.ledger.history.tasks[index];
        self.deliveries += 1;
        task.finished.get_or_insert(now);
        task.deliveries.push(Delivery {
            at: now,
            number: self.deliveries,
            worker: client.mesh as u64,
            is_marked: Some(id != unmarked),
            has_new_id: first_id.or_insert_with(|| unmarked.into()) != unmarked,
            ..Delivery::default()
        });
    }
}

impl Role for Worker {
    const MAY_MISS: bool = false;

    fn begin(&mut self, client: &mut Client<'_, '_, '_>) {
        for queue in &self.queues {
            client.send(&["$zmesh.work", queue, &CREDIT.to_string()]);
        }
        let topic = if client.mesh == HUB { SALES } else { GROUPED };
        client.send(&["$zmesh.subscribe", topic, "all", &CREDIT.to_string()]);
    }

    fn tick(&mut self, client: &mut Client<'_, '_, '_>) {
        for id in self.held.drain(..) {
            client.send(&["$zmesh.done", &id]);
        }
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let (id, task) = match *message {
            ["$zmesh.subscribed", ..] => return Some(()),
            [id, body] | [id, GROUPED | SALES, body] => (
                id,
                client.find(body).filter(|it| it.action == Action::Task)?,
            ),
            _ => return None,
        };
        match task.name == FOR_EDGES {
            true => self.held.push(id.into()),
            false => client.send(&["$zmesh.done", id]),
        }
        // A new session or owner does not know the tasks of the last one.
        if self.held.len() > CREDIT && client.ledger.edges.always_resumes {
            client.reject(Kind::Unbounded, false, "more tasks than credit");
        }
        if !client.has_bug(Planted::LostTask) {
            self.record(client, task.index, id);
        }
        Some(())
    }
}

/// Whether a node has tasks that the workers have yet to finish.
pub(super) fn has_work(core: &Core) -> bool {
    let mut queues = core.queues().list(usize::MAX).into_iter();
    queues.any(|it| it.name != BACKLOG.as_bytes() && it.ready + it.given + it.uncommitted > 0)
}
