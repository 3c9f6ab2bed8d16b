//! The reply queues of this node's clients.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::frames;

use super::timers::REPLIES_STALLED_AFTER;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::workers::{OutboundStats, ReplyMemory, ReplyQueue};

/// A client whose unread replies take less memory than this is never disconnected to make room.
const BEHIND_BYTES: usize = 64 << 10;

/// The queues of answers that wait to be written to clients, one for each connected REQ, DEALER,
/// REP or ROUTER socket. An answer for a client without a queue is dropped.
#[derive(Debug)]
pub(crate) struct Replies {
    queues: HashMap<ClientId, ReplyQueue, FixedState>,
    /// A client is disconnected when this many bytes wait in its queue.
    max_bytes: usize,
    memory: ReplyMemory,
    /// While half of the budget is used, the clients that have been behind at every tick.
    behind: BTreeMap<ClientId, Behind>,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug)]
struct Behind {
    since: Time,
    /// How many messages had left the client's queue at the last tick, and when that last changed.
    messages: u64,
    read_at: Time,
}

impl Replies {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            queues: HashMap::default(),
            max_bytes,
            memory: ReplyMemory::default(),
            behind: BTreeMap::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Creates a client's reply queue. Returns a shared handle, through which `services` adds
    /// requests and replies to that queue.
    pub(super) fn open(&mut self, client: ClientId) -> ReplyQueue {
        let queue = ReplyQueue::new(&self.memory);
        self.queues.insert(client, queue.clone());
        queue
    }

    pub(super) fn close(&mut self, client: ClientId) {
        self.queues.remove(&client);
    }

    /// Queues an answer for a client. If the client is a ZeroMQ proxy, `address` names the socket
    /// behind it that gets the answer.
    pub(super) fn send(&mut self, client: ClientId, address: &Address, answer: &[&[u8]]) {
        self.push(client, address.frames().chain(answer.iter().copied()));
    }

    /// Queues a message for a client that consists of the routing frames in `envelope`, followed by
    /// `answer`. `envelope` includes the ZMTP headers of its frames.
    pub(super) fn send_enveloped(&mut self, client: ClientId, envelope: &[u8], answer: &[&[u8]]) {
        let first = frames(envelope, 0..envelope.len()).map(|(_, body)| &envelope[body]);
        self.push(client, first.chain(answer.iter().copied()));
    }

    fn push<'a>(&mut self, client: ClientId, frames: impl Iterator<Item = &'a [u8]>) {
        let Some(queue) = self.queues.get(&client) else {
            return;
        };
        if queue.push_frames(frames) {
            self.outputs.push_back(Output::Client(client));
        }
        if queue.bytes() >= self.max_bytes {
            self.outputs.push_back(Output::CloseClient(client));
        }
    }

    /// The memory of the replies that clients have yet to read.
    pub(crate) fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// If the unread replies fill their budget, disconnects clients that have stopped reading until
    /// half of it is free. It begins with those that hold the most. At twice the budget, it also
    /// disconnects slow readers.
    pub(crate) fn make_room(&mut self, budget: usize, now: Time) {
        let mut bytes = self.bytes();
        let before = std::mem::take(&mut self.behind);
        if bytes <= budget / 2 {
            return;
        }

        let mut stalled = Vec::new();
        for (client, queue) in &self.queues {
            if queue.memory() < BEHIND_BYTES {
                continue;
            }

            let last = before.get(client);
            let messages = queue.stats().messages;
            let unchanged = last.filter(|it| it.messages == messages);
            let behind = Behind {
                since: last.map_or(now, |it| it.since),
                messages,
                read_at: unchanged.map_or(now, |it| it.read_at),
            };
            self.behind.insert(*client, behind);

            let since = if bytes / 2 < budget {
                behind.read_at
            } else {
                behind.since
            };
            if now >= since + REPLIES_STALLED_AFTER {
                stalled.push((Reverse(queue.memory()), *client));
            }
        }
        if bytes < budget {
            return;
        }

        stalled.sort_unstable();
        for (Reverse(memory), client) in stalled {
            if bytes <= budget / 2 {
                break;
            }
            bytes = bytes.saturating_sub(memory);
            self.outputs.push_back(Output::CloseClient(client));
        }
    }

    pub(super) fn take_segment(&self, client: ClientId) -> Option<Bytes> {
        self.queues.get(&client)?.pop()
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(crate) fn stats(&self, client: ClientId) -> OutboundStats {
        let queue = self.queues.get(&client);
        queue.map(ReplyQueue::stats).unwrap_or_default()
    }
}
