//! Chooses the next member to probe. Probing all members in random order finds a death in bounded
//! time (SWIM, section 4.3). Probing neighbours on the ring of ids finds it soon, whatever the size
//! of the mesh.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;

use super::context::Context;
use crate::id::NodeId;

/// How many recent targets are remembered.
pub(super) const RECENT: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Targets {
    ticks: usize,
    /// What is left of the shuffled round over all members.
    round: Vec<NodeId>,
    /// The most recent targets of the round.
    pub(super) recent: VecDeque<NodeId>,
}

impl Targets {
    /// A new member takes a random position in the round.
    pub(super) fn include(&mut self, id: NodeId, rng: &mut Xoshiro256PlusPlus) {
        if !self.round.contains(&id) {
            let index = rng.random_range(0..=self.round.len());
            self.round.insert(index, id);
        }
    }

    pub(super) fn next(&mut self, context: &mut Context) -> Option<NodeId> {
        self.ticks += 1;
        if self.ticks.is_multiple_of(2) {
            self.next_on_ring(context)
        } else {
            self.next_in_round(context)
        }
    }

    /// The live members that follow this node on the ring take turns.
    fn next_on_ring(&self, context: &Context) -> Option<NodeId> {
        let live = context.table.live();
        let (before, after) = live.split_at(live.partition_point(|&id| id < context.id));
        let others = after
            .iter()
            .chain(before)
            .filter(|&&id| id != context.id)
            .take(context.config.ring_successors);
        let ring: Vec<NodeId> = others.copied().collect();
        let turn = (self.ticks / 2).checked_rem(ring.len())?;
        ring.get(turn).copied()
    }

    fn next_in_round(&mut self, context: &mut Context) -> Option<NodeId> {
        for _ in 0..2 {
            while let Some(id) = self.round.pop() {
                if id != context.id && context.table.is_live(id) {
                    if self.recent.len() >= RECENT {
                        self.recent.pop_front();
                    }
                    self.recent.push_back(id);
                    return Some(id);
                }
            }
            self.round = context.table.live().to_vec();
            self.round.shuffle(&mut context.rng);
        }
        None
    }
}
