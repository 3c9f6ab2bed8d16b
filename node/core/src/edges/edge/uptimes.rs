//! Estimates the uptimes (monotonic clocks) of an edge's other processes, including ended ones. So
//! times that different processes have recorded can be compared.

use std::collections::{BTreeMap, VecDeque};

use crate::edges::context::Context;
use crate::edges::timers::UPTIME_JITTER;
use crate::mesh::Instance;
use crate::wire::edges::clocks::{Nanos, Readings, nanos};

/// A node remembers the uptime offsets of at most this many ended processes of its edge.
const MAX_ENDED: usize = 32;

/// How many recent measurements of each other process's uptime a node remembers, at most one per
/// second. Older ones are dropped, because clocks drift.
const SECONDS: usize = 8;

/// The *lead* of each other process of the edge: by how much its uptime exceeds this process's.
///
/// Invariant: the highest recent measurement counts, because a delay in transit can only lower the
/// measured lead. There is one entry per second, so a burst of delayed measurements cannot push out
/// the good ones.
#[derive(Debug, Default)]
pub(super) struct Uptimes(BTreeMap<u64, VecDeque<(u64, Nanos)>>);

impl Uptimes {
    pub(super) fn lead_of(&self, context: &Context<'_>, node: u64) -> Option<Nanos> {
        if node == context.base.mesh().me().0 {
            Some(Nanos::default())
        } else {
            highest(self.0.get(&node)?)
        }
    }

    pub(super) fn leads(&self) -> impl Iterator<Item = (u64, Nanos)> {
        self.0
            .iter()
            .filter_map(|(node, seconds)| Some((*node, highest(seconds)?)))
    }

    /// Records the uptime of the node `from`, and the uptimes of other processes that it passes on.
    /// Then forgets surplus ended processes, except those in `needed`.
    pub(super) fn record_readings(
        &mut self,
        context: &Context<'_>,
        from: Instance,
        readings: &Readings,
        needed: &[Option<u64>],
    ) {
        let mesh = context.base.mesh();
        let lead = readings.uptime - nanos(context.now);
        self.record_lead(context, from.0, lead);

        for &(node, further) in readings
            .leads
            .iter()
            .filter(|(node, _)| *node != mesh.me().0)
        {
            let known = self.lead_of(context, node);
            let may_improve = known.is_none() || !mesh.is_live(Instance(node));
            if may_improve && known < Some(lead + further - UPTIME_JITTER) {
                self.record_lead(context, node, lead + further);
            }
        }

        let is_needed = |node| mesh.is_live(Instance(node)) || needed.contains(&Some(node));
        let mut ended: Vec<_> = self.leads().filter(|(node, _)| !is_needed(*node)).collect();
        // If too many ended processes are known, forget those that started first. All nodes then
        // forget the same ones, and do not learn them from each other again.
        ended.sort_by_key(|(_, lead)| *lead);
        for (node, _) in ended.iter().skip(MAX_ENDED) {
            self.0.remove(node);
        }
    }

    fn record_lead(&mut self, context: &Context<'_>, node: u64, lead: Nanos) {
        let seconds = self.0.entry(node).or_default();
        let second = context.now.as_secs();
        match seconds.back_mut() {
            Some((last_second, highest)) if *last_second == second => *highest = lead.max(*highest),
            _ => seconds.push_back((second, lead)),
        }
        seconds.drain(..seconds.len().saturating_sub(SECONDS));
    }
}

fn highest(seconds: &VecDeque<(u64, Nanos)>) -> Option<Nanos> {
    seconds.iter().map(|(_, lead)| *lead).max()
}
