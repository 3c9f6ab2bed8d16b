//! Limits the memory of the large messages that wait for subscribers which have stopped reading.
//!
//! Two kinds of messages cannot be dropped: one that is partly written to the socket, and a last
//! value that is resent because the subscriber has missed it. Only closing the connection frees
//! their memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_zmtp::intake::ARENA_BYTES;

use super::client::Client;
use crate::mesh::{ClientId, Time};
use crate::pubsub::timers::SUBSCRIBER_STALLED_AFTER;
use crate::settings::QueuePolicy;

/// Whether a message is large enough to count towards the memory limit for subscribers that have
/// stopped reading. Smaller messages are ignored, because they take less memory than a connection's
/// buffers.
pub(crate) fn is_large(bytes: &Bytes) -> bool {
    bytes.len() > ARENA_BYTES
}

/// A subscriber that has stopped reading, and the large messages that wait for it.
struct Stalled {
    since: Time,
    id: ClientId,
    messages: Vec<Bytes>,
}

/// Chooses which of the subscribers that have stopped reading to disconnect, so that the large
/// messages waiting for the rest fit into `budget` bytes. Those that stopped earliest go first. A
/// message that waits for several subscribers counts once.
pub(super) fn over_budget<'a>(
    clients: impl Iterator<Item = (&'a ClientId, &'a Client)>,
    budget: usize,
    now: Time,
) -> Vec<ClientId> {
    let mut stalled: Vec<Stalled> = clients
        .filter(|(_, client)| is_stalled(client, now))
        .map(|(id, client)| Stalled {
            since: client.read_at(),
            id: *id,
            messages: large_messages(client),
        })
        .filter(|it| !it.messages.is_empty())
        .collect();
    stalled.sort_unstable_by_key(|it| (it.since, it.id));

    let mut held = BTreeMap::new();
    let mut total = 0;
    let mut over = Vec::new();
    for Stalled { id, messages, .. } in stalled.into_iter().rev() {
        let new: BTreeMap<_, _> = messages
            .iter()
            .map(|it| (it.as_ptr(), it.len()))
            .filter(|(address, _)| !held.contains_key(address))
            .collect();
        let bytes: usize = new.values().sum();
        // Keep the subscriber connected if its large messages need no extra memory or fit into the
        // budget. Always keep the first subscriber, so that even a message larger than the budget
        // can be delivered.
        if bytes == 0 || total == 0 || total + bytes <= budget {
            total += bytes;
            held.extend(new);
        } else {
            over.push(id);
        }
    }

    over
}

/// Whether a subscriber has read nothing for [`SUBSCRIBER_STALLED_AFTER`] while messages that
/// cannot be dropped wait for it. Always false if one of its lanes has the policy `block`: a
/// stalled subscriber may be disconnected, and this one must lose nothing.
fn is_stalled(client: &Client, now: Time) -> bool {
    let mut policies = client.queue().lanes().iter().map(|it| it.config().policy);
    let holds_any = client.writing().is_some() || client.queue().refill_bytes() > 0;
    holds_any
        && !client.is_closing()
        && now.saturating_sub(client.read_at()) >= SUBSCRIBER_STALLED_AFTER
        && policies.all(|it| it != QueuePolicy::Block)
}

fn large_messages(client: &Client) -> Vec<Bytes> {
    let refills = client
        .queue()
        .refills()
        .map(|it| it.segment().bytes)
        .filter(is_large);
    refills.chain(client.writing().cloned()).collect()
}
