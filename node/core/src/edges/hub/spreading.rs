//! Keeps the edges spread over the hub's nodes.
//!
//! A node that has restarted has no edges. So the nodes with too many ask some of them to move, as
//! in a drain. An edge takes a random other node, because it cannot choose one behind a load
//! balancer. A node that gets too many in this way asks some in turn.
//!
//! Nobody knows which members the edges can reach, because a hub can have hundreds, of which they
//! dial only a few. So a node that meets a member without edges asks some *scouts* to move.

use std::collections::{BTreeMap, BTreeSet};

use super::leaving::Departure;
use super::roster::Key;
use super::session::Session;
use super::{Connection, Hub};
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::timers::{SPREAD_AFTER, SPREAD_REVIEW_EVERY};
use crate::mesh::{Coverage, Instance, Time};

/// The most edges that a node asks to move at a time.
const MAX_MOVES: usize = 32;

/// How many edges look for further entry nodes. In a hub with ten of these, the scouts of nine find
/// the last one with a probability of 98 %.
const SCOUTS: usize = 4;

/// The most names of nodes that are remembered. Beyond that, only those of members stay.
const MAX_ENTRIES: usize = 1024;

/// What a node of the hub must remember to spread its edges.
///
/// Invariant: an edge is asked at most once until an entry node returns, or scouts are due. So the
/// moves end even if the edges cannot reach the node that has too few.
#[derive(Debug, Default)]
pub(super) struct Spreading {
    /// The names of the *entry nodes*: those that this node has seen with an edge. Other members do
    /// not count, because the edges may have no address for them.
    entries: BTreeSet<String>,
    live_entries: BTreeSet<Instance>,
    /// The names of the other members that scouts have looked for since `entries` has last grown.
    scouted: BTreeSet<String>,
    /// Those of the live members that they have yet to look for.
    unscouted: Vec<String>,
    asked: BTreeSet<Key>,
    review_at: Time,
    not_before: Time,
}

impl Spreading {
    /// Notes which nodes have edges now. `counts` has the number of uplinks at each of them.
    fn note_entries(&mut self, base: &Base, counts: &BTreeMap<Instance, usize>) {
        let mesh = base.mesh();
        let now = base.context.now;
        let name_of = |node: Instance| Some((node, base.sessions().by_instance(node)?.name()));
        let names: BTreeMap<_, _> = mesh.current().filter_map(name_of).collect();

        let with_edges = names.iter().filter(|(node, _)| counts.contains_key(node));
        for (_, name) in with_edges {
            if self.entries.insert(name.clone()) {
                self.scouted.clear();
            }
        }
        if self.entries.len() + self.scouted.len() > MAX_ENTRIES {
            self.scouted.clear();
            self.entries
                .retain(|it| names.values().any(|name| name == it));
        }

        // An edge could land at an entry node that is cut off from this one.
        let entries: Vec<_> = names
            .iter()
            .filter(|(_, name)| self.entries.contains(*name))
            .map(|(node, _)| *node)
            .collect();
        let is_unfit = |it: &Instance| mesh.is_peer_draining(*it) || mesh.is_cut_off_from(*it);
        let live: BTreeSet<_> = entries
            .iter()
            .copied()
            .filter(|it| mesh.is_live(*it))
            .collect();
        let is_unsettled = entries.iter().any(is_unfit)
            || mesh.coverage() != Coverage::Complete
            || mesh.was_paused();
        let is_known = |name: &String| self.entries.contains(name) || self.scouted.contains(name);
        let unscouted: Vec<_> = names
            .iter()
            .filter(|(node, name)| mesh.is_live(**node) && !is_known(name))
            .map(|(_, name)| name.clone())
            .collect();
        let has_newcomer = unscouted.len() > self.unscouted.len();
        self.unscouted = unscouted;

        if is_unsettled || has_newcomer || live != self.live_entries {
            self.not_before = now + SPREAD_AFTER;
        }
        if !live.is_subset(&self.live_entries) {
            self.asked.clear();
        }
        self.live_entries = live;
    }

    /// How many of its `own` edges this node should send as scouts now.
    fn take_scouts(&mut self, base: &Base, own: usize) -> usize {
        let count = SCOUTS.min(own / 2);
        if count == 0 || self.unscouted.is_empty() || base.mesh().may_hide_clients() {
            return 0;
        }
        self.scouted.extend(self.unscouted.drain(..));
        self.asked.clear();
        count
    }

    /// How many of its `own` edges this node should give up. Small differences are left alone.
    fn surplus(&self, own: usize, counts: &BTreeMap<Instance, usize>) -> usize {
        let count_at = |node| counts.get(node).copied().unwrap_or(0);
        let others: Vec<_> = self.live_entries.iter().map(count_at).collect();
        let share = (own + others.iter().sum::<usize>()).div_ceil(others.len() + 1);

        let has_too_many = 4 * own > 5 * share;
        let has_any_too_few = others.iter().any(|it| 4 * it < 3 * share);
        if has_too_many || has_any_too_few {
            own.saturating_sub(share)
        } else {
            0
        }
    }
}

impl Hub {
    /// Asks some edges to move if this node has clearly more than its share.
    pub(super) fn spread_edges(&mut self, context: &mut Context<'_>) {
        if context.now < self.spreading.review_at || self.roster.is_empty() {
            return;
        }
        self.spreading.review_at = context.now + SPREAD_REVIEW_EVERY;
        let counts = self.roster.uplinks_by_node();
        self.spreading.note_entries(context.base, &counts);
        self.spreading.asked.retain(|it| self.roster.has(it));

        // Wait for the earlier moves, so that the counts show where those edges have gone.
        let is_busy = context.common.is_leaving || context.base.router().gates().is_counting();
        if is_busy || context.now < self.spreading.not_before {
            return;
        }
        let is_staying = |it: &Connection| it.edge.is_some() && it.departure == Departure::NotAsked;
        let staying: Vec<_> = self
            .connections
            .iter()
            .filter(|(_, connection)| is_staying(connection))
            .collect();
        let scouts = self.spreading.take_scouts(context.base, staying.len());
        let surplus = self.spreading.surplus(staying.len(), &counts).max(scouts);
        if surplus == 0 {
            return;
        }

        // The edges on the fastest lines go first, because a move pauses their messages least.
        let mut movable = Vec::new();
        for (client, connection) in staying {
            if let Some(key) = connection.key()
                && !self.spreading.asked.contains(&key)
                && self.is_easy_to_move(context.base, connection)
            {
                movable.push((self.round_trip_of(connection), *client, key));
            }
        }
        movable.sort();
        for (_, client, key) in movable.into_iter().take(surplus.min(MAX_MOVES)) {
            self.spreading.asked.insert(key);
            self.ask_to_move(context, client);
        }
    }

    /// An edge that is behind with the hub's messages stays, because its next node can hold back
    /// only so many while it catches up. So does an edge of an earlier release.
    fn is_easy_to_move(&self, base: &Base, connection: &Connection) -> bool {
        let mut subscribers = self.sessions_of(connection).filter_map(Session::subscriber);
        let is_current = |client| base.router().client_waiting(client).messages == 0;
        connection.protocol >= 5 && subscribers.next().is_some_and(is_current)
    }
}
