//! The permissions of clients, from the rules in the settings.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::Span;

use super::Clients;
use super::answers::deny;
use crate::command::Command;
use crate::mesh::ClientId;
use crate::names::groups::parts;
use crate::names::{DENIED_TOPIC, MAX_PREFIX_BYTES, asks_for};
use crate::output::Output;
use crate::patterns::Patterns;
use crate::patterns::context::Context;
use crate::pubsub::{Router, SubscribeError, message_key};
use crate::settings::{ClientRule, Right, SHOWN_BYTES, Scope};
use crate::wire::keys;

/// How many refused subscriptions of a client are remembered, to report them when it subscribes to
/// `$zmesh.denied`.
const MAX_REFUSED: usize = 100;

/// A message is deduplicated by a hash that includes its sender's routing id. If it has an
/// idempotency key, this prefix and the name of the topic or queue are hashed instead of the
/// routing id. The HTTP API does the same, so one key works across HTTP and ZMTP.
const KEYED: &[u8] = b"$zmesh.http ";

/// The permission rules of the restricted clients. A client without a rule may do everything.
///
/// Invariant: the router subscribes a restricted client only to topics that its rule allows, even
/// after the rule has changed.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    restricted: HashMap<ClientId, Restricted, FixedState>,
}

impl Rights {
    pub(crate) fn rule_of(&self, client: ClientId) -> Option<&Arc<ClientRule>> {
        self.restricted.get(&client).map(|it| &it.rule)
    }

    /// The queues and groups whose tasks a client may report as done or failed, or `None` if all
    /// are allowed.
    pub(crate) fn scope_of(&self, client: ClientId) -> Option<Arc<Scope>> {
        self.restricted.get(&client)?.scope.clone()
    }

    pub(crate) fn handle_closed(&mut self, client: ClientId) {
        self.restricted.remove(&client);
    }

    /// The hash of `publisher` and `id` by which a resent message or task is recognized. For a
    /// restricted client, the hash also depends on its rule, so that it cannot make the messages of
    /// other clients look like duplicates.
    pub(crate) fn message_key(&self, client: ClientId, publisher: &[u8], id: &[u8]) -> u128 {
        let key = message_key(publisher, id);
        let Some(restricted) = self.restricted.get(&client) else {
            return key;
        };
        let (purpose, name) = match &restricted.rule.idempotency_scope {
            Some(scope) if publisher.starts_with(KEYED) => ("zmesh v1 idempotency scope", scope),
            _ => ("zmesh v1 ids of a client", &restricted.rule.name),
        };
        let mut hasher = blake3::Hasher::new_derive_key(purpose);
        hasher.update(&key.to_be_bytes());
        hasher.update(name.as_bytes());
        let mut own = [0; 16];
        hasher.finalize_xof().fill(&mut own);
        keys::restricted(u128::from_be_bytes(own))
    }

    /// The hash that deduplicates messages with the idempotency key `key` on the topic or queue
    /// `name`. Two clients get the same hash if their `[[client]]` rules have the same name or
    /// idempotency scope, or if neither has a rule.
    pub(crate) fn idempotency_key(&self, client: ClientId, name: &[u8], key: &[u8]) -> u128 {
        self.message_key(client, &[KEYED, name].concat(), key)
    }

    /// Replaces a client's permission rule, and narrows or widens its active subscriptions to
    /// match. Without a rule, everything is allowed.
    pub(crate) fn restrict(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        client: ClientId,
        rule: Option<Arc<ClientRule>>,
    ) {
        let router = &mut patterns.router;
        let active = router.subscriptions_of(client);
        let (requested, unreported, old) = match self.restricted.remove(&client) {
            Some(before) => (before.requested, before.refused, Some(before.rule)),
            None => (active.clone(), Vec::new(), None),
        };
        let wanted: BTreeSet<Vec<u8>> = match &rule {
            None => requested.clone(),
            Some(rule) => requested.iter().flat_map(|it| rule.narrowed(it)).collect(),
        };
        patterns.services.handle_client_rule(client, rule.clone());

        let name = rule.as_ref().map(|it| it.name.as_str());
        router.handle_share(client, name);
        patterns.queues.pushes_mut().set_name(client, name);
        if let Some(rule) = rule {
            let shrinks = |requested: &&Vec<u8>| {
                let before = match &old {
                    Some(old) => old.narrowed(requested),
                    None => vec![requested.to_vec()],
                };
                let after = rule.narrowed(requested);
                let stays = |prefix: &Vec<u8>| after.iter().any(|it| prefix.starts_with(it));
                !before.iter().all(stays)
            };

            let shrunk: Vec<Vec<u8>> = requested.iter().filter(shrinks).cloned().collect();
            for prefix in &shrunk {
                note_denied(context, client, Right::Subscribe, prefix);
            }

            let missing = requested.difference(&wanted);
            let refused = missing.filter(|it| shrunk.contains(it) || unreported.contains(it));
            let restricted = Restricted {
                refused: refused.take(MAX_REFUSED).cloned().collect(),
                scope: Scope::of(&rule, Right::Work).map(Arc::new),
                rule,
                requested_bytes: requested.iter().map(Vec::len).sum(),
                requested,
            };
            self.restricted.insert(client, restricted);
        }

        for prefix in active.difference(&wanted) {
            router.handle_unsubscribe(client, prefix);
        }
        for prefix in wanted.difference(&active) {
            // Subscribe to the newly permitted prefix. Ignore the error if the client has too many
            // subscriptions: it did not get these messages before either, so it loses nothing.
            let _ = router.handle_subscribe(client, prefix, context.now);
        }
        self.notify_refused(context, router, client);
    }

    /// Whether a client has `right` for the topic or queue `name`. If not, reports the denial to
    /// the driver with `Output::Denied`.
    pub(crate) fn may(
        &self,
        context: &mut Context,
        client: ClientId,
        right: Right,
        name: &[u8],
    ) -> bool {
        let restricted = self.restricted.get(&client);
        let is_allowed = restricted.is_none_or(|it| it.rule.allows(right, name));
        if !is_allowed {
            note_denied(context, client, right, name);
        }
        is_allowed
    }

    /// The prefixes that a client may subscribe to when it asks for `prefix`: that prefix itself,
    /// or the longer ones that its rule allows. If any topics are denied, reports that to the
    /// driver.
    pub(crate) fn permitted_prefixes(
        &self,
        context: &mut Context,
        client: ClientId,
        prefix: &[u8],
    ) -> Vec<Vec<u8>> {
        match self.rule_of(client) {
            Some(rule) if !self.may(context, client, Right::Subscribe, prefix) => {
                rule.narrowed(prefix)
            }
            _ => vec![prefix.into()],
        }
    }

    /// Subscribes a client to those topics under `prefix` that its rights allow.
    pub(crate) fn subscribe(
        &mut self,
        context: &mut Context,
        router: &mut Router,
        client: ClientId,
        prefix: &[u8],
    ) -> Result<(), SubscribeError> {
        let limits = router.limits();
        let Some(restricted) = self.restricted.get_mut(&client) else {
            return router.handle_subscribe(client, prefix, context.now);
        };
        if prefix.len() > MAX_PREFIX_BYTES {
            return Err(SubscribeError::TooLong);
        }

        if !restricted.requested.contains(prefix) {
            let bytes = restricted.requested_bytes + prefix.len();
            if !limits.allow_prefixes(restricted.requested.len() + 1, bytes) {
                return Err(SubscribeError::TooMany);
            }
            restricted.requested.insert(prefix.to_vec());
            restricted.requested_bytes = bytes;
        }

        let allowed = restricted.rule.narrowed(prefix);
        let is_whole = allowed.iter().any(|it| it == prefix);
        if !is_whole && restricted.refused.len() < MAX_REFUSED {
            restricted.refused.push(prefix.to_vec());
        }
        for prefix in &allowed {
            router.handle_subscribe(client, prefix, context.now)?;
        }
        if !is_whole {
            note_denied(context, client, Right::Subscribe, prefix);
        }
        self.notify_refused(context, router, client);
        Ok(())
    }

    /// Tells a client which of its subscriptions were wholly or partly denied. Does nothing until
    /// the client subscribes to `$zmesh.denied`.
    fn notify_refused(&mut self, context: &Context, router: &mut Router, client: ClientId) {
        let Some(restricted) = self.restricted.get_mut(&client) else {
            return;
        };
        if restricted.refused.is_empty() || !restricted.wants_refused() {
            return;
        }

        for prefix in std::mem::take(&mut restricted.refused) {
            let allowed = restricted.rule.narrowed(&prefix);
            router.notify_denied(client, &prefix, &allowed, context.now);
        }
    }

    /// Removes a client's subscription to `prefix`. The client still gets the permitted topics that
    /// its other subscriptions cover.
    pub(crate) fn unsubscribe(&mut self, router: &mut Router, client: ClientId, prefix: &[u8]) {
        let Some(restricted) = self.restricted.get_mut(&client) else {
            return router.handle_unsubscribe(client, prefix);
        };
        if !restricted.requested.remove(prefix) {
            return;
        }
        restricted.requested_bytes -= prefix.len();
        let mut gone = restricted.rule.narrowed(prefix);
        gone.retain(|it| !restricted.wants(it));
        for prefix in gone {
            router.handle_unsubscribe(client, &prefix);
        }
    }

    /// Returns those messages in `spans` for whose topic or queue the client has `right`. Reports
    /// each other message to the driver as denied.
    pub(crate) fn permitted<'a>(
        &self,
        context: &mut Context,
        client: ClientId,
        right: Right,
        chunk: &Bytes,
        spans: &'a [Span],
    ) -> Cow<'a, [Span]> {
        if !self.restricted.contains_key(&client) {
            return Cow::Borrowed(spans);
        }
        let mut spans = spans.to_vec();
        spans.retain(|span| self.may(context, client, right, span.topic(chunk)));
        Cow::Owned(spans)
    }
}

impl Clients {
    /// Whether a client has the permission for a command. If not, it gets an error.
    pub(crate) fn permits(
        &mut self,
        context: &mut Context,
        patterns: &Patterns,
        client: ClientId,
        address: &Address,
        command: &Command,
    ) -> bool {
        let Some(Restricted { rule, scope, .. }) = self.rights.restricted.get(&client) else {
            return true;
        };

        let (right, name, id) = match command {
            Command::Publish { id, topic, .. } => (Right::Publish, topic.clone(), id.clone()),
            Command::Work { queue, .. } | Command::Unwork { queue } => {
                (Right::Work, queue.clone(), Bytes::new())
            }
            Command::Join { name, .. } | Command::Leave { name } => {
                let prefix = parts(name).map_or(&name[..], |(_, prefix)| prefix);
                let prefix = Bytes::copy_from_slice(prefix);
                (Right::Subscribe, prefix, Bytes::new())
            }
            // Allow a report only if the client may work for the task's queue. If this node does
            // not know the task, the node that delivered it checks the queue. Here, any right to
            // work or to subscribe then suffices, because a group's subscribers send reports, too.
            Command::Done { id }
            | Command::Working { id }
            | Command::Failed { id, .. }
            | Command::Retry { id, .. }
            | Command::Reject { id, .. } => {
                let is_allowed = match patterns.queues.queue_of(client, id) {
                    Some(queue) => scope.as_ref().is_none_or(|it| it.allows(queue)),
                    None => rule.allows_some(Right::Work) || rule.allows_some(Right::Subscribe),
                };
                if !is_allowed {
                    note_denied(context, client, Right::Work, id);
                    deny(
                        &mut self.replies,
                        client,
                        address,
                        &Right::Work.denial(id),
                        b"",
                    );
                }
                return is_allowed;
            }
            // Always allow these commands, because they affect only the client's own connection.
            Command::Notices | Command::Sync { .. } | Command::Resume { .. } => return true,
            // Let these commands pass, because `services` checks their permissions itself.
            Command::Request { .. }
            | Command::RequestAll { .. }
            | Command::FailRequest { .. }
            | Command::Get { .. }
            | Command::Serve { .. }
            | Command::Unserve { .. }
            | Command::GetTopic { .. } => return true,
        };

        let is_allowed = self.rights.may(context, client, right, &name);
        if !is_allowed {
            deny(
                &mut self.replies,
                client,
                address,
                &right.denial(&name),
                &id,
            );
        }
        is_allowed
    }
}

/// A client with a permission rule.
#[derive(Debug)]
struct Restricted {
    rule: Arc<ClientRule>,
    /// The queues and groups whose tasks the client may report as done or failed. `None` means all.
    scope: Option<Arc<Scope>>,
    /// The prefixes that the client has asked to subscribe to. It gets only those topics under them
    /// that its rule allows.
    requested: BTreeSet<Vec<u8>>,
    requested_bytes: usize,
    /// The subscribed prefixes that were wholly or partly denied, as long as the client has not
    /// been told of the denial.
    refused: Vec<Vec<u8>>,
}

impl Restricted {
    /// Whether the client must stay subscribed to `allowed` in the router. That is so if the
    /// client's rule turns any of its requested subscriptions into `allowed`. Only requests for
    /// `allowed` or for a prefix of it need to be checked.
    fn wants(&self, allowed: &[u8]) -> bool {
        let mut shorter = (0..=allowed.len()).map(|end| &allowed[..end]);
        shorter.any(|prefix| {
            self.requested.contains(prefix)
                && (self.rule.narrowed(prefix).iter()).any(|it| it == allowed)
        })
    }

    /// Whether the client subscribes to `$zmesh.denied`.
    fn wants_refused(&self) -> bool {
        let mut shorter = (0..=DENIED_TOPIC.len()).map(|end| &DENIED_TOPIC[..end]);
        shorter.any(|it| asks_for(DENIED_TOPIC, it) && self.requested.contains(it))
    }
}

fn note_denied(context: &mut Context, client: ClientId, right: Right, name: &[u8]) {
    let name = Bytes::copy_from_slice(&name[..name.len().min(SHOWN_BYTES)]);
    context
        .outputs
        .push_back(Output::Denied(client, right, name));
}
