//! Lets a get wait until the hub has the writes that the edge has acked before it.

use std::collections::BTreeMap;

use zmesh_partition::Partition;

use super::writes::Writes;
use crate::edges::context::Context;
use crate::mesh::Instance;
use crate::names::VALUES_OUTBOX;
use crate::wire::edges::Notice;

/// Makes gets wait until the hub has the edge's earlier writes. Each node numbers its gets, and
/// asks the owner of the outbox of values to answer when the writes before its latest get have
/// arrived.
///
/// Invariant: that owner has at most one question of each node, so new writes postpone no answer.
#[derive(Debug, Default)]
pub(super) struct Flushes {
    flushed: Flushed,
    is_asked: bool,
    /// At the outbox's owner: the get that each node has asked about, and the end of the outbox at
    /// that time.
    questions: BTreeMap<Instance, (u64, Option<u64>)>,
}

/// Which gets may go to the hub.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flushed {
    pub(super) up_to: u64,
    /// The gets up to this number must fail, because they would miss earlier writes that the hub
    /// has deferred.
    pub(super) partial_up_to: u64,
}

impl Flushes {
    pub(super) fn handle_question(&mut self, node: Instance, number: u64) {
        self.questions.entry(node).or_insert((number, None));
    }

    pub(super) fn handle_answer(&mut self, number: u64, is_partial: bool) {
        let flushed = &mut self.flushed;
        (flushed.up_to, self.is_asked) = (flushed.up_to.max(number), false);
        if is_partial {
            flushed.partial_up_to = flushed.up_to;
        }
    }

    /// Lets this node ask again, because the outbox of values may have a new owner.
    pub(super) fn handle_tick(&mut self) {
        self.is_asked = false;
    }

    /// Asks the outbox's owner whether the hub has the writes before this node's gets, and returns
    /// which gets may go to the hub. That owner passes its `writes`, and answers all nodes.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        last_get: u64,
        writes: Option<&Writes>,
    ) -> Flushed {
        let me = context.base.mesh().me();
        if self.flushed.up_to < last_get && !std::mem::replace(&mut self.is_asked, true) {
            let keeper = context
                .base
                .mesh()
                .live_owner_of(Partition::of_topic(VALUES_OUTBOX));
            match keeper == me {
                true => self.handle_question(me, last_get),
                false => context
                    .common
                    .members
                    .send(context.base, keeper, Notice::Flush(last_get)),
            }
        }
        for (node, (number, end)) in std::mem::take(&mut self.questions) {
            let Some(writes) = writes else {
                break;
            };
            let end = end.unwrap_or(writes.end_position());
            if !writes.has_moved(end) {
                self.questions.insert(node, (number, Some(end)));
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
