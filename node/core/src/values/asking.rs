//! The client's side of reading last values: `gets` for `$zmesh.get`, and `reads` for a follower's
//! `$zmesh.read`. They decide which owners to ask and when, and pass the answers to the client.
//!
//! A client sends these commands over the same connection as its requests to services, and the
//! answers share one queue. So the owner of that connection holds [`Gets`] and [`Reads`], and lends
//! them its clients as [`Requesters`].

mod gets;
mod open_reads;
mod pages;
mod reading;
mod reads;
mod turns;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

pub(crate) use self::gets::{Get, Gets};
pub(crate) use self::reads::{Read, Reads};
use crate::command::Reply;
use crate::memory::Budgets;
use crate::mesh::{ClientId, Mesh, Time};
use crate::output::Output;
use crate::settings::ClientRule;
use crate::wire::services::Code;
use crate::workers::ReplyQueue;

/// A get or a follower's read fetches more last values only while fewer bytes than this wait to be
/// written to its client.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The connected clients that can ask for last values, and the node that they are connected to.
pub(crate) trait Requesters {
    /// The time of the current input.
    fn now(&self) -> Time;

    fn mesh(&self) -> &Mesh;

    fn budgets(&self) -> Budgets;

    /// Whether this node belongs to an edge, and the topic is stored at its hub.
    fn is_for_hub(&self, topic: &[u8]) -> bool;

    fn output(&mut self, output: Output);

    /// The answers that wait for a client, or `None` if it has disconnected.
    fn queue_of(&self, client: ClientId) -> Option<&ReplyQueue>;

    /// The rule that limits a client's rights, if any.
    fn rule_of(&self, client: ClientId) -> Option<&Arc<ClientRule>>;

    /// Counts a get among the client's open requests, until [`Self::end_get`].
    fn begin_get(&mut self, client: ClientId, reply: &Reply);

    fn end_get(&mut self, client: ClientId, reply: &Reply);

    /// Queues a message for a client, or disconnects the client if its queue is full.
    fn answer(&mut self, client: ClientId, head: &[Cow<'_, [u8]>], body: &Bytes);

    /// Answers a command with an error, and counts it as a failed request.
    fn fail(&mut self, client: ClientId, reply: &Reply, code: Code, text: &str);

    /// Queues values for a client, even if its queue is full. That is safe, because further values
    /// are fetched only while the queue has room.
    fn push_values(&mut self, client: ClientId, head: &[Cow<'_, [u8]>], body: &Bytes) {
        if self.queue_of(client).is_some_and(|it| it.push(head, body)) {
            self.output(Output::Client(client));
        }
    }

    /// Like [`Self::push_values`], for a page that followers share.
    fn push_page(&mut self, client: ClientId, head: &[Cow<'_, [u8]>], page: &Bytes) {
        let queue = self.queue_of(client);
        if queue.is_some_and(|it| it.push_page(head, page)) {
            self.output(Output::Client(client));
        }
    }
}
