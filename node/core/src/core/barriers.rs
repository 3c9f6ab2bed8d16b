//! Sends this node's barriers, and answers those of its peers.

use std::collections::BTreeMap;

use super::Core;
use crate::mesh::Instance;
use crate::output::Output;
use crate::wire::Carried;
use crate::wire::mesh::Message;

/// The latest barrier that each peer has sent to this node, and the state of its answer.
///
/// Invariant: an answer is sent behind all messages that were queued for the peer when this node
/// decided on that answer. Requests to services are exempt, because their deadlines limit how late
/// they can be.
#[derive(Debug, Default)]
pub(super) struct Barriers(BTreeMap<Instance, Barrier>);

#[derive(Debug)]
struct Barrier {
    number: u64,
    ring: u64,
    agrees: bool,
    is_answered: bool,
}

impl Core {
    /// Handles a peer's barrier. This node answers behind all messages that it has queued for the
    /// peer, and says whether it agrees with the peer's `ring`.
    pub(super) fn take_barrier(&mut self, peer: Instance, number: u64, ring: u64) {
        let barrier = Barrier {
            number,
            ring,
            agrees: false,
            is_answered: true,
        };
        self.barriers.0.insert(peer, barrier);
        self.answer_barrier(peer, true);
    }

    /// Resends this node's barrier, and its answer to the peer's barrier. Both may have been lost
    /// with the previous session.
    pub(super) fn repeat_barriers(&mut self, peer: Instance) {
        self.base.context.mesh.repeat_barrier(peer);
        self.base.context.outputs.push_back(Output::Link(peer));
        self.answer_barrier(peer, true);
    }

    /// Sends a new answer to each peer whose barrier this node has answered without agreeing, if
    /// this node agrees by now.
    pub(super) fn review_barriers(&mut self) {
        let mesh = &self.base.context.mesh;
        let sessions = &self.base.context.sessions;
        let all = &mut self.barriers.0;
        all.retain(|it, _| mesh.state_of(*it).is_any_up() || sessions.has_member(*it));
        let open = all.iter().filter(|it| it.1.is_answered && !it.1.agrees);
        for peer in Vec::from_iter(open.map(|it| *it.0)) {
            self.answer_barrier(peer, false);
        }
    }

    fn answer_barrier(&mut self, peer: Instance, is_due: bool) {
        let mesh = &self.base.context.mesh;
        let patterns = &mut self.base.patterns;
        let Some(barrier) = self.barriers.0.get_mut(&peer) else {
            return;
        };

        let has_same_ring = mesh.is_live(peer) && mesh.ring().digest() == barrier.ring;
        barrier.agrees = has_same_ring && patterns.values.has_handed_off(peer);
        if barrier.agrees && patterns.queues.delays_handoff(peer) {
            patterns.queues.note_same_ring(peer);
            barrier.agrees = false;
        }

        if is_due || barrier.agrees {
            barrier.is_answered = false;
            patterns.note_barrier(peer);
            self.base.context.outputs.push_back(Output::Link(peer));
        }
    }

    /// Takes the next barrier message that is due for a peer: this node's own barrier, or its
    /// answer to the peer's barrier.
    pub(super) fn next_barrier(&mut self, peer: Instance) -> Option<Carried> {
        if let Some(number) = self.base.context.mesh.take_barrier(peer) {
            let ring = self.base.context.mesh.ring().digest();
            return Some(Carried::Mesh(Message::CatchUp { number, ring }));
        }
        let barrier = self.barriers.0.get_mut(&peer);
        let barrier =
            barrier.filter(|it| !it.is_answered && self.base.patterns.may_answer_barrier(peer))?;
        barrier.is_answered = true;
        let number = barrier.number;
        let agrees = barrier.agrees;
        if !agrees {
            self.answer_barrier(peer, false);
        }
        Some(Carried::Mesh(Message::CaughtUp { number, agrees }))
    }
}
