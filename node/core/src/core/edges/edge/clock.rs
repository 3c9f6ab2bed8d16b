//! The hub's clock at a node of an edge.

use std::collections::VecDeque;

use crate::core::edges::context::Context;
use crate::mesh::{Instance, Mesh};
use crate::wire::edges::Notice;

/// An estimate that is wrong by so many nanoseconds has not drifted: a clock has jumped.
const JUMP: u64 = 1_000_000_000;

/// Another node's reading can age by so many nanoseconds on a sound link.
const TRANSIT: i64 = 100_000_000;

/// How many other processes a node remembers.
const MAX_MET: usize = 256;

/// Its reading at this node's monotonic time zero. The edge's own clock would be no base, because
/// it steps when nodes meet.
///
/// Invariant: it changes only if a reading contradicts it, so jitter reorders no writes.
#[derive(Debug, Default)]
pub(super) struct HubClock {
    start: Option<i64>,
    /// The processes that have shared the edge's clock with this one, oldest first.
    met: VecDeque<Instance>,
}

impl HubClock {
    pub(super) fn handle_tick(&mut self, mesh: &Mesh) {
        let new = mesh.live().iter().filter(|it| !self.met.contains(it));
        let mut new = Vec::from_iter(new.copied());
        new.sort();
        self.met.extend(new);
        while self.met.len() > MAX_MET {
            self.met.pop_front();
        }
    }

    pub(super) fn read(&self, context: &Context<'_>) -> Option<u64> {
        Some(context.clock().saturating_add_signed(self.offset(context)?))
    }

    /// The offset also holds for a process that has gone, but not for one that this one never met.
    pub(super) fn offset_of(&self, context: &Context<'_>, node: Instance) -> Option<i64> {
        let has_met = context.core.mesh().is_live(node) || self.met.contains(&node);
        self.offset(context).filter(|_| has_met)
    }

    /// How far it is ahead of the edge's clock.
    pub(super) fn offset(&self, context: &Context<'_>) -> Option<i64> {
        Some(
            self.start?
                .wrapping_sub_unsigned(context.core.kept().clock_start()),
        )
    }

    pub(super) fn notice(&self) -> Option<Notice> {
        self.start.map(|it| Notice::Clock(it as u64))
    }

    /// Takes another node's reading. Only a prompt one of the holder can set the clock back.
    pub(super) fn adopt(
        &mut self,
        context: &Context<'_>,
        from: Instance,
        holder: Option<Instance>,
        reading: u64,
    ) {
        // Another node may still have the time from before a restart of the hub.
        if self.start.is_some() && holder.is_some_and(|it| it != from) {
            return;
        }
        let (mesh, now, least) = (context.core.mesh(), context.now, start_of(context, reading));
        let is_prompt = holder.is_some_and(|it| {
            !mesh.was_paused(now) && !mesh.is_in_doubt(it, now) && !mesh.is_delayed(it, now)
        });
        let known = self
            .start
            .filter(|it| !is_prompt || it.saturating_sub(least) < TRANSIT);
        self.start = known.max(Some(least));
    }

    /// The hub has read its clock between the monotonic time `sent` and now.
    pub(super) fn measure(&mut self, context: &mut Context<'_>, sent: u64, reading: u64) {
        let (least, most) = (
            start_of(context, reading),
            reading.wrapping_sub(sent) as i64,
        );
        let nearest = |start: i64| start.min(most).max(least);
        let known = self.start.filter(|it| it.abs_diff(nearest(*it)) < JUMP);
        self.set(context, known.map_or(least / 2 + most / 2, nearest));
    }

    /// The hub has read its clock before now. So a write that follows a value beats it.
    pub(super) fn observe(&mut self, context: &mut Context<'_>, reading: u64) {
        let least = start_of(context, reading);
        if self.start < Some(least) {
            self.set(context, least);
        }
    }

    fn set(&mut self, context: &mut Context<'_>, start: i64) {
        self.start = Some(start);
        context.broadcast(&Notice::Clock(start as u64));
    }
}

fn start_of(context: &Context<'_>, reading: u64) -> i64 {
    reading.wrapping_sub(context.now.as_nanos() as u64) as i64
}
