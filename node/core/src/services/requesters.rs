//! Lends the clients of request/reply to the gets and reads of last values.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use super::context::Context;
use crate::command::Reply;
use crate::memory::Budgets;
use crate::mesh::{ClientId, Mesh, Time};
use crate::output::Output;
use crate::settings::ClientRule;
use crate::values::asking::Requesters;
use crate::wire::services::Code;
use crate::workers::ReplyQueue;

impl Requesters for Context {
    fn now(&self) -> Time {
        self.now
    }

    fn mesh(&self) -> &Mesh {
        &self.mesh
    }

    fn budgets(&self) -> Budgets {
        self.budgets
    }

    fn is_for_hub(&self, topic: &[u8]) -> bool {
        let edge = self.forwarding.as_ref();
        edge.is_some_and(|it| !it.is_local(topic))
    }

    fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    fn queue_of(&self, client: ClientId) -> Option<&ReplyQueue> {
        Some(&self.clients.get(&client)?.out)
    }

    fn rule_of(&self, client: ClientId) -> Option<&Arc<ClientRule>> {
        self.clients.get(&client)?.rule.as_ref()
    }

    fn begin_get(&mut self, client: ClientId, reply: &Reply) {
        if let Some(client) = self.clients.get_mut(&client) {
            client.begin_request(&reply.address, None);
        }
    }

    fn end_get(&mut self, client: ClientId, reply: &Reply) {
        self.end_request(client, &reply.address);
    }

    fn answer(&mut self, client: ClientId, head: &[Cow<'_, [u8]>], body: &Bytes) {
        self.write(client, head, body);
    }

    fn fail(&mut self, client: ClientId, reply: &Reply, code: Code, text: &str) {
        self.write_error(client, reply, code, text, "");
    }
}
