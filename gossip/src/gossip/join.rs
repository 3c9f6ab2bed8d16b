//! Joining the cluster through seeds, which are tried without end. A node announces itself once it
//! has a seed's member table or has waited long enough, and no older process with its name is
//! alive.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::context::Context;
use super::{invitations, name_conflict};
use crate::id::NodeId;
use crate::member::{InvalidMember, Member};
use crate::output::Output;
use crate::packet::{Body, Header, Refusal};
use crate::timers::{
    ADDRESS_TRIAL_JOIN_DELAY, JOIN_RETRY, LOOKUP_INTERVAL, LOOKUP_TIMEOUT, OLDER_PROCESS_RETRY,
    OWN_SEED_TIMEOUT,
};

#[derive(Debug)]
struct Seed {
    address: String,
    /// Whether packets are sent to this address. Otherwise it is a name that can stand for several
    /// nodes, so it is looked up, and all its addresses are asked.
    is_direct: bool,
    /// Whether it is a name whose first look-up has not ended.
    is_unresolved: bool,
    /// Its address, or the last ones that its name had.
    resolved: Vec<SocketAddr>,
    next_try: Duration,
    /// The member that answered there, and its address. While it is alive, it is not asked again.
    host: Option<(NodeId, String)>,
    /// When its name is looked up again although the host is alive.
    next_lookup: Duration,
    /// Whether the seed is asked again although its host is alive.
    needs_recheck: bool,
    /// The address belongs to this process.
    is_me: bool,
    /// This process is one of the nodes behind it.
    has_me: bool,
    /// The received parts of its member table.
    parts: BTreeSet<u16>,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// No seed's member table has arrived yet.
    Asking { until: Duration },
    /// Waits for an answer of an older process with this node's name, which may be alive.
    Checking { until: Duration, next: Duration },
    /// The node has announced itself. If the seeds that have answered are starting, too, it waits
    /// until one of them has done so. Otherwise it would serve clients without knowing them.
    Meeting { until: Duration },
    /// The node has joined, or is alone.
    Joined,
}

/// The seeds, and the progress of joining.
#[derive(Debug)]
pub(super) struct Join {
    seeds: Vec<Seed>,
    /// How many of the first `seeds` are configured. The others are nodes that have contacted this
    /// one while it was starting.
    configured: usize,
    phase: Phase,
    /// The last process that had this node's name.
    older: Option<Member>,
}

impl Join {
    /// Starts in the phase that asks the seeds. Without seeds, that phase times out at once. Fails
    /// if the seeds are invalid.
    pub(super) fn new(context: &Context, seeds: Vec<String>) -> Result<Self, InvalidMember> {
        let config = &context.config;
        let now = context.now;
        config.check_seeds(&seeds)?;

        let seeds: Vec<_> = seeds
            .into_iter()
            .map(|it| Seed::configured(it, now))
            .collect();
        let timeout = if seeds.is_empty() {
            Duration::ZERO
        } else if seeds.iter().any(|seed| seed.is_unresolved) {
            LOOKUP_TIMEOUT.max(config.join_patience)
        } else {
            config.join_patience
        };
        Ok(Self {
            configured: seeds.len(),
            seeds,
            phase: Phase::Asking {
                until: now + timeout,
            },
            older: None,
        })
    }

    pub(super) fn set_seeds(
        &mut self,
        context: &Context,
        seeds: Vec<String>,
    ) -> Result<(), InvalidMember> {
        context.config.check_seeds(&seeds)?;
        let mut old = core::mem::take(&mut self.seeds);
        for address in seeds {
            self.seeds
                .push(match old.iter().position(|it| it.address == address) {
                    Some(index) => old.swap_remove(index),
                    None => Seed::configured(address, context.now),
                });
        }
        self.configured = self.seeds.len();
        Ok(())
    }

    /// The known addresses of the seeds.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.seeds
            .iter()
            .flat_map(|it| &it.resolved)
            .copied()
            .collect()
    }

    /// A peer answers at another address of this host, so the node need not start alone.
    pub(super) fn keep_waiting(&mut self, context: &Context) {
        if let Phase::Asking { until } = &mut self.phase {
            let latest = context.started_at + LOOKUP_TIMEOUT;
            *until = (context.now + ADDRESS_TRIAL_JOIN_DELAY)
                .min(latest)
                .max(*until);
        }
    }

    /// This node has a new address, at which the answers of the seeds may arrive.
    pub(super) fn ask_again(&mut self, context: &Context) {
        for seed in &mut self.seeds {
            seed.next_try = context.now;
        }
    }

    /// The time of the next try of a seed or the next step of the current phase, whichever is
    /// first.
    pub(super) fn deadline(&self, context: &Context) -> Duration {
        let phase = match self.phase {
            Phase::Meeting { .. } if context.table.has_others() => context.now,
            Phase::Asking { until } | Phase::Meeting { until } => until,
            Phase::Checking { until, next } => until.min(next),
            Phase::Joined => Duration::MAX,
        };
        let next = self
            .seeds
            .iter()
            .filter(|seed| !seed.is_me)
            .map(|seed| seed.next_try)
            .min();
        next.unwrap_or(Duration::MAX).min(phase)
    }

    /// Tries the seeds that are due, and moves to the next phase if the current one is over.
    pub(super) fn due(&mut self, context: &mut Context) {
        let joined = matches!(self.phase, Phase::Joined);
        for seed in &mut self.seeds {
            seed.due(context, joined);
        }

        let now = context.now;
        match self.phase {
            Phase::Asking { until } if now >= until => self.check_older(context),
            Phase::Checking { until, .. } if now >= until => self.announce(context),
            Phase::Checking { until, next } if now >= next => {
                let next = now + OLDER_PROCESS_RETRY;
                self.phase = Phase::Checking { until, next };
                if let Some(older) = &self.older {
                    name_conflict::ask_which_is_younger(context, &older.gossip);
                }
            }
            Phase::Meeting { until } if now >= until || context.table.has_others() => {
                self.phase = Phase::Joined;
                let alone = !context.table.has_others();
                context.output(Output::Joined { alone });
            }
            _ => {}
        }
    }

    /// The name of a seed has been looked up: each of its addresses is asked.
    pub(super) fn seed_resolved(
        &mut self,
        context: &mut Context,
        seed: &str,
        addresses: &[SocketAddr],
    ) {
        let was_waiting = self.seeds.iter().any(|seed| seed.is_unresolved);
        // The same name can be given twice.
        for seed in self.seeds.iter_mut().filter(|it| it.address == seed) {
            seed.is_unresolved = false;
        }
        let Some(found) = self.seed(seed) else {
            return;
        };

        if !addresses.is_empty() {
            found.resolved = addresses.to_vec();
        }
        let has_host = found.has_host(context);
        for address in addresses.iter().map(SocketAddr::to_string) {
            let is_known = !context.table.at_address(&address).is_empty();
            let is_new_node = !is_known && address != context.me().gossip;
            if !has_host || is_new_node {
                send_join(context, &address, seed);
            }
        }

        if let Phase::Asking { until } = &mut self.phase
            && was_waiting
            && !self.seeds.iter().any(|seed| seed.is_unresolved)
        {
            *until = (*until).min(context.now + context.config.join_patience);
        }
    }

    /// A record of another process with this node's name has arrived before this node was
    /// announced.
    pub(super) fn found_older(&mut self, record: Member) {
        match &mut self.older {
            Some(older) => {
                assert_eq!(older.id, record.id, "both records have this node's id");
                older.merge(&record);
            }
            None => self.older = Some(record),
        }
    }

    /// Notes that the seed `via` leads to this process. An address is then never contacted again.
    /// A name is, because it can get more addresses later: in Kubernetes, one name can stand for
    /// all nodes.
    pub(super) fn note_own_seed(&mut self, context: &Context, via: &str) {
        if let Some(seed) = self.seed(via) {
            seed.is_me = seed.is_direct;
            seed.has_me = true;
        }
        if let Phase::Asking { until } = &mut self.phase
            && self.seeds.iter().all(|seed| seed.is_me)
        {
            *until = (*until).min(context.now + OWN_SEED_TIMEOUT);
        }
    }

    /// A stranger knows an earlier process with this node's name. If it belongs to this mesh, a
    /// seed that is a load balancer can lead to it.
    pub(super) fn recheck_seeds(&mut self) {
        for seed in &mut self.seeds {
            seed.needs_recheck = true;
        }
    }

    pub(super) fn has_seeds(&self) -> bool {
        self.configured > 0
    }

    /// What identifies the processes that have this node's name and seeds.
    pub(super) fn ticket(&self, context: &Context) -> Option<NodeId> {
        let configured = self.seeds[..self.configured].iter();
        invitations::ticket(context.id, configured.map(|seed| &seed.address))
    }

    pub(super) fn is_seed(&self, address: &str) -> bool {
        self.seeds.iter().any(|seed| seed.address == address)
    }

    /// The given seeds except this node, unless one of them has let it in.
    pub(super) fn silent_seeds(&self) -> Vec<String> {
        let configured = &self.seeds[..self.configured];
        if configured.iter().any(|seed| seed.host.is_some()) {
            return Vec::new();
        }
        configured
            .iter()
            .filter(|seed| !seed.has_me)
            .map(|seed| seed.address.clone())
            .collect()
    }

    /// The given seeds except this node, unless another live member is behind one of them.
    pub(super) fn gone_seeds(&self, context: &Context) -> Vec<String> {
        let configured = &self.seeds[..self.configured];
        let is_joined = matches!(self.phase, Phase::Joined);
        if !is_joined || configured.iter().any(|seed| seed.is_member(context)) {
            return Vec::new();
        }
        configured
            .iter()
            .filter(|seed| !seed.has_me)
            .map(|seed| seed.address.clone())
            .collect()
    }

    /// Whether a live member is behind each of the given seeds.
    pub(super) fn has_all_seeds(&self, context: &Context) -> bool {
        self.seeds[..self.configured]
            .iter()
            .all(|seed| seed.has_me || seed.is_member(context))
    }

    /// Another node has contacted this one. Until a seed has answered, it is asked like a seed,
    /// because the seeds may be down.
    pub(super) fn handle_contact(&mut self, context: &Context, address: &str) {
        if matches!(self.phase, Phase::Asking { .. })
            && self.seeds.len() < context.config.max_seeds
            && self.seed(address).is_none()
        {
            let is_direct = true;
            self.seeds
                .push(Seed::new(address.into(), is_direct, context.now));
        }
    }

    /// A seed has accepted this node and sent a part of its member table, which is already merged.
    pub(super) fn handle_acceptance(
        &mut self,
        context: &mut Context,
        header: &Header,
        via: &str,
        part: u16,
        parts: u16,
    ) {
        let Some(seed) = self.seed(via) else {
            return;
        };

        seed.parts.insert(part);
        if seed.parts.len() < usize::from(parts) {
            return;
        }

        seed.parts.clear();
        seed.host = Some((header.from, header.address.clone()));
        context.lacks_seed = false;
        match self.phase {
            Phase::Asking { .. } => self.check_older(context),
            Phase::Checking { .. } => {}
            Phase::Meeting { .. } | Phase::Joined => {
                context.emit_me(&header.address, Body::Gossip);
            }
        }
    }

    pub(super) fn handle_refusal(
        &mut self,
        context: &mut Context,
        header: &Header,
        via: &str,
        reason: Refusal,
    ) {
        let retry = context.now + context.config.refused_seed_retry;
        if let Some(seed) = self.seed(via) {
            seed.next_try = retry;
            context.stats.refusals += 1;
            let by = header.address.clone();
            context.output(Output::Refused { by, reason });
        }
    }

    /// An address refuses connections. If an older process with this name was there, it is gone.
    pub(super) fn address_refused(&mut self, context: &mut Context, address: &str) {
        let older = self.older.as_ref();
        if matches!(self.phase, Phase::Checking { .. })
            && older.is_some_and(|older| older.gossip == address)
        {
            self.announce(context);
        }
    }

    /// Announces this node, unless an older process with its name may be alive at another address.
    /// At this node's own address there can be none.
    fn check_older(&mut self, context: &mut Context) {
        let me = context.me();
        let may_run_elsewhere = |older: &Member| older.is_live() && older.gossip != me.gossip;
        if !self.older.as_ref().is_some_and(may_run_elsewhere) {
            self.announce(context);
            return;
        }
        self.phase = Phase::Checking {
            until: context.now + context.config.name_conflict_patience,
            next: context.now,
        };
        self.due(context);
    }

    /// Announces this node to the cluster, and to seeds that have not announced themselves.
    fn announce(&mut self, context: &mut Context) {
        context.announced = true;
        context.lacks_seed = !self.silent_seeds().is_empty();
        let epoch = self.older.take().map_or(0, |older| older.epoch + 1);
        context.amend_own_record(|me| me.epoch = me.epoch.max(epoch));
        let mut until = context.now;
        for (_, address) in self.seeds.iter().filter_map(|seed| seed.host.as_ref()) {
            context.emit_me(address, Body::Gossip);
            until = context.now + context.config.join_patience;
        }
        self.seeds.truncate(self.configured);
        self.phase = Phase::Meeting { until };
        self.due(context);
    }

    fn seed(&mut self, address: &str) -> Option<&mut Seed> {
        self.seeds.iter_mut().find(|seed| seed.address == address)
    }
}

impl Seed {
    fn configured(address: String, now: Duration) -> Self {
        let is_direct = address.parse::<SocketAddr>().is_ok();
        Self::new(address, is_direct, now)
    }

    fn new(address: String, is_direct: bool, now: Duration) -> Self {
        Self {
            resolved: address.parse().into_iter().collect(),
            address,
            is_direct,
            is_unresolved: !is_direct,
            next_try: now,
            host: None,
            next_lookup: now,
            needs_recheck: false,
            is_me: false,
            has_me: false,
            parts: BTreeSet::new(),
        }
    }

    /// Whether the member that has answered there is alive.
    fn has_host(&self, context: &Context) -> bool {
        let host = self.host.as_ref();
        host.is_some_and(|&(host, _)| context.table.is_live(host))
    }

    /// Whether another live member has this address, or has answered through it.
    fn is_member(&self, context: &Context) -> bool {
        let is_at = |address: &str| !context.table.at_address(address).is_empty();
        // A member that has answered at its own address may have moved since.
        let is_alias = self
            .host
            .as_ref()
            .is_some_and(|(_, address)| *address != self.address);
        is_at(&self.address)
            || self.resolved.iter().any(|it| is_at(&it.to_string()))
            || (is_alias && self.has_host(context))
    }

    /// If the next try is due, sends this seed a join request, or has the driver resolve its name.
    /// Skips a seed whose host is already known, unless a recheck is due.
    fn due(&mut self, context: &mut Context, joined: bool) {
        if self.is_me || context.now < self.next_try {
            return;
        }

        let wait = if joined {
            context.config.seed_retry
        } else {
            JOIN_RETRY
        };
        self.next_try = context.now + wait;

        let is_member = !context.table.at_address(&self.address).is_empty();
        let has_fixed_host = (self.is_direct && !self.needs_recheck) || is_member;
        let is_recheck_due = !has_fixed_host && context.now >= self.next_lookup;
        if self.has_host(context) && !is_recheck_due {
            return;
        }

        self.parts.clear();
        self.needs_recheck = false;
        self.next_lookup = context.now + LOOKUP_INTERVAL;
        if self.is_direct {
            send_join(context, &self.address, &self.address);
        } else {
            let seed = self.address.clone();
            context.output(Output::Resolve { seed });
        }
    }
}

/// Asks a seed to let this node in.
fn send_join(context: &mut Context, to: &str, via: &str) {
    let body = Body::Join {
        via: via.into(),
        name: context.me().name.clone(),
        cluster: context.cluster.clone(),
        partitions: context.config.partitions,
    };
    context.emit(to, body, Vec::new());
}
