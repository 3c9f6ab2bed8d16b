//! Acked publishers, which resend some of their messages.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::core::Core;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::wire::Carried;
use zmesh_core::wire::pubsub::{KnownMember, Message};

use super::message::{Stamp, TOPICS};
use super::plan::Plan;
use super::world::{A, C, World};
use crate::support::{message, messages};

/// The connection of the acked publishers at each node.
pub(crate) const DEALER: ClientId = ClientId(1);

/// A message of an acked publisher.
struct Sent {
    stamp: Stamp,
    frames: Vec<Vec<u8>>,
}

#[derive(Default)]
pub(crate) struct Acked {
    sent: BTreeMap<u128, Sent>,
    /// Unanswered messages, with the number of times that each was sent.
    unanswered: BTreeMap<(u64, u128), u32>,
    /// Messages to be resent.
    again: Vec<u128>,
    /// Resent messages. They may arrive late.
    pub(crate) repeated: BTreeSet<Stamp>,
    pub(crate) answered: u64,
    /// Number of messages whose publisher was notified that their delivery is unknown.
    pub(crate) unconfirmed: u64,
}

impl World {
    /// Publishes a message with an id.
    pub(crate) fn publish_with_id(&mut self, index: usize) {
        let key = self.acked.sent.len() as u128 + 1;
        let topic = key as usize % TOPICS.len();
        let mut bytes = Vec::new();
        let stamp = self.put_next(index, topic, &mut bytes);
        let frames = messages(&bytes).remove(0);
        self.acked.sent.insert(key, Sent { stamp, frames });
        self.submit(self.publishers[index].node, key);
    }

    fn submit(&mut self, node: u64, key: u128) {
        *self.acked.unanswered.entry((node, key)).or_default() += 1;
        let id = key.to_string();
        let mut frames = vec![&b"$zmesh.publish"[..], id.as_bytes()];
        frames.extend(self.acked.sent[&key].frames.iter().map(Vec::as_slice));
        self.mesh.send_chunk(node, DEALER, &message(&frames));
        self.take_outputs();
    }

    pub(crate) fn read_answers(&mut self, node: u64) {
        for answer in self.mesh.read(node, DEALER) {
            match &answer.iter().map(Vec::as_slice).collect::<Vec<_>>()[..] {
                [b"$zmesh.published", id, _] => self.note_answer(node, id, false),
                [b"$zmesh.error", code @ (b"busy" | b"timeout"), _, id] => {
                    self.acked.unconfirmed += 1;
                    self.note_answer(node, id, *code == b"busy");
                }
                other => panic!("not an answer: {other:?}"),
            }
        }
    }

    /// Handles the answer to a published message. If it was `refused`, the publisher resends it.
    fn note_answer(&mut self, node: u64, id: &[u8], refused: bool) {
        let key: u128 = String::from_utf8_lossy(id).parse().expect("its own id");
        match self.acked.unanswered.get_mut(&(node, key)) {
            Some(times) if *times > 0 => *times -= 1,
            _ => {
                let text = format!("{node:?} got too many answers for {key}");
                return self.violations.push(text);
            }
        }
        self.acked.answered += 1;
        let was_repeated = self.acked.repeated.contains(&self.acked.sent[&key].stamp);
        if refused || key.is_multiple_of(3) && !was_repeated {
            self.acked.again.push(key);
        }
    }

    /// Resends messages through any node.
    pub(crate) fn repeat(&mut self) {
        for key in std::mem::take(&mut self.acked.again) {
            let stamp = self.acked.sent[&key].stamp;
            self.acked.repeated.insert(stamp);
            let publisher = &self.publishers[key as usize % self.publishers.len()];
            self.submit(publisher.node, key);
        }
    }

    /// Checks that all messages were answered, when the mesh is idle.
    pub(crate) fn check_answered(&mut self) {
        let unanswered = self
            .acked
            .unanswered
            .iter()
            .filter(|(_, times)| **times > 0);
        let text = unanswered.map(|(message, _)| format!("{message:?} got no answer"));
        self.violations.extend(text);
    }
}

/// Another node reports a process from which it has received nothing for this time.
fn name(world: &mut World, instance: Instance, silent_ms: u32) {
    let members = vec![KnownMember {
        instance,
        record: vec![1],
        silent_ms,
    }];
    let answer = Message::Answer {
        version: 0,
        joined: true,
        members,
    };
    let answer = Carried::PubSub(answer);
    let take = |it: &mut Core, now| it.handle_message(Instance(C), answer, now);
    world.mesh.at(A, take).unwrap();
    assert!(world.mesh.nodes[&A].sessions().has_member(instance));
}

/// While the process counts as a member, no subscription can become ready.
#[test]
fn a_process_unknown_to_the_membership_counts_only_for_seconds() {
    let (mut world, replaced) = (World::new(&Plan::ordered()), Instance(99));
    name(&mut world, replaced, 0);
    world.seconds_later(8);
    assert!(!world.mesh.nodes[&A].sessions().has_member(replaced));
}

/// Otherwise, nodes that start one after another would report this process to each other for ever.
#[test]
fn a_process_counts_no_longer_for_a_node_that_joins_than_for_the_others() {
    let (mut world, silent) = (World::new(&Plan::ordered()), Instance(99));
    name(&mut world, silent, 18_000);
    world.seconds_later(3);
    assert!(!world.mesh.nodes[&A].sessions().has_member(silent));
}
