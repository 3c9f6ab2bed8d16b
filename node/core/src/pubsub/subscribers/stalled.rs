//! Limits the memory of large messages that stalled subscribers hold.
//!
//! A message that is partly written cannot be dropped, and neither can a missed value. So only
//! closing the connection frees them.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_zmtp::intake::ARENA_BYTES;

use super::client::Client;
use crate::mesh::{ClientId, Time};
use crate::pubsub::timers::SUBSCRIBER_STALLED_AFTER;
use crate::settings::QueuePolicy;

/// Whether a message counts towards the limit for stalled subscribers. Smaller messages take less
/// memory than the connection's buffers.
pub(crate) fn is_large(bytes: &Bytes) -> bool {
    bytes.len() > ARENA_BYTES
}

/// The subscribers to disconnect: those that have stalled longest, until the large messages of the
/// others fit into the budget. A message that several hold counts once.
pub(super) fn over_budget<'a>(
    clients: impl Iterator<Item = (&'a ClientId, &'a Client)>,
    budget: usize,
    now: Time,
) -> Vec<ClientId> {
    let stalled = clients.filter(|(_, client)| is_stalled(client, now));
    let stalled = stalled.map(|(id, client)| (client.read_at(), *id, large_messages(client)));
    let mut stalled: Vec<(Time, ClientId, Vec<Bytes>)> =
        stalled.filter(|it| !it.2.is_empty()).collect();
    stalled.sort_unstable_by_key(|(since, id, _)| (*since, *id));
    let mut held = BTreeMap::new();
    let (mut total, mut over) = (0, Vec::new());
    for (_, id, messages) in stalled.into_iter().rev() {
        let messages = messages.iter().map(|it| (it.as_ptr(), it.len()));
        let new: BTreeMap<_, _> = messages.filter(|it| !held.contains_key(&it.0)).collect();
        let bytes: usize = new.values().sum();
        // One subscriber may always finish its message, however small the budget is.
        if bytes == 0 || total == 0 || total + bytes <= budget {
            total += bytes;
            held.extend(new);
        } else {
            over.push(id);
        }
    }
    over
}

/// Subscribers with the policy `block` must lose nothing, so they are never stalled.
fn is_stalled(client: &Client, now: Time) -> bool {
    let mut policies = client.queue().lanes().iter().map(|it| it.config().policy);
    let holds_any = client.writing().is_some() || client.queue().refill_bytes() > 0;
    holds_any
        && !client.is_closing()
        && now.saturating_sub(client.read_at()) >= SUBSCRIBER_STALLED_AFTER
        && policies.all(|it| it != QueuePolicy::Block)
}

fn large_messages(client: &Client) -> Vec<Bytes> {
    let refills = client.queue().refills().map(|it| it.segment().bytes);
    let refills = refills.filter(is_large);
    refills.chain(client.writing().cloned()).collect()
}
