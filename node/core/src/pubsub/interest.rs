//! Tracks the subscriptions of this node's clients, and which of them all other nodes have acked.

pub(super) mod absent;
pub(super) mod expired;
mod gaps;
pub(super) mod groups;
pub(super) mod known;
pub(super) mod prefixes;
pub(super) mod subscriptions;

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use smallvec::SmallVec;

use self::prefixes::Prefix;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};

/// The set of prefixes that this node subscribes to for its clients. The set has a version, which
/// rises with each change and which the other nodes ack.
#[derive(Debug, Default)]
pub(crate) struct Interest {
    prefixes: BTreeMap<Prefix, PrefixEntry>,
    bytes: usize,
    version: u64,
    /// The subscriptions that are not yet confirmed to their clients. The key is the version of
    /// this node's prefix set that added their prefix, and which all peers must ack first. Each
    /// version changes one prefix.
    waiting: BTreeMap<u64, SmallVec<Waiting, 1>>,
    /// The version of this node's subscriptions that every member has acked.
    ready: u64,
    /// Caches the list of all subscribed prefixes that this node sends when it greets a peer. The
    /// number is the version of the subscriptions that the list was built from.
    snapshot: (u64, Weak<Vec<Vec<u8>>>),
}

#[derive(Debug)]
struct PrefixEntry {
    connections: u32,
    /// The version of this node's subscriptions in which this prefix was added.
    since: u64,
}

/// A client's subscription that is not confirmed yet, because some peer has yet to ack its prefix.
#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    pub(crate) client: ClientId,
    pub(crate) prefix: Box<[u8]>,
    pub(crate) since: Time,
}

impl Interest {
    /// Adds a client's subscription, to be confirmed once all peers have acked its prefix. Returns
    /// `true` if the prefix is new at this node, so that the peers must be told.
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

    /// Adds a subscription to `prefix` for which no client awaits a confirmation. Returns `true` if
    /// the prefix is new at this node, so that the peers must be told.
    pub(crate) fn keep(&mut self, prefix: &[u8]) -> bool {
        let version = self.version + 1;
        let entry = self.prefixes.entry(prefix.into()).or_insert(PrefixEntry {
            connections: 0,
            since: version,
        });
        entry.connections += 1;
        let new = entry.connections == 1;
        if new {
            self.bytes += prefix.len();
            self.version = version;
        }
        new
    }

    /// Removes one subscription to `prefix`. Returns `true` if it was the last one at this node, so
    /// that the peers must be told.
    pub(crate) fn release(&mut self, prefix: &[u8]) -> bool {
        let Some(entry) = self.prefixes.get_mut(prefix) else {
            return false;
        };
        entry.connections -= 1;
        if entry.connections > 0 {
            return false;
        }
        self.prefixes.remove(prefix);
        self.bytes -= prefix.len();
        self.version += 1;
        true
    }

    /// Notes that all peers have acked this node's subscriptions up to `version`. Returns the
    /// subscriptions that can now be confirmed to their clients.
    pub(crate) fn handle_acked(&mut self, version: u64) -> Vec<Waiting> {
        // Never lower the acked version. A peer that returns may have acked only an older one, but
        // subscriptions that were confirmed to clients stay confirmed.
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

    /// Drops the pending confirmations of a client's subscriptions, because the client has
    /// disconnected.
    pub(crate) fn forget(&mut self, client: ClientId) {
        for waiting in self.waiting.values_mut() {
            waiting.retain(|waiting| waiting.client != client);
        }
    }

    /// Drops the pending confirmation of a client's subscription to `prefix`, because the client
    /// has unsubscribed. If it subscribes again, only the new subscription is confirmed.
    pub(crate) fn forget_prefix(&mut self, client: ClientId, prefix: &[u8]) {
        let entry = self.prefixes.get(prefix);
        if let Some(waiting) = entry.and_then(|entry| self.waiting.get_mut(&entry.since)) {
            waiting.retain(|waiting| waiting.client != client);
        }
    }

    /// How many subscriptions to exactly this prefix there are at this node.
    pub(crate) fn count_of(&self, prefix: &[u8]) -> u32 {
        self.prefixes
            .get(prefix)
            .map_or(0, |entry| entry.connections)
    }

    /// The version of this node's subscriptions in which `prefix` was added. `None` if this node
    /// does not subscribe to it.
    pub(crate) fn version_of(&self, prefix: &[u8]) -> Option<u64> {
        self.prefixes.get(prefix).map(|entry| entry.since)
    }

    /// Whether all peers have acked this node's subscription to `prefix`.
    pub(crate) fn is_ready(&self, prefix: &[u8]) -> bool {
        self.prefixes
            .get(prefix)
            .is_some_and(|entry| entry.since <= self.ready)
    }

    /// Lists all prefixes that this node subscribes to. Callers share one list until the
    /// subscriptions change.
    pub(crate) fn snapshot(&mut self) -> Rc<Vec<Vec<u8>>> {
        let (version, last) = &self.snapshot;
        if *version == self.version
            && let Some(last) = last.upgrade()
        {
            return last;
        }
        let prefixes = Rc::new(self.prefixes.keys().map(|it| it.to_vec()).collect());
        self.snapshot = (self.version, Rc::downgrade(&prefixes));
        prefixes
    }

    /// Raises the version of this node's subscriptions without changing them, and returns the new
    /// version. If a peer acks that version, it has certainly answered after this call.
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
            .map(|(prefix, entry)| (&**prefix, entry.connections))
    }

    /// The total length of the distinct prefixes that this node subscribes to.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of distinct prefixes that this node subscribes to.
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
        let ready = interest.handle_acked(1);
        assert_eq!(ready.len(), 1);
        assert!(interest.is_ready(b"a") && !interest.is_ready(b"b"));
        assert_eq!(interest.handle_acked(2).len(), 1);
    }

    #[test]
    fn a_prefix_that_is_subscribed_again_is_ready_when_its_new_version_is_acked() {
        let mut interest = Interest::default();
        interest.hold(b"a", CLIENT, Time::ZERO);
        interest.forget_prefix(CLIENT, b"a");
        interest.release(b"a");
        interest.hold(b"a", CLIENT, Time::ZERO);
        assert!(interest.handle_acked(1).is_empty());
        assert_eq!(interest.handle_acked(3).len(), 1);
    }
}
