//! The part of both ends in moving the topics of an edge to another node of the hub.
//!
//! The edge subscribes at the next node, which holds its messages. The edge then stops sending, and
//! sends `Move` to the draining node. That node finishes the messages of both directions, and tells
//! what it has `Passed`. With this list, the next node goes on from there.

use std::rc::Rc;

use bytes::Bytes;

use super::Topics;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner};
use crate::edges::interest::Interest;
use crate::edges::stream::Stream;
use crate::mesh::ClientId;
use crate::names::{Prefixes, is_reserved};
use crate::pubsub::MAX_SOURCES;
use crate::wire::edges::{Frame, MAX_ITEMS, Passed};

/// The state of an uplink session for topics while the edge moves to another node of the hub.
///
/// Invariant: the edge pauses only when it has answered all subscriptions, because a later answer
/// would reach the wrong node.
#[derive(Debug, Default)]
pub(super) struct Moving {
    pub(super) is_paused: bool,
    pub(super) owes_answer: bool,
    /// The draining node's list of delivered messages has arrived in full. Later frames wait until
    /// the list is taken.
    pub(super) has_passed: bool,
    passed: Vec<Passed>,
    /// The next change of the subscriptions replaces those of the former node.
    is_replacing: bool,
}

impl Moving {
    pub(super) fn add_passed(&mut self, more: Vec<Passed>, is_last: bool) -> Result<(), Broken> {
        self.passed.extend(more);
        self.has_passed = is_last;
        (self.passed.len() <= MAX_SOURCES)
            .then_some(())
            .ok_or(Broken)
    }

    pub(super) fn note_change(
        &mut self,
        context: &Context<'_>,
        client: ClientId,
        added: &[Bytes],
        removed: &mut Vec<Bytes>,
    ) {
        self.owes_answer = true;
        if std::mem::take(&mut self.is_replacing) {
            let mut former = context.base.router().subscriptions_of(client);
            added.iter().for_each(|it| _ = former.remove(&it[..]));
            removed.extend(
                former
                    .into_iter()
                    .filter(|it| !is_reserved(it))
                    .map(Bytes::from),
            );
        }
    }
}

impl Topics {
    /// Opens the topics at the hub's next node, which holds its messages back until it takes over.
    /// No gap is reported, because a move loses nothing.
    pub(in crate::edges) fn open_next(context: &mut Context<'_>, owner: &Owner) -> Self {
        let topics = Self {
            is_new: false,
            ..Self::open(context, owner)
        };
        context.base.patterns.router.hold_gate(topics.client());
        topics
    }

    /// Stops sending to the hub's draining node, unless that node still awaits an answer.
    pub(in crate::edges) fn pause(&mut self, stream: &mut Stream) {
        if !self.moving.owes_answer {
            self.moving.is_paused = true;
            stream.send_move();
        }
    }

    /// The list of the messages that the draining node has delivered, once the list is complete.
    pub(in crate::edges) fn take_passed(&mut self) -> Option<Vec<Passed>> {
        std::mem::take(&mut self.moving.has_passed).then(|| std::mem::take(&mut self.moving.passed))
    }

    /// Continues at the hub's next node, where the edge has subscribed to `interest`.
    pub(in crate::edges) fn follow(&mut self, interest: Interest, has_gap: bool) {
        self.moving = Moving {
            is_replacing: true,
            ..Moving::default()
        };
        self.interest = interest;
        self.incoming.is_pending |= has_gap;
    }

    /// Tells the edge which prefixes the hub's next node wants, even if it wants none.
    pub(in crate::edges) fn ask(&mut self, wanted: &Rc<Prefixes>, stream: &mut Stream) {
        self.interest.ask(wanted, stream);
    }
}

pub(in crate::edges) fn send_passed(stream: &mut Stream, mut passed: Vec<Passed>) {
    while passed.len() > MAX_ITEMS {
        stream.send(&Frame::Passed(
            passed.split_off(passed.len() - MAX_ITEMS),
            false,
        ));
    }
    stream.send(&Frame::Passed(passed, true));
}
