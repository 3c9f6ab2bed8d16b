//! The data thread of a simulated process: the node's core with its links and clients. It works
//! like `node/data.rs`, `driver.rs` and `node.rs` of the node.

mod outputs;
mod session;
mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::life::{Act, Event, Life};
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::wire::Hello;
use zmesh_gossip::NodeId;
use zmesh_node::auth::Guard;
use zmesh_node::gossip::view::{Membership, View};

use self::outputs::Dirty;
use self::sessions::Sessions;
use super::Time;
use super::clients::{Publisher, Subscriber};
use super::disk::Disk;
use super::edges::Uplinks;
use super::gossiper::Gossiper;
use super::links::Links;
use super::network::{End, HostId};
use super::outside::Outside;
use super::patterns::Program;
use super::plan::Plan;
use super::process::ProcessId;
use super::watch::Planted;
use crate::oracle::Kind;

/// Default of `drain-timeout` in the node.
pub const DRAIN_TIMEOUT: Time = Time::from_secs(30);
/// Maximum delay of a new ring, because another thread computes it.
pub const VIEW_DELAY: Time = Time::from_millis(10);

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// It learns the members and their subscriptions.
    Joining,
    /// It accepts messages.
    Ready,
    /// It drains.
    Leaving,
}

/// The data thread of a process. Times are on the clock of the process.
pub struct Data {
    pub(super) process: ProcessId,
    /// The node's core.
    pub core: Core,
    /// Joins and drains the core.
    pub life: Life,
    /// The links.
    pub links: Links,
    /// The connections between a hub and its edges.
    pub uplinks: Uplinks,
    /// The connections of applications.
    pub sessions: Sessions,
    /// The disk, if the node has one.
    pub disk: Option<Disk>,
    /// The wall clock at the start of the process.
    pub(super) started_at: Time,
    id: NodeId,
    /// The id of this process.
    pub me: Instance,
    /// The current members and ring.
    pub view: Arc<View>,
    next_view: Option<(Time, Arc<Membership>)>,
    /// A script can delay new rings by this much more.
    pub view_lag: Time,
    /// The state of the node.
    pub phase: Phase,
    /// The time at which a draining node exits in any case.
    exit_at: Option<Time>,
    /// Whether the node has withdrawn its subscriptions and disconnects its clients.
    pub withdrawn: bool,
    /// Whether it has announced that it leaves.
    gone: bool,
    /// Whether the drain timed out.
    pub overdue: bool,
    /// Clients that publish.
    pub publishers: BTreeMap<ClientId, Publisher>,
    /// Clients that subscribe.
    pub subscribers: BTreeMap<ClientId, Subscriber>,
    /// Clients of other patterns.
    pub programs: BTreeMap<ClientId, Box<dyn Program>>,
    /// Clients whose connection has ended, and that will connect to another node.
    pub reconnecting: Vec<Box<dyn Program>>,
    next_client: u32,
    dirty: Dirty,
}

impl Data {
    /// A data thread whose core knows no other members.
    pub fn new(
        (process, host): (ProcessId, HostId),
        me: Hello,
        guard: Arc<Guard>,
        plan: &Plan,
        wall: Time,
    ) -> Self {
        let instance = Instance(me.instance);
        let mut core = plan.core(instance, host, Time::ZERO);
        core.handle(Input::Clock(wall), Time::ZERO);
        core.set_doubts_disk(plan.has_init_rules);
        core.handle(Input::MinCopies(plan.min_copies), Time::ZERO);
        Self {
            process,
            core,
            life: Life::new(false),
            uplinks: Uplinks::new(&plan.edges, host),
            sessions: Sessions::default(),
            disk: None,
            started_at: wall,
            id: NodeId(me.id),
            links: Links::new(process, host, me, guard),
            me: instance,
            view: Arc::new(View::empty(Arc::default())),
            next_view: None,
            view_lag: Time::ZERO,
            phase: Phase::Joining,
            exit_at: None,
            withdrawn: false,
            gone: false,
            overdue: false,
            publishers: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            programs: BTreeMap::new(),
            reconnecting: Vec::new(),
            next_client: 1,
            dirty: Dirty::default(),
        }
    }

    /// Connects a client to the core, and returns its id.
    pub fn open_client(&mut self, kind: ClientKind, now: Time) -> ClientId {
        let client = ClientId(self.next_client);
        self.next_client += 1;
        self.core.handle(Input::ClientOpened(client, kind), now);
        client
    }

    /// Starts the drain.
    pub fn leave(&mut self, now: Time, gossiper: &mut Gossiper) {
        if self.phase == Phase::Leaving {
            return;
        }
        (self.phase, self.exit_at) = (Phase::Leaving, Some(now + DRAIN_TIMEOUT));
        self.life.leave(&mut self.core, DRAIN_TIMEOUT, now);
        self.sessions.begin_drain(now);
        gossiper.machine.set_leaving(now);
    }

    /// Handles a change of a connection.
    pub fn ready(&mut self, end: End, now: Time, outside: &mut Outside<'_>) {
        self.links.ready(end, &mut self.core, now, outside);
    }

    /// Handles everything that is due, and all outputs that result from it.
    pub fn run(&mut self, now: Time, gossiper: &mut Gossiper, outside: &mut Outside<'_>) {
        if let Some(membership) = gossiper.membership.take() {
            let at = self.next_view.take().map_or_else(
                || now + self.view_lag + outside.dice.time(Time::ZERO, VIEW_DELAY),
                |(at, _)| at,
            );
            self.next_view = Some((at, membership));
        }
        if let Some((at, _)) = self.next_view
            && at <= now
            && let Some((_, membership)) = self.next_view.take()
        {
            self.follow(membership, now, outside);
        }
        if let Some(disk) = &mut self.disk {
            disk.end(&mut self.core, now, now, outside.watch);
        }
        let is_tick = now >= self.core.router().next_deadline();
        if now >= self.core.next_deadline() {
            self.core.handle(Input::Clock(self.started_at + now), now);
            self.core.handle(Input::Timeout, now);
        }
        if is_tick {
            let machine = &mut gossiper.machine;
            machine.handle_broken_links(&self.core.mesh().broken_links(now), now);
            machine.handle_link_activity(self.links.link_activity(now), now);
            let reach = (self.links).review(machine.unlinked(), &mut self.core, now, outside);
            self.life.handle_reach(reach);
        }
        self.links.run(&mut self.core, now, outside);
        self.run_uplinks(now, outside);
        self.read_sessions(now, outside);
        self.clients_due(now, outside);
        self.settle(now, gossiper, outside);
        if self.withdrawn {
            self.close_idle(now, outside);
            self.settle(now, gossiper, outside);
        }
        self.live(now, gossiper, outside);
    }

    /// When [`Data::run`] is to be called.
    pub fn deadline(&self) -> Time {
        let publishers = self
            .publishers
            .values()
            .filter(|_| self.phase != Phase::Joining);
        let publishers = publishers.filter_map(Publisher::deadline);
        let subscribers = self.subscribers.values().filter_map(Subscriber::deadline);
        let programs = self.programs.values().filter_map(|it| it.deadline());
        let times = [
            Some(self.core.next_deadline()),
            Some(self.links.deadline()),
            self.uplinks.deadline(),
            self.sessions.deadline(),
            self.disk.as_ref().and_then(Disk::deadline),
            self.next_view.as_ref().map(|(at, _)| *at),
            (!self.gone).then_some(self.life.next_deadline()),
        ];
        let times = times.into_iter().flatten();
        times
            .chain(publishers)
            .chain(subscribers)
            .chain(programs)
            .min()
            .unwrap_or(Time::MAX)
    }

    /// What this node still has to do, or `None` if it is idle.
    pub fn pending_work(&self) -> Option<String> {
        let stats = self.core.router().stats();
        let undone = (
            stats.undone_bytes,
            stats.unacked_bytes,
            stats.moving_partitions,
        );
        if undone != (0, 0, 0) {
            return Some(format!("undone, unacked, moving: {undone:?}"));
        }
        let tasks = self.core.queues().stats();
        let is_alone = self.links.is_alone();
        let open = tasks.ready + tasks.delayed + tasks.given + tasks.uncommitted;
        if open > 0 || tasks.unreplicated > 0 && !is_alone {
            return Some("tasks are not done, or not committed".into());
        }
        let requests = self.core.services();
        if requests.unfinished() > 0 || !requests.is_drained() {
            return Some("requests have no outcome".into());
        }
        if !self.links.is_idle() {
            return Some("a link is down or has something to write".into());
        }
        if stats.queued_messages > 0 {
            return Some(format!("{} messages are queued", stats.queued_messages));
        }
        self.publishers.values().find_map(Publisher::pending_work)
    }

    fn follow(&mut self, membership: Arc<Membership>, now: Time, outside: &mut Outside<'_>) {
        let ring = outside.tables.ring(&membership);
        if membership.view_hash != 0
            && outside.dice.chance(0.02)
            && !outside.tables.agrees(&membership)
        {
            let text = format!("two tables for the view {:016x}", membership.view_hash);
            outside.watch.report(Kind::Invariant, text);
        }
        let ring_hash = membership.view_hash;
        self.view = Arc::new(View {
            membership,
            ring,
            ring_hash,
        });
        if !self.view.membership.joined {
            return;
        }
        let topology = self.view.topology(self.id);
        self.core
            .handle_silent_seeds(&self.view.membership.silent_seeds, now);
        self.life.handle_topology(&mut self.core, topology, now);
        self.links.keep(&self.view, &mut self.core, now, outside);
    }

    fn live(&mut self, now: Time, gossiper: &mut Gossiper, outside: &mut Outside<'_>) {
        while !self.gone {
            self.overdue = self.exit_at.is_some_and(|at| now >= at);
            let is_stuck = outside.watch.planted == Some(Planted::StuckDrain);
            let connections = |core: &Core| {
                let mut all = self.sessions.review(core, now);
                all.has_publishers |= is_stuck || !self.publishers.is_empty();
                all.are_flushed &= core.router().stats().queued_bytes == 0
                    && self.programs.is_empty()
                    && self.uplinks.is_empty();
                all
            };
            let forced = self.overdue.then_some(Event::Drain(Act::Leave));
            let event = forced.or_else(|| self.life.poll(&mut self.core, connections, now));
            if let Some(Event::Drain(act)) = event {
                (outside.watch).trace(|| format!("{:?}: {act:?}", self.process));
                self.sessions.handle_drain(act, &self.core, now);
                self.read_sessions(now, outside);
            }
            match event {
                Some(Event::Joined { .. }) => {}
                Some(Event::Role { new, .. }) => gossiper.machine.set_role(new, now),
                Some(Event::Rules) => gossiper.machine.set_rules(self.life.rules(), now),
                Some(Event::Ready) => self.phase = Phase::Ready,
                Some(Event::Drain(Act::AnnounceHandOff)) => gossiper.machine.set_handed_off(now),
                Some(Event::Drain(
                    Act::StopSenders | Act::StopPushers | Act::StopAllSenders | Act::CloseSenders,
                )) => self.close_senders(now, outside),
                Some(Event::Drain(Act::Withdraw)) => self.withdrawn = true,
                Some(Event::Drain(Act::Leave)) => {
                    self.gone = true;
                    gossiper.machine.leave(now);
                }
                Some(Event::Drain(_)) => {}
                _ => return,
            }
            self.settle(now, gossiper, outside);
        }
    }

    /// Whether the node leaves with messages, because its drain timed out. Some may have arrived
    /// after that.
    pub fn gave_up(&self) -> bool {
        let stats = self.overdue.then(|| self.core.router().stats());
        stats.is_some_and(|it| it.undone_bytes + it.unacked_bytes + it.queued_bytes > 0)
    }

    /// Whether its drain waits for that of another node.
    pub fn awaits(&self, other: &Self) -> bool {
        self.life.awaits(other.me)
    }

    /// What a draining node waits for, as text.
    pub fn waits_for(&self) -> &'static str {
        self.life.waits_for()
    }

    fn clients_due(&mut self, now: Time, outside: &mut Outside<'_>) {
        if self.phase != Phase::Joining {
            for publisher in self.publishers.values_mut() {
                publisher.run(&mut self.core, now, outside);
            }
        }
        for subscriber in self.subscribers.values_mut() {
            subscriber.run(&mut self.core, now, outside);
        }
        self.each_program(now, outside, |program, node| {
            if program.deadline().is_some_and(|at| at <= node.now) {
                program.run(node);
            }
        });
    }

    /// Disconnects a client.
    pub fn close_client(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        let subscriber = self.subscribers.remove(&client);
        if self.publishers.remove(&client).is_some() || subscriber.is_some() {
            outside.watch.closed((self.process, client));
            self.core.handle(Input::ClientClosed(client), now);
        }
        self.close_program(client, now, outside);
        self.close_session(client, now, outside);
        self.close_uplink(client, now, outside);
    }
}
