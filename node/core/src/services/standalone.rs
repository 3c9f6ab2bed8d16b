//! The clients of a [`Services`] that is driven without a core, as in tests and by programs
//! written for earlier releases. In a core, `clients` creates and empties the reply queues.

use bytes::Bytes;

use super::Services;
use crate::mesh::ClientId;
use crate::workers::ReplyQueue;

impl Services {
    /// A client with a DEALER socket has connected.
    pub fn handle_client_opened(&mut self, client: ClientId) {
        self.open_dealer(client, ReplyQueue::default());
    }

    /// A client with a REQ socket has connected.
    pub fn handle_req_opened(&mut self, client: ClientId) {
        self.open_req(client, ReplyQueue::default());
    }

    /// Removes the next bytes to write to a client.
    pub fn take_segment(&mut self, client: ClientId) -> Option<Bytes> {
        self.context.clients.get(&client)?.out.pop()
    }
}
