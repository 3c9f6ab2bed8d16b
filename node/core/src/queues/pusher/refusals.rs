//! The clients whose pushes to a full queue are refused, so that the node can go on reading them.

use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::AckedPush;
use crate::mesh::ClientId;

/// For how many queues of one client the first refused push is remembered, to keep later pushes
/// from overtaking it. Beyond this, only the client itself keeps the order.
const MAX_QUEUES: usize = 10_000;

/// Keeps the pushes of a client in order if it gets errors, instead of back-pressure, at a full
/// queue.
///
/// Invariant: after a refusal, the client's next accepted push to that queue is the resend of the
/// refused push, unless the client has given that push up.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// For each client, the id of the first refused push to each queue.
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

    /// A client gives up its first refused push to a queue, so its later pushes need not wait for
    /// the resend.
    pub(super) fn resume(&mut self, client: ClientId, queue: &[u8]) {
        if let Some(refused) = self.clients.get_mut(&client) {
            refused.remove(queue);
        }
    }

    /// Decides whether a push is accepted.
    pub(super) fn admit(&mut self, client: ClientId, push: &AckedPush, has_room: bool) -> bool {
        let Some(refused) = self.clients.get_mut(&client) else {
            return true;
        };
        match refused.get(&push.queue) {
            Some(first) if *first != push.id.id => return false,
            Some(_) if has_room => _ = refused.remove(&push.queue),
            None if !has_room && refused.len() < MAX_QUEUES => {
                refused.insert(push.queue.clone(), push.id.id.clone());
            }
            _ => {}
        }
        has_room
    }
}
