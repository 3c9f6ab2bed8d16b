//! The notices that wait for the links to other members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

use crate::core::Core;
use crate::mesh::Instance;
use crate::output::Output;
use crate::wire::edges::Notice;

/// Beyond so many notices, a link gets only facts and the steps of sessions. Those have limits of
/// their own.
const MAX_WAITING: usize = 1024;

/// Invariant: at most one fact of each kind waits for a member.
#[derive(Debug, Default)]
pub(super) struct Members(BTreeMap<Instance, VecDeque<Notice>>);

impl Members {
    pub(super) fn send(&mut self, core: &mut Core, to: Instance, notice: Notice) {
        if core.mesh().is_before_13(to) {
            return;
        }
        let waiting = self.0.entry(to).or_default();
        match &notice {
            Notice::Fact(new) => {
                waiting.retain(
                    |it| !matches!(it, Notice::Fact(old) if discriminant(old) == discriminant(new)),
                );
            }
            Notice::ToHub(..) | Notice::FromHub(..) | Notice::Repeat => {}
            _ if waiting.len() >= MAX_WAITING => return,
            _ => {}
        }
        waiting.push_back(notice);
        core.context.outputs.push_back(Output::Link(to));
    }

    pub(super) fn broadcast(&mut self, core: &mut Core, notice: &Notice) {
        let mut peers = BTreeSet::from_iter(core.mesh().live().iter().copied());
        // A node that is reported dead may return within its session, and then gets no repeats.
        if matches!(notice, Notice::Gap(_) | Notice::Fact(_)) {
            peers.extend(core.router().member_instances());
        }
        for peer in peers {
            self.send(core, peer, notice.clone());
        }
    }

    pub(super) fn take(&mut self, peer: Instance) -> Option<Notice> {
        self.0.get_mut(&peer)?.pop_front()
    }

    /// Forgets the members that have gone, and wakes the links whose version was unknown.
    pub(super) fn handle_tick(&mut self, core: &mut Core) {
        self.0.retain(|peer, waiting| {
            !waiting.is_empty() && (core.mesh().is_live(*peer) || core.router().has_member(*peer))
        });
        core.context
            .outputs
            .extend(self.0.keys().copied().map(Output::Link));
    }
}
