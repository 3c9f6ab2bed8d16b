//! Writers, subscribers and getters of last values.

use std::collections::BTreeMap;

use super::clients::{Client, Role};
use super::ledger::{Action, Stage, append, is_local, scoped};
use super::plan::LOCAL;
use crate::oracle::{Change, Get, Id, Kind, Watcher};
use crate::sim::Time;
use crate::sim::patterns::Socket;
use crate::sim::patterns::values::KEPT;
use crate::sim::watch::Planted;

/// Writers choose among so many topics, and replace one of them after so many writes. So each part
/// of a run has writes that must last until its end.
const OPEN_TOPICS: usize = 12;
const WRITES_PER_TOPIC: u64 = 6;

const GET_EVERY: Time = Time::from_secs(5);

/// The write that each topic shows, as the history names them.
type View = BTreeMap<String, Id>;

/// The prefixes of the shared and the local values. The history lists a reader once for each.
fn prefixes(mesh: usize) -> [String; 2] {
    [KEPT, LOCAL[1]].map(|it| scoped(it, mesh))
}

/// The write with this body, if it belongs to this topic.
fn write_of(client: &Client<'_, '_, '_>, topic: &str, body: &str) -> Option<Id> {
    Some(client.find(body).filter(|it| it.name == topic)?.index as Id)
}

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
        let action = match is_deletion {
            true => Action::Deletion,
            false => Action::Value,
        };
        let (id, body) = client.record(action, &topic);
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
    /// Its positions among the watchers of the history, one for each of the [`prefixes`].
    indexes: [usize; 2],
}

impl Role for Subscriber {
    const SOCKET: Socket = Socket::Sub;

    fn begin(&mut self, client: &mut Client<'_, '_, '_>) {
        self.indexes = prefixes(client.mesh).map(|prefix| {
            let watcher = Watcher {
                node: client.node.process.0,
                prefix,
                from: client.now(),
                ..Watcher::default()
            };
            append(&mut client.ledger.history.watchers, watcher)
        });
        client.subscribe(KEPT);
    }

    fn take(&mut self, client: &mut Client<'_, '_, '_>, message: &[&str]) -> Option<()> {
        let [topic, body] = *message else { return None };
        let value = match body.is_empty() || client.has_bug(Planted::OldValue) {
            true => None,
            false => Some(write_of(client, topic, body)?),
        };
        let index = self.indexes[usize::from(is_local(topic))];
        let (at, topic) = (client.now(), scoped(topic, client.mesh));
        let watcher = &mut client.ledger.history.watchers[index];
        watcher.changes.push(Change {
            at,
            topic,
            value,
            ..Change::default()
        });
        Some(())
    }

    fn finish(&mut self, client: &mut Client<'_, '_, '_>) {
        client.ledger.finished_readers += 1;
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
                    .insert(scoped(topic, client.mesh), write_of(client, topic, body)?);
            }
            ["$zmesh.end", ..] => {
                let view = self.view.take()?;
                self.record(client, &view);
                client.counts().gets += 1;
                if client.ledger.stage == Stage::Verdict {
                    client.ledger.finished_readers += 1;
                }
            }
            ["$zmesh.error", ..] => {
                self.view.take()?;
                let may_fail = !self.is_kept || !client.is_calm_since(self.asked_at);
                client.reject(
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
    fn record(&self, client: &mut Client<'_, '_, '_>, view: &View) {
        let (node, ended) = (client.node.process.0, client.now());
        let has_local = self.is_kept || client.ledger.stage == Stage::Verdict;
        for prefix in &prefixes(client.mesh)[..=usize::from(has_local)] {
            client.ledger.history.gets.push(Get {
                node,
                prefix: prefix.clone(),
                at: self.asked_at,
                ended,
                values: view.clone(),
            });
        }
    }
}
