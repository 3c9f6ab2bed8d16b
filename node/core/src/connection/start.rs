//! Protects a backlog from a program that has only just started.
//!
//! libzmq takes 1000 messages, and confirms them, before its program has read one. So a program
//! that crashes at its start would erase that many with each attempt. A durable subscriber
//! therefore gets the first messages of a backlog one by one. A PULL socket is only observed.

use bytes::Bytes;
use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::context::{Client, Context};
use super::timers::{SHORT_CONNECTION, START_PACE, START_TIME};
use super::{Filter, Interest, Output, Write};
use crate::core::{ClientKind, Core, Segment};
use crate::mesh::Time;
use crate::names::groups::{GROUP, RENEWAL_TIMEOUT};

/// Invariant: messages leave in the order in which the core has given them.
#[derive(Debug, Default)]
pub(super) struct Start {
    /// When a PULL socket has connected, or a durable subscriber has first subscribed.
    began_at: Option<Time>,
    held: Bytes,
    /// When the first held message may go.
    held_until: Option<Time>,
    /// How many messages of a backlog have gone, and when the next one may.
    taken: u64,
    next_at: Time,
}

impl Start {
    pub(super) fn begin(&mut self, now: Time) {
        self.began_at.get_or_insert(now);
    }

    /// The client's next messages, or why there are none.
    pub(super) fn take_segment(
        &mut self,
        core: &mut Core,
        client: &Client,
        filter: Filter,
        now: Time,
    ) -> Result<Segment, Write> {
        let began_at = self.began_at.filter(|at| now < *at + START_TIME);
        if self.held.is_empty() {
            match core.take_segment(client.id, now) {
                Some(Segment::Tasks(tasks)) if began_at.is_some() => self.held = tasks,
                other => return other.ok_or(Write::Empty),
            }
        }
        self.held_until = None;
        let Some(began_at) = began_at else {
            return Ok(Segment::Tasks(std::mem::take(&mut self.held)));
        };

        let is_backlog = !core.queues().workers().has_only_new_tasks(client.id);
        let mut start = 0;
        while start < self.held.len() {
            let end = message_end(&self.held, start);
            let interest = filter(&self.held[start..end]);
            self.held_until = match interest {
                Interest::Wanted if is_backlog && client.kind().subscribes() => Some(self.next_at),
                Interest::Expected => Some(began_at + RENEWAL_TIMEOUT),
                Interest::Wanted | Interest::Unwanted => None,
            };

            if self.held_until > Some(now) {
                break;
            } else if interest == Interest::Wanted && is_backlog {
                self.taken += 1;
                self.next_at = now + START_PACE;
            }
            start = end;
            self.held_until = None;
        }
        match start {
            0 => Err(Write::Blocked),
            _ => Ok(Segment::Tasks(self.held.split_to(start))),
        }
    }

    /// Reports a program that has taken from a backlog, and has ended soon after its start.
    pub(super) fn handle_closed(&self, context: &mut Context) {
        let client = &context.client;
        let now = context.now;
        let is_short = self.began_at.is_some_and(|at| now < at + SHORT_CONNECTION);
        if !is_short || self.taken < 2 || client.is_half_closed() {
            return;
        }
        let name = match client.kind() {
            ClientKind::Puller(queue) => queue.clone(),
            ClientKind::Member(group) => [GROUP, group].concat().into(),
            _ => return,
        };
        context.output(Output::EndedEarly(name));
    }

    pub(super) fn is_renewing(&self, now: Time) -> bool {
        self.began_at.is_none_or(|at| now < at + RENEWAL_TIMEOUT)
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.held_until
    }
}

/// Where the message ends that begins at `start`.
pub(super) fn message_end(messages: &[u8], start: usize) -> usize {
    match item_at(messages, start, WIDEST) {
        Ok(Item::Message(span)) => span.end as usize,
        _ => messages.len(),
    }
}
