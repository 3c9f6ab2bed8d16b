//! Sends this node's barriers, and answers those of its peers.

use std::collections::BTreeMap;

use super::Core;
use crate::decisions::Wait;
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
    /// Why this node does not agree yet, if it does not.
    disagreement: Option<Disagreement>,
    is_answered: bool,
}

/// A reason for which this node does not agree to a peer's barrier.
#[derive(Clone, Copy, Debug)]
enum Disagreement {
    Ring,
    Values,
    Queues,
}

/// When this node queues an answer to a peer's barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Always,
    /// The peer already knows that this node disagrees.
    IfAgreed,
}

impl Disagreement {
    fn describe(self) -> &'static str {
        match self {
            Self::Ring => "their rings differ",
            Self::Values => "it has yet to send that node last values",
            Self::Queues => "it has yet to begin the hand-off of a queue to that node",
        }
    }
}

impl Core {
    /// Handles a peer's barrier. This node answers behind all messages that it has queued for the
    /// peer, and says whether it agrees with the peer's `ring`.
    pub(super) fn handle_barrier(&mut self, peer: Instance, number: u64, ring: u64) {
        let barrier = Barrier {
            number,
            ring,
            disagreement: Some(Disagreement::Ring),
            is_answered: true,
        };
        self.barriers.0.insert(peer, barrier);
        self.answer_barrier(peer, Answer::Always);
    }

    /// Resends this node's barrier, and its answer to the peer's barrier. Both may have been lost
    /// with the previous session.
    pub(super) fn repeat_barriers(&mut self, peer: Instance) {
        self.base.context.mesh.repeat_barrier(peer);
        self.base.context.outputs.push_back(Output::Link(peer));
        self.answer_barrier(peer, Answer::Always);
    }

    /// Sends a new answer to each peer whose barrier this node has answered without agreeing, if
    /// this node agrees by now.
    pub(super) fn review_barriers(&mut self) {
        let mesh = &self.base.context.mesh;
        let sessions = &self.base.context.sessions;
        let barriers = &mut self.barriers.0;
        barriers.retain(|peer, _| mesh.state_of(*peer).is_any_up() || sessions.has_member(*peer));

        let disagreed: Vec<_> = barriers
            .iter()
            .filter(|(_, barrier)| barrier.is_answered && barrier.disagreement.is_some())
            .map(|(peer, _)| *peer)
            .collect();
        for peer in disagreed {
            self.answer_barrier(peer, Answer::IfAgreed);
        }
    }

    fn answer_barrier(&mut self, peer: Instance, answer: Answer) {
        let mesh = &self.base.context.mesh;
        let patterns = &mut self.base.patterns;
        let Some(barrier) = self.barriers.0.get_mut(&peer) else {
            return;
        };

        let has_same_ring = mesh.is_live(peer) && mesh.ring().digest() == barrier.ring;
        barrier.disagreement = if !has_same_ring {
            Some(Disagreement::Ring)
        } else if !patterns.values.has_handed_off(peer) {
            Some(Disagreement::Values)
        } else if patterns.queues.delays_handoff(peer) {
            patterns.queues.note_same_ring(peer);
            Some(Disagreement::Queues)
        } else {
            None
        };

        if answer == Answer::Always || barrier.disagreement.is_none() {
            barrier.is_answered = false;
            patterns.note_barrier(peer);
            self.base.context.outputs.push_back(Output::Link(peer));
        }
    }

    /// Takes the next barrier message that is due for a peer: this node's own barrier, or its
    /// answer to the peer's barrier.
    pub(super) fn next_barrier(&mut self, peer: Instance) -> Option<Carried> {
        let context = &mut self.base.context;
        let mesh = &mut context.mesh;
        if let Some(number) = mesh.take_barrier(peer) {
            context.decisions.note(|| {
                let name = mesh.name_of(peer);
                let reason = mesh.barrier_reason(peer);
                format!("barrier: sends number {number} to {name}, because {reason}")
            });
            let ring = mesh.ring().digest();
            return Some(Carried::Mesh(Message::CatchUp { number, ring }));
        }

        let barrier = self.barriers.0.get_mut(&peer)?;
        if barrier.is_answered || !self.base.patterns.may_answer_barrier(peer) {
            return None;
        }
        barrier.is_answered = true;
        let number = barrier.number;
        let agrees = barrier.disagreement.is_none();
        context.decisions.note(|| {
            let name = mesh.name_of(peer);
            match barrier.disagreement.map(Disagreement::describe) {
                None => format!("barrier: agrees to number {number} of {name}"),
                Some(why) => format!("barrier: does not agree to number {number} of {name}: {why}"),
            }
        });

        if !agrees {
            self.answer_barrier(peer, Answer::IfAgreed);
        }
        Some(Carried::Mesh(Message::CaughtUp { number, agrees }))
    }

    /// Adds a wait for each barrier of a live peer that this node has not agreed to.
    pub(super) fn list_disagreements(&self, waits: &mut Vec<Wait>) {
        let mesh = self.mesh();
        for (peer, barrier) in self
            .barriers
            .0
            .iter()
            .filter(|(peer, _)| mesh.is_live(**peer))
        {
            let why = match barrier.disagreement {
                Some(disagreement) => disagreement.describe(),
                None if barrier.is_answered => continue,
                None => "its answer waits behind other messages",
            };
            let name = mesh.describe(*peer);
            let text = format!("barrier: this node has not agreed with {name}: {why}");
            waits.push(Wait::at(barrier.number, text));
        }
    }
}
