//! Holds back a get for the hub until the hub has all values that the edge acked before that get.
//! So a client reads its own writes.

use std::collections::BTreeMap;

use zmesh_partition::Partition;

use super::writes::Writes;
use crate::edges::context::Context;
use crate::mesh::Instance;
use crate::names::VALUES_OUTBOX;
use crate::wire::edges::Notice;

/// Holds back gets for the hub until the hub has the edge's earlier writes. Each node numbers its
/// gets, and sends the latest number to the node that owns the outbox of values. That owner answers
/// when the writes that were then in the outbox have reached the hub.
///
/// Invariant: the owner tracks one number per node until it has answered, so new gets and writes
/// postpone no answer.
#[derive(Debug, Default)]
pub(super) struct Flushes {
    flushed: Flushed,
    is_asked: bool,
    /// Used at the owner of the outbox of values: the open question of each node whose gets wait.
    questions: BTreeMap<Instance, Question>,
}

/// A node's question whether the hub has all writes from before its gets.
#[derive(Debug)]
struct Question {
    /// The number of the node's latest get.
    number: u64,
    /// The outbox position up to which writes must reach the hub first, once it is known.
    end: Option<u64>,
}

/// Which of this node's gets, numbered in order of arrival, no longer wait for the edge's earlier
/// writes to reach the hub.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flushed {
    pub(super) up_to: u64,
    /// This node's gets up to this sequence number must fail, because they would miss earlier
    /// writes of the edge. The hub has deferred those writes while some of its data may be missing.
    pub(super) partial_up_to: u64,
}

impl Flushes {
    pub(super) fn handle_question(&mut self, node: Instance, number: u64) {
        self.questions
            .entry(node)
            .or_insert(Question { number, end: None });
    }

    pub(super) fn handle_answer(&mut self, number: u64, is_partial: bool) {
        let flushed = &mut self.flushed;
        flushed.up_to = flushed.up_to.max(number);
        self.is_asked = false;
        if is_partial {
            flushed.partial_up_to = flushed.up_to;
        }
    }

    /// Lets this node repeat its question whether the hub has the edge's earlier writes. The
    /// question goes to the owner of the outbox of values, which may have changed.
    pub(super) fn handle_tick(&mut self) {
        self.is_asked = false;
    }

    /// Asks the owner of the outbox of values whether the hub has all writes from before get number
    /// `last_get`. Returns which gets may go to the hub. If this node is that owner, `writes` is
    /// set, and the call also answers the questions of all nodes.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        last_get: u64,
        writes: Option<&Writes>,
    ) -> Flushed {
        let me = context.base.mesh().me();
        if self.flushed.up_to < last_get && !self.is_asked {
            self.is_asked = true;
            let keeper = context
                .base
                .mesh()
                .live_owner_of(Partition::of_topic(VALUES_OUTBOX));
            if keeper == me {
                self.handle_question(me, last_get)
            } else {
                context
                    .common
                    .members
                    .send(context.base, keeper, Notice::Flush(last_get))
            }
        }

        for (node, Question { number, end }) in std::mem::take(&mut self.questions) {
            let Some(writes) = writes else {
                break;
            };
            let end = end.unwrap_or(writes.end_position());
            if !writes.has_moved(end) {
                self.questions.insert(
                    node,
                    Question {
                        number,
                        end: Some(end),
                    },
                );
            } else if node == me {
                self.handle_answer(number, writes.has_deferred());
            } else {
                let answer = Notice::Flushed(number, writes.has_deferred());
                context.common.members.send(context.base, node, answer);
            }
        }

        self.flushed
    }
}
