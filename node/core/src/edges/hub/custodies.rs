//! Detects edges that reconnect without their stored data, or with a full outbox. The hub cannot
//! know what an edge has acked while it was offline. So an edge that returns empty counts as having
//! lost data, unless it had reported a clean shutdown with empty outboxes.

use std::collections::{BTreeMap, BTreeSet};

use super::roster::{Key, MAX_EDGES, Roster};
use super::{Connection, Hub};
use crate::edges::context::Context;
use crate::edges::timers::EDGE_LOSS_REPORTED_FOR;
use crate::mesh::{Instance, Time};
use crate::output::Output;
use crate::wire::edges::Notice;
use crate::wire::edges::custody::{Custody, KnownCustody};

/// For each edge, whether it may hold acked data that the hub lacks, and whether the edge has lost
/// that data.
///
/// Invariant: the hub's nodes exchange these entries. Of two entries for one edge, every node keeps
/// the one with the higher version.
#[derive(Debug, Default)]
pub(super) struct Custodies {
    edges: BTreeMap<Key, Entry>,
    /// The edges whose entries in `edges` have changed, and have yet to be sent to the hub's other
    /// nodes.
    changed: BTreeSet<Key>,
    /// Counts the changes of `edges`, so that the hub knows when to store them on the disk again.
    revision: u64,
    /// The edges that have reported a full outbox, each with the time until which findings show it.
    /// An outbox empties soon after the edge reconnects, so operators would hardly ever see it
    /// full.
    overflowed: BTreeMap<String, Time>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Entry {
    version: u64,
    custody: Custody,
    reported_until: Time,
}

impl Hub {
    pub(crate) fn emptied_edges(&self, now: Time) -> Vec<String> {
        let reported = self.custodies.reported(now);
        reported.into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn overflowed_edges(&self) -> Vec<String> {
        self.custodies.overflowed.keys().cloned().collect()
    }

    pub(in crate::edges) fn accept_loss(&mut self, now: Time) -> Vec<String> {
        let names = [self.emptied_edges(now), self.overflowed_edges()].concat();
        self.custodies.overflowed.clear();
        for key in self.custodies.reported(now) {
            self.custodies
                .update_entry(key, |it| it.reported_until = Time::ZERO);
        }
        names
    }
}

impl Custodies {
    /// Records an edge's statement about its stored data. Reports a loss to operators if the edge
    /// has started empty, although an earlier run may have held acked data that the hub lacks.
    /// Earlier runs are looked up under all names of the edge.
    pub(super) fn check_for_loss(&mut self, context: &mut Context<'_>, connection: &Connection) {
        let (Some(edge), Some(new)) = (&connection.edge, connection.custody) else {
            return;
        };

        let names = edge.aliases.iter().chain([&edge.name]);
        for name in names.filter(|_| new.founder.is_some()) {
            self.update_entry((name.clone(), edge.client.clone()), |known| {
                if known.custody.is_open && known.custody.founder != new.founder {
                    known.reported_until = context.now + EDGE_LOSS_REPORTED_FOR;
                    context.output(Output::EdgeEmptied(name.clone()));
                }
                known.custody = if *name == edge.name {
                    new
                } else {
                    Custody::default()
                };
            });
        }

        self.apply_current_report(connection, context.now);
        // If the edge shuts down with nothing left to send, tell the hub's other nodes at once. The
        // edge could restart empty and reach one of them before the next tick, and that node would
        // report a loss.
        let key = (edge.name.clone(), edge.client.clone());
        if !new.is_open
            && let Some(notice) = self.notice(self.changed.get(&key).into_iter(), context.now)
        {
            context.broadcast(&notice);
        }
    }

    /// Applies what an edge has reported on its current uplink: whether it may hold data that the
    /// hub lacks, and whether its outbox is full. This overrides a late report from a former
    /// uplink.
    pub(super) fn apply_current_report(&mut self, connection: &Connection, now: Time) {
        if let (Some(edge), Some(new)) = (&connection.edge, connection.custody) {
            let key = (edge.name.clone(), edge.client.clone());
            self.update_entry(key, |it| it.custody.is_open = new.is_open);
            if new.is_outbox_full && self.overflowed.len() < MAX_EDGES {
                self.overflowed
                    .insert(edge.name.clone(), now + EDGE_LOSS_REPORTED_FOR);
            }
        }
    }

    /// Restores from the disk whether an edge may hold acked data that the hub lacks (`is_open`).
    /// The entry gets version 0, so that any news from the edge or another node replaces it.
    pub(super) fn restore(&mut self, key: Key, is_open: bool) {
        let custody = Custody {
            is_open,
            ..Custody::default()
        };
        self.changed.insert(key.clone());
        self.edges.entry(key).or_insert(Entry {
            custody,
            ..Entry::default()
        });
    }

    pub(super) fn is_open(&self, key: &Key) -> bool {
        self.edges.get(key).is_some_and(|it| it.custody.is_open)
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn merge(&mut self, all: Vec<KnownCustody>, now: Time) {
        for new in all {
            let old = self.edges.entry(new.edge).or_default();
            // Among equal versions, the custody decides, so that all nodes keep the same entry.
            let is_newer = (new.version, new.custody) > (old.version, old.custody);
            if is_newer {
                self.revision += 1;
                old.version = new.version;
                old.custody = new.custody;
                old.reported_until = now + new.named_for.min(EDGE_LOSS_REPORTED_FOR);
            }
        }
    }

    pub(super) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        if let Some(notice) = self.notice(self.edges.keys(), context.now) {
            context.common.members.send(context.base, peer, notice);
        }
    }

    /// Shares the changed entries with the hub's other nodes. Forgets edges that have left the
    /// `roster`, unless their loss is still being reported.
    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>, roster: &Roster) {
        let now = context.now;
        self.overflowed.retain(|_, until| now < *until);
        // Stop reporting that an edge has lost its data if two running edges share its name. The
        // empty edge is then no restart of the one with the data, so nothing was lost.
        for key in self
            .reported(now)
            .into_iter()
            .filter(|it| roster.is_shared(it))
        {
            self.update_entry(key, |it| it.reported_until = Time::ZERO);
        }

        // Send the changed entries to the hub's other nodes. A node drops the entries of unknown
        // edges, but the list of edges was already sent earlier in this tick.
        let changed = std::mem::take(&mut self.changed);
        if let Some(notice) = self.notice(changed.iter(), now) {
            context.broadcast(&notice);
        }
        self.edges
            .retain(|key, it| now < it.reported_until || roster.has(key));
    }

    fn reported(&self, now: Time) -> Vec<Key> {
        self.edges
            .iter()
            .filter(|(_, entry)| now < entry.reported_until)
            .map(|(key, _)| key.clone())
            .collect()
    }

    fn update_entry(&mut self, key: Key, change: impl FnOnce(&mut Entry)) {
        let old = self.edges.get(&key).copied();
        let mut new = old.unwrap_or_default();
        change(&mut new);
        let has_room = old.is_some() || self.edges.len() < 2 * MAX_EDGES;
        if new != old.unwrap_or_default() && has_room {
            new.version = new.version.saturating_add(1);
            self.revision += 1;
            self.changed.insert(key.clone());
            self.edges.insert(key, new);
        }
    }

    fn notice<'a>(&self, keys: impl Iterator<Item = &'a Key>, now: Time) -> Option<Notice> {
        let all: Vec<_> = keys
            .filter_map(|it| self.edges.get_key_value(it))
            .map(|(key, known)| KnownCustody {
                edge: key.clone(),
                version: known.version,
                custody: known.custody,
                named_for: known.reported_until.saturating_sub(now),
            })
            .collect();
        (!all.is_empty()).then_some(Notice::Custodies(all))
    }
}
