//! The subscriptions of this node's clients, and when all other nodes know them.

pub(super) mod absent;
pub(super) mod expired;
mod gaps;
pub(super) mod groups;
pub(super) mod prefixes;
pub(super) mod subscriptions;

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use smallvec::SmallVec;

use self::prefixes::Prefix;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};

/// The prefixes of this node, with a version that rises with each change.
#[derive(Debug, Default)]
pub(crate) struct Interest {
    prefixes: BTreeMap<Prefix, Held>,
    bytes: usize,
    version: u64,
    /// Unconfirmed subscriptions, by the version that added their prefix. Each version changes one
    /// prefix.
    waiting: BTreeMap<u64, SmallVec<[Waiting; 1]>>,
    /// The version of this node's subscriptions that every member has acked.
    ready: u64,
    /// The last list of all prefixes that was built for a greeting, and its version.
    snapshot: (u64, Weak<Vec<Vec<u8>>>),
}

#[derive(Debug)]
struct Held {
    connections: u32,
    /// The version that added the prefix.
    since: u64,
}

/// A subscription that some member has not acked yet.
#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    pub(crate) client: ClientId,
    pub(crate) prefix: Box<[u8]>,
    pub(crate) since: Time,
}

impl Interest {
    /// Adds a connection's subscription. Returns `true` if the other nodes must be notified.
    pub(crate) fn hold(&mut self, prefix: &[u8], client: ClientId, now: Time) -> bool {
        let is_new = self.keep(prefix);
        let since = self.prefixes[prefix].since;
        self.waiting.entry(since).or_default().push(Waiting {
            client,
            prefix: prefix.into(),
            since: now,
        });
        is_new
    }

    /// Adds a subscription that belongs to no connection. Returns `true` if the other nodes must be
    /// notified.
    pub(crate) fn keep(&mut self, prefix: &[u8]) -> bool {
        let version = self.version + 1;
        let held = self.prefixes.entry(prefix.into());
        let held = held.or_insert(Held {
            connections: 0,
            since: version,
        });
        held.connections += 1;
        let new = held.connections == 1;
        if new {
            self.bytes += prefix.len();
            self.version = version;
        }
        new
    }

    /// Removes a connection's subscription. Returns `true` if the other nodes must be notified.
    pub(crate) fn release(&mut self, prefix: &[u8]) -> bool {
        let Some(held) = self.prefixes.get_mut(prefix) else {
            return false;
        };
        held.connections -= 1;
        if held.connections > 0 {
            return false;
        }
        self.prefixes.remove(prefix);
        self.bytes -= prefix.len();
        self.version += 1;
        true
    }

    /// Every member has acked this `version` of the subscriptions. Returns the subscriptions that
    /// can now be confirmed to their clients.
    pub(crate) fn acked(&mut self, version: u64) -> Vec<Waiting> {
        // A returning member may have acked a lower version, but ready subscriptions stay ready.
        self.ready = self.ready.max(version);
        invariant(
            "only existing versions of the subscriptions become ready",
            || self.ready <= self.version,
        );
        let mut ready = Vec::new();
        while let Some(first) = self.waiting.first_entry()
            && *first.key() <= version
        {
            ready.extend(first.remove());
        }
        ready
    }

    /// A connection has gone: it needs no confirmations.
    pub(crate) fn forget(&mut self, client: ClientId) {
        for waiting in self.waiting.values_mut() {
            waiting.retain(|waiting| waiting.client != client);
        }
    }

    /// A connection has unsubscribed from a prefix. If it subscribes again, only the new
    /// subscription is confirmed.
    pub(crate) fn forget_prefix(&mut self, client: ClientId, prefix: &[u8]) {
        let held = self.prefixes.get(prefix);
        if let Some(waiting) = held.and_then(|held| self.waiting.get_mut(&held.since)) {
            waiting.retain(|waiting| waiting.client != client);
        }
    }

    /// How many subscriptions there are to a prefix.
    pub(crate) fn count_of(&self, prefix: &[u8]) -> u32 {
        self.prefixes.get(prefix).map_or(0, |held| held.connections)
    }

    /// The version that has added a prefix.
    pub(crate) fn version_of(&self, prefix: &[u8]) -> Option<u64> {
        self.prefixes.get(prefix).map(|held| held.since)
    }

    /// Whether every member knows of the prefix.
    pub(crate) fn is_ready(&self, prefix: &[u8]) -> bool {
        self.prefixes
            .get(prefix)
            .is_some_and(|held| held.since <= self.ready)
    }

    /// A list of all prefixes. Callers share it until a prefix changes.
    pub(crate) fn snapshot(&mut self) -> Rc<Vec<Vec<u8>>> {
        let (version, last) = &self.snapshot;
        if let Some(last) = last.upgrade().filter(|_| *version == self.version) {
            return last;
        }
        let prefixes = Rc::new(self.prefixes.keys().map(|it| it.to_vec()).collect());
        self.snapshot = (self.version, Rc::downgrade(&prefixes));
        prefixes
    }

    /// Raises the version of the subscriptions without changing them, and returns it. A peer's ack
    /// of that version cannot be from before this call.
    pub(crate) fn renew(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    /// The version up to which all members have acked this node's subscriptions.
    pub(crate) fn ready(&self) -> u64 {
        self.ready
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Every prefix with the number of connections that subscribe to it.
    pub(crate) fn prefixes(&self) -> impl Iterator<Item = (&[u8], u32)> {
        self.prefixes
            .iter()
            .map(|(prefix, held)| (&**prefix, held.connections))
    }

    /// Bytes of all prefixes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of distinct prefixes.
    pub(crate) fn len(&self) -> usize {
        self.prefixes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: ClientId = ClientId(1);

    #[test]
    fn only_the_first_subscriber_and_the_last_one_change_the_interest() {
        let mut interest = Interest::default();
        assert!(interest.hold(b"a", CLIENT, Time::ZERO));
        assert!(!interest.hold(b"a", ClientId(2), Time::ZERO));
        assert!(!interest.release(b"a"));
        assert!(interest.release(b"a"));
        assert_eq!(interest.version(), 2);
        assert!(interest.snapshot().is_empty());
    }

    #[test]
    fn a_subscription_is_ready_when_its_version_is_acked() {
        let mut interest = Interest::default();
        interest.hold(b"a", CLIENT, Time::ZERO);
        interest.hold(b"b", CLIENT, Time::ZERO);
        let ready = interest.acked(1);
        assert_eq!(ready.len(), 1);
        assert!(interest.is_ready(b"a") && !interest.is_ready(b"b"));
        assert_eq!(interest.acked(2).len(), 1);
    }

    #[test]
    fn a_prefix_that_is_subscribed_again_is_ready_when_its_new_version_is_acked() {
        let mut interest = Interest::default();
        interest.hold(b"a", CLIENT, Time::ZERO);
        interest.forget_prefix(CLIENT, b"a");
        interest.release(b"a");
        interest.hold(b"a", CLIENT, Time::ZERO);
        assert!(interest.acked(1).is_empty());
        assert_eq!(interest.acked(3).len(), 1);
    }
}
