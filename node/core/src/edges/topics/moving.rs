//! Moves an edge's publish/subscribe traffic from a draining hub node to another hub node.
//!
//! The edge subscribes at the new node, which holds back the messages for the edge. The edge then
//! stops sending messages, and sends `Move` to the draining node. The draining node finishes the
//! messages of both directions, and lists in `Passed` frames which messages it has delivered to the
//! edge. The new node gets this list, and continues after those messages.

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
/// Invariant: the edge stops sending to the former hub node only after it has confirmed all of that
/// node's subscriptions. A later confirmation would go to the new node.
#[derive(Debug, Default)]
pub(super) struct Moving {
    pub(super) is_paused: bool,
    pub(super) has_pending_answer: bool,
    /// The list of the messages that the hub's draining node has delivered to the edge has arrived
    /// in full. No further frame of the uplink session is read until `take_passed` is called.
    pub(super) has_passed: bool,
    passed: Vec<Passed>,
    /// The edge has just moved to another hub node. That node's first `Subscribe` frame replaces
    /// all subscriptions of the former hub node.
    is_replacing: bool,
}

impl Moving {
    pub(super) fn add_passed(&mut self, more: Vec<Passed>, is_last: bool) -> Result<(), Broken> {
        self.passed.extend(more);
        self.has_passed = is_last;
        if self.passed.len() > MAX_SOURCES {
            return Err(Broken);
        }
        Ok(())
    }

    pub(super) fn note_change(
        &mut self,
        context: &Context<'_>,
        client: ClientId,
        added: &[Bytes],
        removed: &mut Vec<Bytes>,
    ) {
        self.has_pending_answer = true;
        if std::mem::take(&mut self.is_replacing) {
            let mut former = context.base.router().subscriptions_of(client);
            for prefix in added {
                former.remove(&prefix[..]);
            }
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
    /// Opens the uplink session for topics at the hub node to which an edge is moving. This node
    /// holds back the messages for the edge until the move is complete. Subscribers get no warning
    /// of lost messages, because a move loses none.
    pub(in crate::edges) fn open_next(context: &mut Context<'_>, owner: &Owner) -> Self {
        let topics = Self {
            is_new: false,
            ..Self::open(context, owner)
        };
        context
            .base
            .patterns
            .router
            .gates_mut()
            .hold(topics.client());
        topics
    }

    /// Stops the edge's sending to the hub's draining node, and tells that node that the edge
    /// moves. Does nothing while the edge has yet to confirm a subscription of that node.
    pub(in crate::edges) fn pause(&mut self, stream: &mut Stream) {
        if !self.moving.has_pending_answer {
            self.moving.is_paused = true;
            stream.send_move();
        }
    }

    /// Takes the list of the messages that the hub's draining node has delivered to the edge.
    /// Returns `None` until the whole list has arrived.
    pub(in crate::edges) fn take_passed(&mut self) -> Option<Vec<Passed>> {
        if !self.moving.has_passed {
            return None;
        }
        self.moving.has_passed = false;
        Some(std::mem::take(&mut self.moving.passed))
    }

    /// Resumes the edge's traffic after its move to another hub node, where it has subscribed to
    /// `interest`. With `has_gap`, the edge's subscribers are told that messages were lost.
    pub(in crate::edges) fn resume_after_move(&mut self, interest: Interest, has_gap: bool) {
        self.moving = Moving {
            is_replacing: true,
            ..Moving::default()
        };
        self.interest = interest;
        self.incoming.is_pending |= has_gap;
    }

    /// Sends the hub's subscriptions (`wanted`) to an edge that is moving to this hub node. Even an
    /// empty set is sent, because it replaces the subscriptions of the former hub node.
    pub(in crate::edges) fn ask(&mut self, wanted: &Rc<Prefixes>, stream: &mut Stream) {
        self.interest.request_subscriptions(wanted, stream);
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
