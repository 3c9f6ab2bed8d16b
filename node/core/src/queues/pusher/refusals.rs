//! Tracks the clients that have asked for an error, instead of back-pressure, when they push to a
//! full queue. The node can then keep reading their other messages.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::AckedPush;
use crate::mesh::ClientId;

/// For how many full queues the node remembers a client's first refused push, so that the client's
/// later pushes cannot overtake the resend. For any further queue, the client must keep its pushes
/// in order by itself.
const MAX_QUEUES: usize = 10_000;

/// Keeps the pushes of a client in order if it gets errors, instead of back-pressure, at a full
/// queue.
///
/// Invariant: after a refusal, the client's next accepted push to that queue is the resend of the
/// refused push, unless the client has given that push up.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// For each client that wants errors instead of back-pressure: maps the name of a full queue to
    /// the id of the first push that was refused. Other pushes to that queue are refused until this
    /// push is resent.
    clients: HashMap<ClientId, HashMap<Bytes, Bytes>, FixedState>,
}

impl Refusals {
    pub(super) fn open(&mut self, client: ClientId) {
        self.clients.entry(client).or_default();
    }

    pub(super) fn close(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    pub(super) fn are_wanted_by(&self, client: ClientId) -> bool {
        self.clients.contains_key(&client)
    }

    /// Accepts a client's pushes to `queue` again, without waiting for the resend of its first
    /// refused push. Called when the client has given that push up.
    pub(super) fn resume(&mut self, client: ClientId, queue: &[u8]) {
        if let Some(refused) = self.clients.get_mut(&client) {
            refused.remove(queue);
        }
    }

    /// Whether to accept a push from a client that wants errors instead of back-pressure. Without
    /// room, the push is refused. The client's later pushes to that queue are then refused, too,
    /// until a resend of the first is accepted, so that they stay in order.
    pub(super) fn admit(&mut self, client: ClientId, push: &AckedPush, has_room: bool) -> bool {
        let Some(refused) = self.clients.get_mut(&client) else {
            return true;
        };
        match refused.get(&push.queue) {
            Some(first) if *first != push.id.id => return false,
            Some(_) if has_room => {
                refused.remove(&push.queue);
            }
            None if !has_room && refused.len() < MAX_QUEUES => {
                refused.insert(push.queue.clone(), push.id.id.clone());
            }
            _ => {}
        }
        has_room
    }
}
