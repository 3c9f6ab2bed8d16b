//! Durable subscribers: SUB sockets that connect to an endpoint with the setting `group`. For each
//! prefix that such a socket subscribes to, the node joins that group on the socket's behalf.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::invariants::invariant;
use crate::mesh::ClientId;
use crate::names::{MAX_PREFIX_BYTES, groups, is_reserved};
use crate::pubsub::SubscribeError;

/// The most prefixes that a SUB socket in a group can subscribe to. The group has a work queue for
/// each prefix, so this equals the limit on the queues of one worker.
const MAX_PREFIXES: usize = 1000;

/// The subscriptions of all durable subscribers, which are SUB sockets that get their messages
/// through a group.
#[derive(Debug, Default)]
pub(crate) struct Members(BTreeMap<ClientId, Member>);

/// The subscriptions of one SUB socket that gets its messages through a group. The group has a work
/// queue for each prefix.
///
/// Invariant: for each queue, `joined` counts the subscriptions in `requested` that need it.
#[derive(Debug, Default)]
pub(crate) struct Member {
    group: Bytes,
    /// For each subscribed prefix, the names of the group's queues that serve it. There are several
    /// queues if the client's rights narrow the prefix to several longer ones.
    requested: BTreeMap<Vec<u8>, Vec<Bytes>>,
    joined: BTreeMap<Bytes, usize>,
}

impl Members {
    pub(super) fn open(&mut self, client: ClientId, group: Bytes) {
        self.0.entry(client).or_default().group = group;
    }

    pub(super) fn close(&mut self, client: ClientId) {
        self.0.remove(&client);
    }

    pub(crate) fn contains(&self, client: ClientId) -> bool {
        self.0.contains_key(&client)
    }

    pub(crate) fn get_mut(&mut self, client: ClientId) -> Option<&mut Member> {
        self.0.get_mut(&client)
    }

    pub(super) fn queues_of(&self, client: ClientId) -> impl Iterator<Item = &Bytes> {
        self.0
            .get(&client)
            .into_iter()
            .flat_map(|it| it.joined.keys())
    }
}

impl Member {
    /// Adds a subscription to `prefix`, of which the client's rights allow the prefixes `parts`.
    /// The group has a queue for each part. Returns those queues that the client has yet to join.
    pub(crate) fn subscribe(
        &mut self,
        prefix: &[u8],
        parts: &[Vec<u8>],
    ) -> Result<Vec<Bytes>, SubscribeError> {
        let mut names: Vec<_> = parts
            .iter()
            .filter(|it| !is_reserved(it))
            .map(|it| groups::name(&self.group, it))
            .collect();
        if names.is_empty() || self.requested.contains_key(prefix) {
            return Ok(Vec::new());
        } else if names.iter().any(|it| it.len() > MAX_PREFIX_BYTES) {
            return Err(SubscribeError::TooLong);
        } else if self.requested.len().max(self.joined.len()) + names.len() > MAX_PREFIXES {
            return Err(SubscribeError::TooMany);
        }

        self.requested.insert(prefix.into(), names.clone());
        names.retain(|name| {
            let count = self.joined.entry(name.clone()).or_default();
            *count += 1;
            *count == 1
        });
        Ok(names)
    }

    /// Removes the subscription to `prefix`. Returns the group's queues that the client must leave,
    /// because none of its other subscriptions needs them.
    pub(crate) fn unsubscribe(&mut self, prefix: &[u8]) -> Vec<Bytes> {
        let mut names = self.requested.remove(prefix).unwrap_or_default();
        names.retain(|name| match self.joined.get_mut(name) {
            Some(count @ 2..) => {
                *count -= 1;
                false
            }
            _ => self.joined.remove(name).is_some(),
        });
        invariant(
            "a member without subscriptions has left all its queues",
            || self.requested.is_empty() == self.joined.is_empty(),
        );
        names
    }
}
