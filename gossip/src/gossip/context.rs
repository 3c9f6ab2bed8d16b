//! State that the mechanisms share: this node's identity, the member table, and the outputs.

mod paths;
mod records;
mod send;
mod timeouts;

use alloc::collections::VecDeque;
use alloc::string::String;
use core::time::Duration;

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

pub(super) use self::send::{FULL_LOAD, split_records};
use super::Me;
use super::links::Links;
use super::view::View;
use crate::config::Config;
use crate::health::Health;
use crate::id::{NodeId, cluster_hash};
use crate::lateness::Lateness;
use crate::member::{InvalidMember, Member};
use crate::output::{Event, Output};
use crate::rumors::Rumors;
use crate::stats::Stats;
use crate::table::Table;

/// The state that the mechanisms share.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) config: Config,
    pub(super) cluster: String,
    pub(super) cluster_hash: u64,
    pub(super) id: NodeId,
    pub(super) nonce: u64,
    pub(super) started_at: Duration,
    /// Machine time of the input that is being handled.
    pub(super) now: Duration,
    pub(super) rng: Xoshiro256PlusPlus,
    /// Whether this node has announced itself to the cluster. Until then it claims nothing, because
    /// an older process with its name may still be alive.
    pub(super) announced: bool,
    /// Whether this node has started without an answer from a seed, and still has none.
    pub(super) lacks_seed: bool,
    pub(super) table: Table,
    pub(super) rumors: Rumors,
    pub(super) links: Links,
    pub(super) view: View,
    pub(super) health: Health,
    lateness: Lateness,
    /// When the last packet of any other member arrived.
    heard_at: Duration,
    /// When this node was last isolated.
    isolated_until: Duration,
    /// The helper that last got through to any member.
    last_helper: Option<NodeId>,
    /// The rate limiter of searches for a helper. Each search moves this time ahead, and none
    /// begins while it is too far in the future.
    searched_until: Duration,
    /// Until when this node counts as overloaded, because its data thread has lagged.
    overloaded_until: Duration,
    pub(super) stats: Stats,
    last_seq: u32,
    outputs: VecDeque<Output>,
    /// Whether `MembersChanged` already waits among the outputs.
    change_is_reported: bool,
    full_is_reported: bool,
}

impl Context {
    /// Creates a context whose member table has only this node. Fails if `me` is not a valid
    /// member.
    pub(super) fn new(
        config: Config,
        me: Me,
        seed: u64,
        now: Duration,
    ) -> Result<Self, InvalidMember> {
        let cluster = me.cluster.clone();
        let nonce = me.nonce;
        let member = me.into_record()?;
        let mut table = Table::new(member.id);
        table.merge(&member, now, &config);
        Ok(Self {
            cluster_hash: cluster_hash(&cluster),
            cluster,
            id: member.id,
            nonce,
            started_at: now,
            now,
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            announced: false,
            lacks_seed: false,
            table,
            rumors: Rumors::default(),
            links: Links::default(),
            view: View::default(),
            health: Health::new(config.health_worst),
            lateness: Lateness::default(),
            heard_at: now,
            isolated_until: now,
            last_helper: None,
            searched_until: now,
            overloaded_until: Duration::ZERO,
            stats: Stats::default(),
            last_seq: 0,
            outputs: VecDeque::new(),
            change_is_reported: false,
            full_is_reported: false,
            config,
        })
    }

    /// This node's own record.
    pub(super) fn me(&self) -> &Member {
        let own = self.table.get(self.id);
        &own.expect("the own record is put in at start and never dies")
            .member
    }

    /// A sequence number for the next ping, which its answer repeats.
    pub(super) fn next_seq(&mut self) -> u32 {
        self.last_seq = self.last_seq.wrapping_add(1);
        self.last_seq
    }

    pub(super) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn event(&mut self, event: Event) {
        self.output(Output::Event(event));
    }

    pub(super) fn members_changed(&mut self) {
        if !self.change_is_reported {
            self.change_is_reported = true;
            self.output(Output::MembersChanged);
        }
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        let output = self.outputs.pop_front();
        if output == Some(Output::MembersChanged) {
            self.change_is_reported = false;
        }
        output
    }
}
