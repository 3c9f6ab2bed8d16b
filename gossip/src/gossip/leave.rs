//! Leaving the cluster: this node's record becomes Left, and a few members confirm that they spread
//! it.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::context::Context;
use super::invitations::add_ticket;
use crate::id::NodeId;
use crate::member::State;
use crate::output::Output;
use crate::packet::{Body, Header};
use crate::timers::LEAVE_RETRY;

/// How many members are notified. They spread the record to the others.
const WITNESSES: usize = 8;
/// How often a member is notified at most.
const TRIES: u32 = 5;

#[derive(Debug)]
pub(super) struct Leave {
    /// Members that have not confirmed.
    waiting: BTreeSet<NodeId>,
    tries: u32,
    next: Duration,
}

impl Leave {
    /// A `silent` node notifies no member.
    pub(super) fn start(context: &mut Context, ticket: Option<NodeId>, silent: bool) -> Self {
        context.amend_own_record(|me| {
            me.state = State::Left;
            add_ticket(me, ticket);
        });
        let mut leave = Self {
            waiting: BTreeSet::new(),
            tries: 0,
            next: context.now,
        };
        if context.announced && !silent {
            leave.waiting.extend(context.pick_members(WITNESSES, &[]));
        }
        leave.due(context);
        leave
    }

    pub(super) fn deadline(&self) -> Duration {
        self.next
    }

    /// Resends the leave to the members that have not confirmed it. Departs once all have
    /// confirmed, or the tries are used up.
    pub(super) fn due(&mut self, context: &mut Context) {
        if context.now < self.next {
            return;
        }
        self.tries += 1;
        if self.waiting.is_empty() || self.tries > TRIES {
            self.depart(context);
            return;
        }
        self.next = context.now + LEAVE_RETRY;
        for &id in &self.waiting {
            send_leave(context, id);
        }
    }

    /// A leaving node only handles confirmations. It answers other packets with its leave.
    pub(super) fn receive(&mut self, context: &mut Context, header: &Header, body: &Body) {
        match body {
            Body::LeaveAck => {
                self.waiting.remove(&header.from);
                if self.waiting.is_empty() {
                    self.depart(context);
                }
            }
            Body::Ping { .. } => send_leave(context, header.from),
            Body::Leave => context.emit(&header.address, Body::LeaveAck, Vec::new()),
            _ => {}
        }
    }

    fn depart(&mut self, context: &mut Context) {
        if self.next != Duration::MAX {
            self.next = Duration::MAX;
            context.output(Output::Departed);
        }
    }
}

fn send_leave(context: &mut Context, id: NodeId) {
    if let Some(entry) = context.table.get(id) {
        let to = entry.member.gossip.clone();
        context.emit_me(&to, Body::Leave);
    }
}
