//! Checks that the later write wins, that no reader goes back, and that all end with equal values.

use std::collections::BTreeMap;

use super::clients::{Client, Role};
use super::ledger::{Ledger, Operation, Stage};
use super::plan::{HUB, LOCAL};
use crate::oracle::Kind;
use crate::sim::Time;
use crate::sim::patterns::Socket;
use crate::sim::patterns::values::KEPT;
use crate::sim::watch::Planted;
use crate::sim::world::World;

/// The stamps of two meshes agree within the delays of their lines.
const STAMP_ERROR: Time = Time::from_secs(1);

/// Writers choose among so many topics, and replace one of them after so many writes. So each part
/// of a run has writes that must last until its end.
const OPEN_TOPICS: usize = 12;
const WRITES_PER_TOPIC: u64 = 6;

const GET_EVERY: Time = Time::from_secs(5);

/// The id of the value of each topic.
pub(super) type View = BTreeMap<String, usize>;

pub(super) struct Writer;

impl Role for Writer {
    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        // Before its first contact, an edge has no rule that keeps them.
        if !client.ledger.meshes[client.mesh].knows_hub() {
            return;
        }
        let first = (client.counts().writes / WRITES_PER_TOPIC) as usize;
        let dice = &mut *client.node.outside.dice;
        let number = first + dice.below(OPEN_TOPICS);
        let prefix = if number.is_multiple_of(10) {
            LOCAL[1]
        } else {
            KEPT
        };
        let (topic, is_deletion) = (format!("{prefix}{number}"), dice.chance(0.2));
        let (id, body) = client.record(&topic, is_deletion);
        let is_lost = is_deletion && client.has_bug(Planted::LostDeletion);
        client.send(&[
            "$zmesh.publish",
            &id,
            if is_lost { "nowhere" } else { &topic },
            &body,
        ]);
        client.counts().writes += 1;
    }
}

#[derive(Default)]
pub(super) struct Subscriber {
    view: View,
    /// The last value of each topic, even if it has been deleted.
    last: View,
}

impl Role for Subscriber {
    const SOCKET: Socket = Socket::Sub;

    fn begin(&mut self, client: &mut Client<'_, '_, '_>) {
        client.subscribe(KEPT);
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let [topic, body] = *message else { return None };
        let before = self.last.get(topic).copied();
        if body.is_empty() || client.has_bug(Planted::OldValue) {
            self.view.remove(topic);
        } else {
            let id = client.find(body).filter(|it| it.name == topic)?.id;
            self.view.insert(topic.into(), id);
            self.last.insert(topic.into(), id);
        }
        let (ledger, now) = (&*client.ledger, client.now());
        if let Some(before) = before.map(|it| &ledger.operations[it])
            && let Some((is_allowed, text)) = judge(ledger, &self.view, before, client.mesh)
        {
            let was_split = ledger.was_split(&[HUB, before.mesh, client.mesh], before.sent..now);
            // The hub passes a write on before it has stored it. The writer's edge sends it again.
            let is_resent = ![HUB, client.mesh].contains(&before.mesh)
                && ledger.meshes[HUB]
                    .outages
                    .iter()
                    .any(|at| before.sent <= *at);
            client.judge(Kind::OldValue, is_allowed || was_split || is_resent, &text);
        }
        Some(())
    }

    fn finish(&mut self, client: &mut Client<'_, '_, '_>) {
        client.ledger.views.push((client.mesh, self.view.clone()));
    }
}

/// Its gets must have the acked writes of its own mesh, also offline.
#[derive(Default)]
pub(super) struct Getter {
    asked_at: Time,
    /// The answer so far, while a get is open.
    view: Option<View>,
    /// Whether its mesh keeps the prefix. Until then, the hub answers, also for local names.
    is_kept: bool,
}

impl Role for Getter {
    fn act(&mut self, client: &mut Client<'_, '_, '_>) {
        if self.view.is_none() && self.asked_at + GET_EVERY <= client.now() {
            self.finish(client);
        }
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        match *message {
            ["$zmesh.value", topic, _] if !self.is_kept && topic.starts_with(LOCAL[1]) => {}
            ["$zmesh.value", topic, body] => {
                self.view
                    .as_mut()?
                    .insert(topic.into(), client.find(body)?.id);
            }
            ["$zmesh.end", ..] => {
                let view = self.view.take()?;
                self.check(client, &view);
                client.counts().gets += 1;
                if client.ledger.stage == Stage::Verdict {
                    client.ledger.views.push((client.mesh, view));
                }
            }
            ["$zmesh.error", ..] => {
                self.view.take()?;
                let may_fail = !self.is_kept || !client.is_calm_since(self.asked_at);
                client.judge(
                    Kind::Unanswered,
                    may_fail,
                    &format!("a get ends with {message:?}"),
                );
            }
            _ => return None,
        }
        Some(())
    }

    fn finish(&mut self, client: &mut Client<'_, '_, '_>) {
        (self.asked_at, self.view) = (client.now(), Some(View::new()));
        self.is_kept = self.is_kept
            || client
                .node
                .core
                .fetch_values(KEPT.as_bytes(), client.node.now);
        client.send(&["$zmesh.get", KEPT]);
    }
}

impl Getter {
    fn check(&self, client: &mut Client<'_, '_, '_>, view: &View) {
        let (ledger, mesh, now) = (&*client.ledger, client.mesh, client.now());
        let is_due = |it: &Operation| {
            it.mesh == mesh
                && (self.is_kept || !it.is_local())
                && it.acked.is_some_and(|at| at < self.asked_at)
        };
        let found = last_writes(ledger, is_due).filter_map(|write| {
            let (is_allowed, text) = judge(ledger, view, write, mesh)?;
            let was_split = ledger.was_split(&[HUB, mesh], write.sent..now);
            Some((is_allowed || was_split, text))
        });
        for (is_allowed, text) in Vec::from_iter(found) {
            client.judge(Kind::ValueLost, is_allowed, &format!("a get has {text}"));
        }
    }
}

/// For each topic, the last of the writes that count.
fn last_writes(
    ledger: &Ledger,
    counts: impl Fn(&Operation) -> bool,
) -> impl Iterator<Item = &Operation> {
    let topics = ledger.names.keys().filter(|it| it.starts_with(KEPT));
    topics.filter_map(move |topic| ledger.named(topic).filter(|it| counts(it)).last())
}

/// Judges a view in a mesh, if it has neither this write nor one that may be later.
fn judge(ledger: &Ledger, view: &View, write: &Operation, mesh: usize) -> Option<(bool, String)> {
    let shown = view.get(&write.name).map(|it| &ledger.operations[*it]);
    let is_shown = |it: &&Operation| shown.map_or(it.is_deletion, |shown| shown.id == it.id);
    let mut is_allowed = false;
    // Deletions look alike, so any of them may be the cause.
    for other in ledger
        .named(&write.name)
        .filter(is_shown)
        .filter(|it| it.may_reach(mesh))
    {
        let acked = other.acked.filter(|at| *at < write.sent)?;
        let has_lost_time = [other, write].iter().any(|it| may_misdate(ledger, it.mesh));
        let were_apart =
            other.mesh != write.mesh || ledger.was_split(&[write.mesh], other.sent..write.sent);
        is_allowed = is_allowed
            || were_apart && write.sent < acked + STAMP_ERROR
            || were_apart && has_lost_time;
    }
    let is_allowed = is_allowed || write.acked.is_none() || ledger.was_wiped(write);
    Some((is_allowed, format!("{shown:?} after {write:?}")))
}

/// Whether only wrong wall clocks could tell when a mesh has taken a write. That needs two
/// restarts, or one beside a split.
fn may_misdate(ledger: &Ledger, mesh: usize) -> bool {
    let (hub, own) = (&ledger.meshes[HUB], &ledger.meshes[mesh]);
    let is_repeated = hub.restarts + own.outages.len() >= 2;
    (hub.has_lost_time || own.has_lost_time)
        && (mesh != HUB && is_repeated || ledger.was_split(&[HUB, mesh], Time::ZERO..Time::MAX))
}

/// Checks the views with which the readers have ended.
pub(super) fn check_views(ledger: &Ledger, world: &mut World) {
    if ledger.views.len() != 2 * world.processes.len() {
        world
            .watch
            .report(Kind::Unanswered, "a last get has not ended".into());
    }
    for (index, (mesh, view)) in ledger.views.iter().enumerate() {
        for write in last_writes(ledger, |it| it.acked.is_some() && it.may_reach(*mesh)) {
            let first = ledger
                .views
                .iter()
                .position(|it| write.may_reach(it.0))
                .unwrap_or(index);
            let (other_mesh, other) = &ledger.views[first];
            let (topic, values) = (&write.name, [view, other].map(|it| it.get(&write.name)));
            if values[0] != values[1] {
                let text =
                    format!("{topic} ends as {values:?} in the meshes {mesh} and {other_mesh}");
                world.watch.report(Kind::StaleValue, text);
            } else if first == index
                && let Some((is_allowed, text)) = judge(ledger, view, write, *mesh)
            {
                world.watch.reject(Kind::ValueLost, is_allowed, || {
                    format!("all end with {text}")
                });
            }
        }
    }
}
