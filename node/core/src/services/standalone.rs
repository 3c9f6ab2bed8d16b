//! Methods to connect clients and read their replies when [`Services`] is used on its own, outside
//! a `Core`. Tests and programs written for earlier releases do that. Inside a `Core`, the module
//! `clients` has this job.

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

    /// Takes the next segment from a client's reply queue, for the caller to write to the client's
    /// socket.
    pub fn take_segment(&mut self, client: ClientId) -> Option<Bytes> {
        self.context.clients.get(&client)?.out.pop()
    }
}
