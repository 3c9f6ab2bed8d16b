//! Tells all running nodes what a command has removed from a queue, or that it has paused it.
//!
//! Any of them can become the queue's owner, or have an old copy. So the command is confirmed only
//! when each has become its [witness](super::witnessed).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Context;
use crate::mesh::Instance;
use crate::queues::copy::Finished;
use crate::queues::sequences::{ChangeSeq, Ticket};
use crate::wire::Trailing;
use crate::wire::queues::{Addition, FinishedIds, Inquiry, Message};

/// The tickets of notices have this bit, and those of clients' inquiries do not.
const NOTICE: u64 = 1 << 63;

/// The notices that some node has yet to answer.
///
/// **Invariant:** a queue has at most one notice under way. Later commands share the next one.
#[derive(Debug, Default)]
pub(in crate::queues) struct Notices {
    sent: BTreeMap<Bytes, Sent>,
    unsent: BTreeMap<Bytes, Notice>,
    queues: BTreeMap<Ticket, Bytes>,
    count: u64,
}

#[derive(Debug)]
struct Notice {
    /// The change to the queue that the notice's first command has made.
    since: ChangeSeq,
    ids: Finished,
}

#[derive(Debug)]
struct Sent {
    notice: Notice,
    ticket: Ticket,
    awaited: BTreeSet<Instance>,
}

impl Notices {
    /// Whether all nodes that answer know of the commands up to this change of a queue.
    pub(in crate::queues) fn is_witnessed_by_all(&self, queue: &[u8], change: ChangeSeq) -> bool {
        let sent = self.sent.get(queue).map(|it| &it.notice);
        sent.into_iter()
            .chain(self.unsent.get(queue))
            .all(|it| it.since > change)
    }
}

impl Context {
    /// Tells all nodes, also this one, of the ids that a command has finished with `change`.
    pub(in crate::queues) fn notify_witnesses(
        &mut self,
        queue: &Bytes,
        ids: &[FinishedIds],
        change: ChangeSeq,
    ) {
        let unsent = self.notices.unsent.entry(queue.clone());
        let notice = unsent.or_insert_with(|| Notice {
            since: change,
            ids: Finished::default(),
        });
        for id in ids.iter() {
            notice.ids.merge(id, self.now);
        }
        self.advance_notices(queue);
    }

    /// Handles an answer of any kind, because older nodes take a notice for a plain inquiry.
    /// Returns the notice's queue, or `None` if the ticket belongs to no open notice.
    pub(in crate::queues) fn handle_notice_answer(
        &mut self,
        from: Instance,
        ticket: Ticket,
    ) -> Option<Bytes> {
        let queue = self.notices.queues.get(&ticket)?.clone();
        self.notices.sent.get_mut(&queue)?.awaited.remove(&from);
        self.advance_notices(&queue);
        Some(queue)
    }

    /// Resends the notices that `peer` has not answered, because a new session has begun.
    pub(in crate::queues) fn repeat_notices(&mut self, peer: Instance) {
        let sent = self.notices.sent.iter();
        let open = sent.filter(|(_, sent)| sent.awaited.contains(&peer));
        let messages = open.flat_map(|(queue, sent)| self.messages_of(queue, sent));
        for message in Vec::from_iter(messages) {
            self.send(peer, message);
        }
    }

    /// Stops waiting for the nodes that no longer answer, or whose disks have failed.
    pub(in crate::queues) fn review_notices(&mut self) {
        for sent in self.notices.sent.values_mut() {
            sent.awaited.retain(|it| self.mesh.is_fit_witness(*it));
        }
        for queue in self.notices.sent.keys().cloned().collect::<Vec<_>>() {
            self.advance_notices(&queue);
        }
    }

    /// Sends a queue's unsent notice to all live nodes, including this one. Does nothing while the
    /// previous notice still awaits a witness.
    fn advance_notices(&mut self, queue: &Bytes) {
        let notices = &mut self.notices;
        if let Some(sent) = notices.sent.get(queue) {
            if !sent.awaited.is_empty() {
                return;
            }
            notices.queues.remove(&sent.ticket);
            notices.sent.remove(queue);
        }
        let Some(notice) = notices.unsent.remove(queue) else {
            return;
        };

        notices.count += 1;
        let ticket = Ticket(NOTICE | notices.count);
        let all: BTreeSet<_> = self.mesh.live().iter().copied().chain([self.me]).collect();
        let awaited = all
            .iter()
            .copied()
            .filter(|it| self.mesh.is_fit_witness(*it));
        let sent = Sent {
            notice,
            ticket,
            awaited: awaited.collect(),
        };
        let messages = self.messages_of(queue, &sent);
        for node in all {
            for message in messages.iter() {
                self.send(node, message.clone());
            }
        }
        self.notices.queues.insert(ticket, queue.clone());
        self.notices.sent.insert(queue.clone(), sent);
    }

    /// Splits a notice into messages. Only the last message carries the ticket.
    fn messages_of(&self, queue: &Bytes, sent: &Sent) -> Vec<Message> {
        let lists = sent.notice.ids.export(self.now);
        let count = lists.len();
        let message = |(number, ids)| Message::Inquire {
            queue: queue.clone(),
            ticket: if number == count { sent.ticket.0 } else { 0 },
            inquiry: Inquiry::Leftovers,
            additions: Trailing(vec![Addition::Notice(ids)]),
        };
        (1..).zip(lists).map(message).collect()
    }
}
