//! Checks that each acked task enters the hub's queue once and in order, and reaches a worker.

use std::collections::BTreeMap;

use zmesh_core::core::Core;

use super::clients::{Client, Role};
use super::ledger::{Ledger, Operation, Stage};
use super::plan::HUB;
use crate::oracle::Kind;
use crate::sim::patterns::tasks::QUEUES;
use crate::sim::process::ProcessId;
use crate::sim::watch::{Planted, Watch};

/// The queues with workers at the hub, at the edges, and in the pusher's own mesh.
const FOR_HUB: &str = QUEUES[0];
const FOR_EDGES: &str = QUEUES[1];
const LOCAL: &str = "local.jobs";

/// This queue gets one worker at the end, which sees its order.
const BACKLOG: &str = QUEUES[2];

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
            let mut tasks = Vec::from_iter((0..count).map(|_| client.record(queue, false)));
            if client.has_bug(Planted::TaskSwap) {
                tasks.reverse();
            }
            for (id, body) in tasks {
                client.send(&["$zmesh.push", &id, queue, &body]);
            }
            client.counts().tasks += count;
        }
        if client.ledger.stage == Stage::Final {
            let (id, body) = client.record(GROUPED, false);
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
            let (id, body) = client.record(SALES, false);
            client.send(&["$zmesh.publish", &id, SALES, &body]);
        }
    }
}

pub(super) struct Worker {
    queues: Vec<&'static str>,
    /// The tasks of the hub that it finishes at its next turn, at an edge.
    held: Vec<String>,
    /// The last acked task of each pusher in the backlog.
    last: BTreeMap<ProcessId, usize>,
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
            last: BTreeMap::new(),
        }
    }

    fn check_order(&mut self, client: &mut Client<'_, '_, '_>, task: &Operation) {
        if let Some(later) = self
            .last
            .insert(task.process, task.id)
            .filter(|it| *it > task.id)
        {
            let was_split = client
                .ledger
                .was_split(&[HUB, task.mesh], task.sent..client.now());
            let is_allowed = was_split;
            client.judge(
                Kind::TaskOrder,
                is_allowed,
                &format!("{task:?} follows {later}"),
            );
        }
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
            [id, body] | [id, GROUPED | SALES, body] => (id, client.find(body)?),
            _ => return None,
        };
        match task.name == FOR_EDGES {
            true => self.held.push(id.into()),
            false => client.send(&["$zmesh.done", id]),
        }
        // A new session or owner does not know the tasks of the last one.
        if self.held.len() > CREDIT && client.ledger.always_resumes {
            client.judge(Kind::Unbounded, false, "more tasks than credit");
        }
        if let Some(first) = &task.given_as {
            check_repeat(client, &task, first, id);
            if !id.contains('.') {
                client.ledger.operations[task.id].given_as = Some(id.into());
            }
        } else if !client.has_bug(Planted::LostTask) {
            client.ledger.operations[task.id].given_as = Some(id.into());
            if task.name == BACKLOG && task.acked.is_some() && task.mesh != HUB {
                self.check_order(client, &task);
            }
        }
        Some(())
    }
}

/// A task comes again only with its id and a mark, after a fault between its queue and its worker.
fn check_repeat(client: &mut Client<'_, '_, '_>, task: &Operation, first: &str, id: &str) {
    let (ledger, home) = (
        &*client.ledger,
        if task.is_local() { task.mesh } else { HUB },
    );
    // The first delivery can wait on a line, and arrive after the second.
    let is_marked = first.split('.').next() == id.split('.').next()
        && (first.contains('.') || id.contains('.'));
    let had_fault = match task.name.as_str() {
        FOR_EDGES | GROUPED => !task.is_final,
        FOR_HUB | LOCAL | SALES => !ledger.meshes[home].is_calm_since(task.sent),
        _ => false,
    };
    let origin = if task.name == SALES { task.mesh } else { home };
    let is_forgotten = task.name == SALES && ledger.meshes[HUB].outages.last() >= Some(&task.sent);
    let is_allowed = is_marked && had_fault
        || ledger.was_split(&[home, origin], task.sent..client.now())
        || is_forgotten;
    client.judge(
        Kind::TaskReturned,
        is_allowed,
        &format!("{task:?} comes again as {id}"),
    );
}

/// Whether a node has tasks that the workers have yet to finish.
pub(super) fn has_work(core: &Core) -> bool {
    let mut queues = core.queues().list(usize::MAX).into_iter();
    queues.any(|it| it.name != BACKLOG.as_bytes() && it.ready + it.given + it.uncommitted > 0)
}

pub(super) fn check_losses(ledger: &Ledger, watch: &mut Watch) {
    let names = [FOR_HUB, FOR_EDGES, LOCAL, BACKLOG, GROUPED, SALES].into_iter();
    for task in names
        .flat_map(|it| ledger.named(it))
        .filter(|it| it.given_as.is_none())
    {
        let is_allowed = task.acked.is_none() && !task.is_final || ledger.was_wiped(task);
        watch.reject(Kind::TaskLost, is_allowed, || format!("{task:?}"));
    }
}
