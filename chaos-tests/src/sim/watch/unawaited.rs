//! Subscriptions that became ready without a node, because it was reported dead. They may miss
//! what that node matches until it has learned them, unless it was only paused.

use std::collections::BTreeMap;

use zmesh_core::wire::pubsub::Message;

use super::Watch;
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// A node that matches messages, and the node of a subscriber.
type Pair = [ProcessId; 2];

/// What each node knows of the subscriptions of each other one.
#[derive(Debug, Default)]
pub(super) struct Unawaited {
    /// The prefixes that became ready at this time without the first node.
    ready: BTreeMap<(Pair, Time), Vec<Vec<u8>>>,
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
    /// Notes for which nodes a subscription has not waited that is ready now.
    pub(super) fn note_unawaited(&mut self, receiver: ProcessId, prefix: &[u8]) {
        for (instance, (origin, lives)) in &self.instances {
            let alive = self.alive.get(&receiver);
            if *lives && *origin != receiver && alive.is_none_or(|it| !it.contains(instance)) {
                let ready = self.unawaited.ready.entry(([*origin, receiver], self.now));
                ready.or_default().push(prefix.into());
            }
        }
    }

    /// Whether a node could not know yet a subscription that had not waited for it.
    pub(super) fn was_unawaited(&self, pair: Pair, ready_at: Time, at: Time) -> bool {
        let Some(prefixes) = self.unawaited.ready.get(&(pair, ready_at)) else {
            return false;
        };
        let since = |prefix| self.unawaited.known.get(&pair)?.get(prefix);
        let mut pauses = self.pauses.get(&pair[0]).into_iter().flatten();
        let was_only_paused = pauses.any(|it| (it.0..it.1).contains(&ready_at))
            && !self
                .contacts
                .between(&pair, ready_at, self.now)
                .were_apart();
        !was_only_paused
            && prefixes
                .iter()
                .any(|it| since(it).is_none_or(|it| *it >= at))
    }
}
