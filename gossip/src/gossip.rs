//! The state machine: its inputs, timers and outputs. Each mechanism of the protocol is a type with
//! its own state and file. They share the [`Context`].

mod address;
mod admission;
mod broken;
mod context;
mod deafness;
mod dissemination;
mod edition;
mod helpers;
mod indirect;
mod invitations;
mod join;
mod learn;
mod leave;
mod links;
mod marks;
mod name_conflict;
mod probe;
mod recall;
mod receive;
mod reconnect;
mod rules;
mod strangers;
pub(crate) mod suspicion;
mod sync;
mod targets;
mod unconfirmed;
mod versions;
mod view;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;
use core::net::SocketAddr;
use core::time::Duration;

use self::address::AddressTrials;
use self::admission::Admission;
use self::broken::Broken;
use self::context::Context;
use self::deafness::Deafness;
use self::dissemination::Dissemination;
use self::indirect::IndirectProbes;
use self::invitations::Invitations;
use self::join::Join;
use self::leave::Leave;
use self::name_conflict::NameConflict;
use self::probe::Probes;
use self::recall::Recall;
use self::reconnect::Reconnects;
use self::strangers::Strangers;
use self::sync::AntiEntropy;
use self::unconfirmed::UnconfirmedDeaths;
use self::versions::Incompatible;
use crate::clock::Clock;
use crate::config::Config;
use crate::id::NodeId;
use crate::member::{InvalidMember, Member, State, is_name};
use crate::output::{Event, Output};
use crate::role::Role;
use crate::stats::Stats;
use crate::timers::HOUSEKEEPING_INTERVAL;

/// The data that a node announces about itself.
#[derive(Clone, Debug)]
pub struct Me {
    /// The cluster it belongs to, 1 to 64 bytes.
    pub cluster: String,
    /// Its name, unique in the cluster, 1 to 64 bytes.
    pub name: String,
    /// The wall clock at start, in milliseconds since 1970. The only use of a wall clock.
    pub epoch: u64,
    /// Random for each process.
    pub nonce: u64,
    /// `host:port` for clients and HTTP.
    pub client: String,
    /// `host:port` of its gossip socket.
    pub gossip: String,
    /// `host:port` for links from other nodes.
    pub link: String,
    /// A label for where it runs.
    pub zone: String,
    /// Its share of the topics relative to others.
    pub weight: u8,
    /// The oldest and the newest supported version of the link protocol.
    pub versions: (u16, u16),
}

impl Me {
    fn into_record(self) -> Result<Member, InvalidMember> {
        if !is_name(&self.cluster) {
            return Err(InvalidMember("cluster"));
        }
        let member = Member {
            id: NodeId::new(&self.cluster, &self.name),
            name: self.name,
            epoch: self.epoch,
            nonce: self.nonce,
            incarnation: 0,
            state: State::Alive,
            client: self.client,
            gossip: self.gossip,
            link: self.link,
            zone: self.zone,
            weight: self.weight,
            ready: false,
            leaving: false,
            accusers: Default::default(),
            age: Duration::ZERO,
            versions: self.versions,
            fields: Default::default(),
        };
        member.check().map(|()| member)
    }
}

/// A record, and this node's observations of the member.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    /// The record.
    pub member: &'a Member,
    /// Smoothed round-trip time of probes, once one was answered.
    pub rtt: Option<Duration>,
    /// The last view hash that it has sent.
    pub view_hash: Option<u64>,
    /// How far its data thread was behind when it last answered.
    pub lag: Duration,
}

/// The membership protocol of one node. The crate's documentation explains how to drive it.
#[derive(Debug)]
pub struct Gossip {
    context: Context,
    clock: Clock,
    join: Join,
    trials: AddressTrials,
    admission: Admission,
    strangers: Strangers,
    broken: Broken,
    deafness: Deafness,
    incompatible: Incompatible,
    conflict: NameConflict,
    probes: Probes,
    indirect: IndirectProbes,
    unconfirmed: UnconfirmedDeaths,
    reconnects: Reconnects,
    invitations: Invitations,
    recall: Recall,
    dissemination: Dissemination,
    sync: AntiEntropy,
    leave: Option<Leave>,
    /// The lag of this node's data thread.
    lag: Duration,
    next_housekeeping: Duration,
    /// The next deadline, cached until the next input. Drivers ask for it more often than it
    /// changes.
    cached_deadline: Cell<Option<Duration>>,
}

impl Gossip {
    /// Creates a node that has not sent anything. Its first deadline is now.
    pub fn new(
        config: Config,
        me: Me,
        seeds: Vec<String>,
        seed: u64,
        now: Duration,
    ) -> Result<Self, InvalidMember> {
        let mut context = Context::new(config, me, seed, now)?;
        Ok(Self {
            clock: Clock::new(now),
            join: Join::new(&context, seeds)?,
            trials: AddressTrials::default(),
            admission: Admission::default(),
            strangers: Strangers::default(),
            broken: Broken::default(),
            deafness: Deafness::default(),
            incompatible: Incompatible::default(),
            conflict: NameConflict::default(),
            probes: Probes::new(&mut context),
            indirect: IndirectProbes::default(),
            unconfirmed: UnconfirmedDeaths::default(),
            reconnects: Reconnects::default(),
            invitations: Invitations::default(),
            recall: Recall::default(),
            dissemination: Dissemination::default(),
            sync: AntiEntropy::default(),
            leave: None,
            lag: Duration::ZERO,
            next_housekeeping: now + HOUSEKEEPING_INTERVAL,
            cached_deadline: Cell::new(None),
            context,
        })
    }

    /// A packet has arrived.
    pub fn handle_packet(&mut self, bytes: &[u8], now: Duration) {
        self.advance_clock(now);
        self.receive_bytes(bytes);
    }

    /// The deadline has passed.
    pub fn handle_timeout(&mut self, now: Duration) {
        self.advance_clock(now);
        let context = &mut self.context;
        if let Some(leave) = &mut self.leave {
            leave.due(context);
            return;
        }
        if self.conflict.lost {
            return;
        }

        self.join.due(context);
        self.probes.due(context);
        self.indirect.due(context);
        let mut deaths = suspicion::deaths(context);
        deaths.extend(self.unconfirmed.due(context.now));
        for death in deaths {
            self.learn(death);
        }

        let context = &mut self.context;
        self.reconnects.due(context);
        self.invitations.due(context);
        self.recall.due(context);
        self.dissemination.due(context, &self.probes.targets.recent);
        view::due(context);
        self.expire_tombstones();
    }

    /// A connection to this address was refused, so no process listens there.
    pub fn handle_refused(&mut self, address: &str, now: Duration) {
        self.advance_clock(now);
        self.join.address_refused(&mut self.context, address);
        self.indirect.address_refused(&mut self.context, address);
        self.probes.address_refused(&mut self.context, address);
    }

    /// A connection to this address broke. Unlike after a refusal, the process may still be alive.
    pub fn handle_reset(&mut self, address: &str, now: Duration) {
        self.advance_clock(now);
        self.probes.address_reset(&mut self.context, address);
    }

    /// A member's record has arrived over another connection than gossip's.
    pub fn handle_record(&mut self, member: Member, now: Duration) {
        self.advance_clock(now);
        if member.check().is_ok() {
            self.learn(member);
        } else {
            self.context.stats.records_rejected += 1;
        }
    }

    /// Reports how long ago each open link last received data, by the nonce of its peer. Such a
    /// peer is alive, even if its answers to probes are lost.
    pub fn handle_link_activity(&mut self, mut ago: BTreeMap<u64, Duration>, now: Duration) {
        self.advance_clock(now);
        ago.retain(|nonce, _| !self.broken.is_ignored(*nonce, self.context.now));
        self.context.links.update(ago, self.context.now);
        self.deafness.review(&mut self.context);
        self.indirect.links_heard(&mut self.context);
    }

    /// The addresses of a seed, in answer to [`Output::Resolve`]; empty if the name is unknown.
    pub fn handle_resolved(&mut self, seed: &str, addresses: &[SocketAddr], now: Duration) {
        self.advance_clock(now);
        self.join.seed_resolved(&mut self.context, seed, addresses);
    }

    /// Replaces the seeds. New ones are asked at once, and the members stay.
    pub fn set_seeds(&mut self, seeds: Vec<String>, now: Duration) -> Result<(), InvalidMember> {
        self.advance_clock(now);
        self.join.set_seeds(&self.context, seeds)
    }

    /// This node can own partitions from now on.
    pub fn set_ready(&mut self, now: Duration) {
        self.advance_clock(now);
        if !self.me().ready && !self.me().leaving {
            self.context.amend_own_record(|me| me.ready = true);
        }
    }

    /// Announces whether this node owns partitions, and if not, why.
    pub fn set_role(&mut self, role: Role, now: Duration) {
        self.advance_clock(now);
        let mut changed = self.me().clone();
        changed.set_role(role);
        if changed != *self.me() {
            self.context.amend_own_record(|me| me.set_role(role));
        }
    }

    /// This node wants to hand its partitions over.
    pub fn set_leaving(&mut self, now: Duration) {
        self.advance_clock(now);
        if !self.me().leaving {
            // Without `ready`, a standby member would seem to have handed its messages over.
            let is_ready = self.me().ready || self.me().standby().is_some();
            self.context.amend_own_record(|me| {
                me.leaving = true;
                me.ready = is_ready;
            });
        }
    }

    /// This node is leaving and has handed all its messages over. Other leaving nodes, which wait
    /// for these messages, may now stop.
    pub fn set_handed_off(&mut self, now: Duration) {
        self.advance_clock(now);
        if self.me().leaving && !self.me().has_handed_off() {
            self.context.amend_own_record(|me| me.ready = false);
        }
    }

    /// This node leaves the cluster; [`Output::Departed`] follows.
    pub fn leave(&mut self, now: Duration) {
        self.advance_clock(now);
        if self.leave.is_none() {
            let ticket = self.join.ticket(&self.context);
            self.leave = Some(Leave::start(&mut self.context, ticket, self.conflict.lost));
        }
    }

    /// Sets the lag of this node's data thread, which is sent with every answer.
    pub fn set_lag(&mut self, lag: Duration) {
        self.lag = lag;
        self.context.note_lag(lag);
    }

    /// The next output, to be drained after every input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.context.poll_output()
    }

    /// When to call `handle_timeout`, unless there is an input before.
    pub fn next_deadline(&self) -> Duration {
        self.clock.to_real(self.deadline())
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.context.id
    }

    /// This node's own record.
    pub fn me(&self) -> &Member {
        self.context.me()
    }

    /// Every known record, including that of this node, sorted by id. Forgotten ones are left out.
    pub fn members(&self) -> impl Iterator<Item = Known<'_>> {
        let entries = self.context.table.entries();
        entries
            .filter(|it| !it.member.is_forgotten())
            .map(|entry| Known {
                member: &entry.member,
                rtt: entry.rtt.smoothed(),
                view_hash: entry.view,
                lag: entry.lag,
            })
    }

    /// The record of one node.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.context.table.get(id).map(|entry| &entry.member)
    }

    /// The seeds, if none of them has ever let this node in. Its own address does not count.
    pub fn silent_seeds(&self) -> Vec<String> {
        self.join.silent_seeds()
    }

    /// The seeds, if none of them is another live member. Its own address does not count.
    pub fn gone_seeds(&self) -> Vec<String> {
        self.join.gone_seeds(&self.context)
    }

    /// Whether each seed is a live member, or this node.
    pub fn has_all_seeds(&self) -> bool {
        self.join.has_all_seeds(&self.context)
    }

    /// The hash of the view as it was last published, 0 before the first.
    pub fn view_hash(&self) -> u64 {
        self.context.view.hash()
    }

    /// Counters since the start.
    pub fn stats(&self) -> Stats {
        Stats {
            health: self.context.health.score(),
            ..self.context.stats
        }
    }

    /// Advances the clock before an input is handled. A late call degrades this node's health, and
    /// a very late one is reported as a stall.
    fn advance_clock(&mut self, now: Duration) {
        let due = self.deadline();
        self.cached_deadline.set(None);
        let context = &mut self.context;
        let late = self.clock.advance(now, due, context.config.stall);
        context.now = self.clock.now();
        if late > context.config.stall / 2 {
            context.health.degrade();
        }
        if late > context.config.stall {
            context.stats.stalls += 1;
            context.event(Event::Stalled { gap: late });
        }
    }

    fn deadline(&self) -> Duration {
        let deadline = self
            .cached_deadline
            .get()
            .unwrap_or_else(|| self.earliest_deadline());
        self.cached_deadline.set(Some(deadline));
        deadline
    }

    /// Computes the next deadline without the cache. A leaving node waits only for its leave, and a
    /// node that has lost its name waits for nothing.
    fn earliest_deadline(&self) -> Duration {
        if let Some(leave) = &self.leave {
            return leave.deadline();
        }
        if self.conflict.lost {
            return Duration::MAX;
        }

        let context = &self.context;
        let suspicions = suspicion::deadlines(context).into_iter();
        let deadlines = [
            self.join.deadline(context),
            self.probes.deadline(),
            self.indirect.deadline(),
            self.unconfirmed.deadline(),
            self.reconnects.deadline(context),
            self.invitations.deadline(context),
            self.recall.deadline(),
            self.dissemination.deadline(context),
            context.view.deadline(&context.config),
            self.next_housekeeping,
        ];

        deadlines
            .into_iter()
            .chain(suspicions.map(|(at, _)| at))
            .min()
            .unwrap_or(Duration::MAX)
    }

    fn expire_tombstones(&mut self) {
        let context = &mut self.context;
        if context.now < self.next_housekeeping {
            return;
        }
        self.next_housekeeping = context.now + HOUSEKEEPING_INTERVAL;
        let expired = context.table.expire(context.now, &context.config);
        for &id in expired.iter() {
            context.rumors.remove(id);
        }
        if !expired.is_empty() {
            context.members_changed();
        }
    }
}
