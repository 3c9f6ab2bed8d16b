//! The data thread of a simulated process: the node's core with its links and clients. It works
//! like `node/data.rs`, `driver.rs` and `node.rs` of the node.

mod outputs;

use std::collections::BTreeMap;
use std::sync::Arc;

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::wire::Hello;
use zmesh_gossip::{Member, NodeId};
use zmesh_node::auth::Guard;
use zmesh_node::drain::{Act, Facts, Steps};
use zmesh_node::gossip::view::{Membership, View};
use zmesh_node::link::timing::JOIN_TIMEOUT;

use self::outputs::Dirty;
use super::Time;
use super::clients::{Publisher, Subscriber};
use super::disk::Disk;
use super::gossiper::Gossiper;
use super::links::{Links, Target};
use super::network::{End, HostId};
use super::outside::{Outside, host_of};
use super::patterns::Program;
use super::plan::Plan;
use super::process::ProcessId;
use super::watch::Planted;

/// After this time, a node announces again that it is ready, as in the node.
const READY_TIMEOUT: Time = Time::from_secs(2);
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
    /// The links.
    pub links: Links,
    /// The disk, if the node has one.
    pub disk: Option<Disk>,
    /// The wall clock at the start of the process.
    started_at: Time,
    id: NodeId,
    /// The id of this process.
    pub me: Instance,
    /// The current members and ring.
    pub view: Arc<View>,
    next_view: Option<(Time, Arc<Membership>)>,
    /// The state of the node.
    pub phase: Phase,
    join_since: Option<Time>,
    announce_ready_at: Option<Time>,
    /// The steps of the drain, and the time at which the node exits in any case.
    leaving: Option<(Steps, Time)>,
    /// The other stopping nodes that its drain waits for.
    awaited: Vec<u64>,
    /// Whether the node has withdrawn its subscriptions and disconnects its clients.
    pub withdrawn: bool,
    /// Whether it has announced that it leaves.
    gone: bool,
    /// Whether it knew no other live member then, or only leaving ones and kept its values.
    pub has_left_alone: bool,
    /// Whether it has reported values as left.
    pub has_reported_values: bool,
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
    /// Messages delivered to clients that have disconnected.
    delivered_before: u64,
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
        Self {
            process,
            core,
            disk: None,
            started_at: wall,
            id: NodeId(me.id),
            links: Links::new(process, host, me, guard),
            me: instance,
            view: Arc::new(View::empty(Arc::default())),
            next_view: None,
            phase: Phase::Joining,
            join_since: None,
            announce_ready_at: None,
            leaving: None,
            awaited: Vec::new(),
            withdrawn: false,
            gone: false,
            has_left_alone: false,
            has_reported_values: false,
            overdue: false,
            publishers: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            programs: BTreeMap::new(),
            reconnecting: Vec::new(),
            next_client: 1,
            delivered_before: 0,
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

    /// Starts the drain, and disconnects the publishers.
    pub fn leave(&mut self, now: Time, gossiper: &mut Gossiper, outside: &mut Outside<'_>) {
        if self.phase == Phase::Leaving {
            return;
        }
        (self.phase, self.announce_ready_at) = (Phase::Leaving, None);
        self.leaving = Some((Steps::begin(now), now + DRAIN_TIMEOUT));
        let publishers: Vec<ClientId> = self.publishers.keys().copied().collect();
        for client in publishers {
            self.close_client(client, now, outside);
        }
        self.close_senders(now, outside);
        self.core.handle(Input::Leaving, now);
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
                || now + outside.dice.time(Time::ZERO, VIEW_DELAY),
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
        if now >= self.core.router().next_deadline() {
            let link_activity = self.links.link_activity(now);
            gossiper.machine.handle_link_activity(link_activity, now);
        }
        if now >= self.core.next_deadline() {
            self.core.handle(Input::Clock(self.started_at + now), now);
            self.core.handle(Input::Timeout, now);
        }
        self.links.run(&mut self.core, now, outside);
        self.join(now, gossiper, outside);
        self.clients_due(now, outside);
        self.settle(now, gossiper, outside);
        if self.leaving.is_some() {
            let stuck = outside.watch.planted == Some(Planted::StuckDrain);
            if self.withdrawn {
                self.close_idle(now, outside);
            }
            self.leave_due(now, gossiper, stuck);
            if self.gone {
                outside.watch.node_leaves(self.process);
            }
            self.settle(now, gossiper, outside);
        }
    }

    /// When [`Data::run`] is to be called.
    pub fn deadline(&self) -> Time {
        let publishers = self
            .publishers
            .values()
            .filter(|_| self.phase == Phase::Ready);
        let publishers = publishers.filter_map(Publisher::deadline);
        let subscribers = self.subscribers.values().filter_map(Subscriber::deadline);
        let programs = self.programs.values().filter_map(|it| it.deadline());
        let times = [
            Some(self.core.next_deadline()),
            Some(self.links.deadline()),
            self.disk.as_ref().and_then(Disk::deadline),
            self.next_view.as_ref().map(|(at, _)| *at),
            self.announce_ready_at,
            self.leaving.map(|(_, until)| until).filter(|_| !self.gone),
        ];
        let times = times.into_iter().flatten();
        times
            .chain(publishers)
            .chain(subscribers)
            .chain(programs)
            .min()
            .unwrap_or(Time::MAX)
    }

    /// Messages delivered to this node's clients.
    pub fn delivered(&self) -> u64 {
        let reading = self.subscribers.values().map(|it| it.delivered);
        self.delivered_before + reading.sum::<u64>()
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
        let is_alone = self.targets().is_empty();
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
        let mut subscribers = self.subscribers.values();
        let pending_work = subscribers.find_map(|subscriber| subscriber.pending_work(&self.core));
        pending_work.or_else(|| self.publishers.values().find_map(Publisher::pending_work))
    }

    fn follow(&mut self, membership: Arc<Membership>, now: Time, outside: &mut Outside<'_>) {
        let ring = outside.tables.ring(&membership);
        outside
            .watch
            .table(outside.tables, &membership, outside.dice);
        outside
            .watch
            .contacts
            .note_ring(self.process, &ring, outside.now);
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
        outside
            .watch
            .topology(self.process, &topology, &self.view.membership, outside.now);
        self.core.handle(Input::Topology(topology), now);
        let targets = self.targets();
        self.links.keep(targets, &mut self.core, now, outside);
        let on_ring = self.view.membership.view.contains(&self.id);
        if on_ring && self.phase == Phase::Joining {
            self.phase = Phase::Ready;
            self.announce_ready_at = None;
        }
    }

    fn targets(&self) -> Vec<Target> {
        let members = self
            .view
            .membership
            .members
            .iter()
            .map(|known| &known.member);
        let counts = |member: &Member| self.core.router().has_member(Instance(member.nonce));
        let is_target = |member: &&Member| member.is_live() || counts(member);
        let others = members.filter(|member| member.id != self.id && is_target(member));
        let target = |member: &Member| {
            Some(Target {
                instance: Instance(member.nonce),
                host: host_of(&member.link)?,
                address: member.link.clone(),
            })
        };
        others.filter_map(target).collect()
    }

    fn join(&mut self, now: Time, gossiper: &mut Gossiper, outside: &mut Outside<'_>) {
        let is_restoring = self.core.is_restoring();
        if self.phase != Phase::Joining || !self.view.membership.joined || is_restoring {
            return;
        }
        let since = *self.join_since.get_or_insert(now);
        let waited = now.saturating_sub(since) >= JOIN_TIMEOUT;
        if self.announce_ready_at.is_some_and(|at| at <= now) {
            self.announce_ready_at = None;
        }
        if self.announce_ready_at.is_none() && (waited || self.core.router().may_join(now)) {
            self.core.handle(Input::Joined, now);
            outside.watch.note_joined(self.process);
            gossiper.machine.set_ready(now);
            self.announce_ready_at = Some(now + READY_TIMEOUT);
        }
    }

    fn leave_due(&mut self, now: Time, gossiper: &mut Gossiper, stuck: bool) {
        let Some((mut steps, until)) = self.leaving.filter(|_| !self.gone) else {
            return;
        };
        if now >= until {
            self.overdue = true;
            return self.announce_leave(now, gossiper);
        }
        let facts = Facts {
            is_in_view: self.view.counts_on(self.id),
            has_publishers: !self.publishers.is_empty(),
            is_drained: !stuck && self.core.is_drained(),
            others_have_handed_on: self.view.have_handed_on(self.id, &self.awaited),
            is_interest_known: self.core.router().is_interest_known(),
            sent_away: self.core.router().stats().queued_bytes == 0 && self.programs.is_empty(),
        };
        let act = steps.advance(&facts, now);
        self.leaving = Some((steps, until));
        match act {
            Some(Act::AnnounceHandOff) => {
                self.awaited = self.view.handing_on(self.id);
                gossiper.machine.set_handed_off(now);
            }
            Some(Act::Withdraw) => {
                self.core.handle(Input::Withdrawal, now);
                self.withdrawn = true;
            }
            Some(Act::Leave) => self.announce_leave(now, gossiper),
            None => {}
        }
    }

    /// Whether the node leaves with messages, because its drain timed out. Some may have arrived
    /// after that.
    pub fn gave_up(&self) -> bool {
        let stats = self.core.router().stats();
        self.overdue && stats.undone_bytes + stats.unacked_bytes + stats.queued_bytes > 0
    }

    /// Whether its drain waits for that of another node.
    pub fn awaits(&self, other: &Self) -> bool {
        self.awaited.contains(&other.me.0)
    }

    /// What a draining node waits for, as text.
    pub fn waits_for(&self) -> &'static str {
        self.leaving
            .map_or("nothing", |(steps, _)| steps.waits_for())
    }

    fn announce_leave(&mut self, now: Time, gossiper: &mut Gossiper) {
        let members = self.view.membership.members.iter().map(|it| &it.member);
        let mut others = members.filter(|it| it.is_live() && it.id != self.id);
        self.has_reported_values = self.core.kept().topics_left() > 0;
        self.has_left_alone = others.all(|it| self.has_reported_values && !it.in_view());
        self.has_left_alone |= self.core.mesh().stops_on_disk();
        self.gone = true;
        gossiper.machine.leave(now);
    }

    fn clients_due(&mut self, now: Time, outside: &mut Outside<'_>) {
        if self.phase == Phase::Ready {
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
        self.delivered_before += subscriber.as_ref().map_or(0, |it| it.delivered);
        if self.publishers.remove(&client).is_some() || subscriber.is_some() {
            outside.watch.client_closed(self.process, client);
            self.core.handle(Input::ClientClosed(client), now);
        }
        self.close_program(client, now, outside);
    }
}
