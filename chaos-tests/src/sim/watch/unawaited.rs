//! Subscriptions that became ready without a node, because it was reported dead. They may miss
//! what that node matches until it has learned them, unless it was only paused.

use std::collections::BTreeMap;

use zmesh_core::mesh::ClientId;
use zmesh_core::pubsub::Router;
use zmesh_core::wire::pubsub::Message;

use super::Watch;
use super::tasks::ClientAt;
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// A node that matches messages, and the node of a subscriber.
type Pair = [ProcessId; 2];

/// When a node has confirmed a subscription, and the nodes that it did not report as alive then.
type Confirmation = (Time, Vec<ProcessId>);

/// Prefixes, each with the time of its confirmation.
type Confirmed = Vec<(Vec<u8>, Time)>;

/// What each node knows of the subscriptions of each other one.
#[derive(Debug, Default)]
pub(super) struct Unawaited {
    /// The prefixes that became ready at this time without the first node.
    ready: BTreeMap<(Pair, Time), Confirmed>,
    /// The confirmations that a subscriber has yet to read.
    unread: BTreeMap<(ClientAt, Vec<u8>), Confirmation>,
    /// Since when the first node knows each prefix.
    known: BTreeMap<Pair, BTreeMap<Vec<u8>, Time>>,
}

impl Unawaited {
    /// Notes a message that the first node receives from the second.
    pub(super) fn note(&mut self, pair: Pair, message: &Message, now: Time) {
        match message {
            Message::Greeting { prefixes, .. } => {
                let known = self.known.entry(pair).or_default();
                let since = |it: &Vec<u8>| (it.clone(), known.get(it).copied().unwrap_or(now));
                *known = prefixes.iter().map(since).collect();
            }
            Message::Interest { changes, .. } => {
                let known = self.known.entry(pair).or_default();
                for (is_added, prefix) in changes {
                    if *is_added {
                        known.entry(prefix.clone()).or_insert(now);
                    } else {
                        known.remove(prefix);
                    }
                }
            }
            _ => {}
        }
    }
}

impl Watch {
    /// Notes the subscriptions that a node has confirmed. A slow subscriber learns of it later.
    pub fn note_confirmed(&mut self, process: ProcessId, router: &Router) {
        let confirmation = self.confirmation(process);
        for (prefix, ..) in router.subscriptions().filter(|(.., is_ready)| *is_ready) {
            for (at, reader) in self.readers.iter().filter(|(at, _)| at.0 == process) {
                if reader.prefixes.get(prefix) == Some(&None) {
                    let unread = self.unawaited.unread.entry((*at, prefix.into()));
                    unread.or_insert_with(|| confirmation.clone());
                }
            }
        }
    }

    fn confirmation(&self, receiver: ProcessId) -> Confirmation {
        let alive = self.alive.get(&receiver);
        let absent = self.instances.iter().filter(|(instance, (origin, lives))| {
            *lives && *origin != receiver && alive.is_none_or(|it| !it.contains(instance))
        });
        (self.now, absent.map(|(_, (origin, _))| *origin).collect())
    }

    /// Notes for which nodes a subscription has not waited that is ready now.
    pub(super) fn note_unawaited(&mut self, receiver: ProcessId, client: ClientId, prefix: &[u8]) {
        let unread = self
            .unawaited
            .unread
            .remove(&((receiver, client), prefix.into()));
        for (at, absent) in unread.into_iter().chain([self.confirmation(receiver)]) {
            for origin in absent {
                let ready = self.unawaited.ready.entry(([origin, receiver], self.now));
                ready.or_default().push((prefix.into(), at));
            }
        }
    }

    /// Whether a node could not know yet a subscription that had not waited for it.
    pub(super) fn was_unawaited(&self, pair: Pair, ready_at: Time, at: Time) -> bool {
        let since = |prefix| self.unawaited.known.get(&pair)?.get(prefix);
        let was_only_paused = |then: Time| {
            let mut pauses = self.pauses.get(&pair[0]).into_iter().flatten();
            pauses.any(|it| (it.0..it.1).contains(&then))
                && !self.contacts.between(&pair, then, self.now).were_apart()
        };
        let prefixes = self.unawaited.ready.get(&(pair, ready_at));
        prefixes
            .into_iter()
            .flatten()
            .any(|(prefix, confirmed_at)| {
                !was_only_paused(*confirmed_at) && since(prefix).is_none_or(|it| *it >= at)
            })
    }
}
