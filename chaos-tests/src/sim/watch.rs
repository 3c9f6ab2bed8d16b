//! The checks of a run. They observe members and messages, and report violations of the guarantees.

mod acked;
mod contacts;
mod copies;
mod delivery;
mod disks;
mod excuses;
mod gets;
mod groups;
mod health;
mod id_holders;
mod job_control;
mod jobs;
mod kinds;
mod losses;
mod members;
mod order;
mod planted;
mod requests;
mod stamp;
mod state;
mod task_order;
mod tasks;
mod unawaited;
mod values;
mod verdict;
mod writes;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use acked::Acked;
use bytes::Bytes;
pub use contacts::{Contacts, Obstacle, Obstacles};
pub use delivery::Ended;
use delivery::Reader;
use disks::Disks;
pub use excuses::Excuse;
use groups::Groups;
pub use health::{Exit, Health, Reach, Sight};
pub use kinds::{Counts, Kind, Planted, Strain};
use members::{Claim, Heard};
use requests::Requests;
pub use stamp::Stamp;
pub use state::Snapshot;
use state::State;
pub use tasks::ClientAt;
use tasks::Tasks;
use unawaited::Unawaited;
use values::Values;
pub use verdict::{Tally, Verdict};
pub use writes::{WriteId, Writes};
use zmesh_core::mesh::{ClientId, Instance, Topology};
use zmesh_core::wire::pubsub::Message;
use zmesh_core::wire::{BadMessage, Carried};
use zmesh_gossip::{Config, Gossip, NodeId, Standby};
use zmesh_node::gossip::view::Membership;

use super::Time;
use super::clients::stamps;
use super::clocks::Walls;
use super::dice::Dice;
use super::process::ProcessId;
use super::tables::Tables;

/// The session to a process that has ended can last this long.
const SESSION: Time = Time::from_secs(25);

/// The checks, with everything that they have observed.
#[derive(Debug, Default)]
pub struct Watch {
    /// All violations, with their descriptions.
    pub violations: Vec<(Kind, String)>,
    /// Statistics of the run.
    pub counts: Counts,
    /// How often each excuse applied.
    pub tally: Tally,
    /// The planted bug.
    pub planted: Option<Planted>,
    /// Whether nodes only join and leave gracefully in this run, and no link fails.
    pub is_orderly: bool,
    /// Whether only a publisher's own unacked messages can throttle it in this run.
    pub is_fair: bool,
    /// Whether the mesh has recovered from the last fault.
    calm: bool,
    /// The time of its recovery.
    calm_at: Time,
    /// The message to trace. Each step of it is printed.
    pub follow: Option<Stamp>,
    /// Whether the events of the nodes are printed.
    pub is_traced: bool,
    /// Whether messages about queues and last values are printed, too.
    pub traces_links: bool,
    /// Each declared death: its time, the node that declared it, and the dead process. If this is
    /// recorded, the checks do nothing else, to save time in meshes of a thousand nodes.
    pub deaths: Option<Vec<(Time, ProcessId, Instance)>>,
    /// What has stood between the nodes.
    pub contacts: Contacts,
    /// Which nodes could have replicas.
    pub health: Health,
    /// The settings of the wall clocks.
    pub walls: Walls,
    /// The acked values and deletions.
    pub writes: Writes,
    config: Option<Config>,
    /// The process of each instance, and whether it is running.
    instances: BTreeMap<Instance, (ProcessId, bool)>,
    mine: BTreeMap<ProcessId, (Instance, NodeId)>,
    claims: BTreeMap<(ProcessId, NodeId), Claim>,
    /// The incarnation that each instance last announced itself, and whether it left.
    announced: BTreeMap<Instance, (u64, bool)>,
    heard: BTreeMap<ProcessId, Heard>,
    suspected_at: BTreeMap<(ProcessId, Instance), Time>,
    now: Time,
    /// Members that each process reports as alive.
    alive: BTreeMap<ProcessId, BTreeSet<Instance>>,
    /// Periods in which a process did not report an instance as alive.
    not_alive: BTreeMap<(ProcessId, Instance), Vec<(Time, Time)>>,
    /// Periods in which a process had ended its session with an instance.
    passed_over: BTreeMap<(ProcessId, Instance), Vec<(Time, Time)>>,
    /// Each process with the instances that have greeted it, but have no session yet.
    returning: BTreeSet<(ProcessId, Instance)>,
    /// Periods in which a process sent messages without knowing the subscriptions of an instance.
    joined_without: BTreeMap<(ProcessId, Instance), Vec<(Time, Time)>>,
    /// Periods in which a process did not know the newest subscriptions of an instance, because
    /// that instance had ended its session with the process.
    outdated: BTreeMap<(ProcessId, Instance), Vec<(Time, Time)>>,
    /// Periods in which a process did not run, in order and without overlaps.
    pauses: BTreeMap<ProcessId, Vec<(Time, Time)>>,
    /// When a process first received the greeting of an instance.
    met: BTreeMap<(ProcessId, Instance), Time>,
    readers: BTreeMap<(ProcessId, ClientId), Reader>,
    /// The node of each publisher.
    origins: BTreeMap<u32, ProcessId>,
    /// The global order in which messages were published.
    sequence: HashMap<Stamp, u64, foldhash::fast::FixedState>,
    /// When a subscriber last received the message.
    arrived: HashMap<Stamp, Time, foldhash::fast::FixedState>,
    /// The nodes that matched a message against the subscriptions, with the first and the last
    /// time.
    served: HashMap<Stamp, Vec<(ProcessId, Time, Time)>, foldhash::fast::FixedState>,
    /// Messages that reached their owner, and whether this happened more than once. In that case,
    /// the owner may have resent them to nodes that had missed them.
    given: HashMap<Stamp, bool, foldhash::fast::FixedState>,
    ended: BTreeMap<ProcessId, Ended>,
    unawaited: Unawaited,
    tasks: Tasks,
    groups: Groups,
    acked: Acked,
    requests: Requests,
    values: Values,
    state: State,
    disks: Disks,
}

impl Watch {
    /// Checks for a run with these membership settings.
    pub fn new(config: Config, planted: Option<Planted>) -> Self {
        Self {
            config: Some(config),
            planted,
            ..Self::default()
        }
    }

    /// Checks that record only declared deaths.
    pub fn for_deaths() -> Self {
        Self {
            deaths: Some(Vec::new()),
            ..Self::default()
        }
    }

    /// Reports a violation.
    pub fn report(&mut self, kind: Kind, text: String) {
        let alike = self.violations.iter().filter(|(it, _)| *it == kind);
        if alike.count() < 100 {
            let now = self.now;
            self.violations.push((kind, format!("{now:.3?} {text}")));
        }
    }

    /// Whether there is a violation of this kind.
    pub fn has_found(&self, kind: Option<Kind>) -> bool {
        kind.is_some_and(|kind| self.violations.iter().any(|(it, _)| *it == kind))
    }

    /// Prints a line if a message is traced.
    pub fn trace(&self, what: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:.4?} {}", self.now, what());
        }
    }

    /// Sets the time, and counts an event.
    pub fn tick(&mut self, now: Time) {
        self.now = now;
        self.counts.events += 1;
    }

    /// Notes a new process.
    pub fn began(&mut self, process: ProcessId, instance: Instance, node: NodeId) {
        self.instances.insert(instance, (process, true));
        self.mine.insert(process, (instance, node));
        self.heard(process);
    }

    /// Notes the end of a process.
    pub fn ended(&mut self, process: ProcessId, how: Ended) {
        self.trace(|| format!("{process:?} has ended: {how:?}"));
        if let Some((instance, _)) = self.mine.get(&process)
            && let Some(entry) = self.instances.get_mut(instance)
        {
            entry.1 = false;
        }
        self.ended.insert(process, how);
        self.readers.retain(|(at, _), _| *at != process);
        self.groups.ended(process, self.now);
        self.acked.ended(process);
        self.values_readers_gone(process);
        self.alive.remove(&process);
        self.claims.retain(|(at, _), _| *at != process);
    }

    /// Notes that the mesh has recovered. From now on, stricter checks apply.
    pub fn note_recovered(&mut self) {
        (self.calm, self.calm_at) = (true, self.now);
    }

    /// Checks the members that a process knows.
    pub fn members(&mut self, process: ProcessId, machine: &Gossip) {
        if self.deaths.is_none() {
            self.check_members(process, machine);
        }
    }

    /// Notes that a process has joined. It must have received the greetings of all live members.
    pub fn note_joined(&mut self, process: ProcessId) {
        for instance in self.alive.get(&process).into_iter().flatten() {
            self.met.entry((process, *instance)).or_insert(self.now);
        }
        // They may meet before the next look.
        for other in self.health.ready() {
            if !self.has_met(process, other) {
                self.contacts.note_estranged([process, other], self.now);
            }
        }
    }

    /// Checks the partition table that a process uses for a view.
    pub fn table(&mut self, tables: &mut Tables, membership: &Membership, dice: &mut Dice) {
        let is_sampled = self.planted == Some(Planted::WrongTable) || dice.chance(0.02);
        if is_sampled && membership.view_hash != 0 && !tables.agrees(membership) {
            let hash = membership.view_hash;
            self.report(Kind::Tables, format!("two tables for the view {hash:016x}"));
        }
    }

    /// Notes which members the core of a process considers alive. An unreachable one counts as
    /// dead.
    pub fn topology(
        &mut self,
        process: ProcessId,
        topology: &Topology,
        membership: &Membership,
        now: Time,
    ) {
        let mut here = BTreeSet::from_iter(topology.peers.iter().map(|peer| peer.instance));
        for member in membership.members.iter().map(|known| &known.member) {
            if member.standby() == Some(Standby::Unreachable) {
                here.remove(&Instance(member.nonce));
            }
        }
        let before = self.alive.insert(process, here);
        let (before, here) = (before.unwrap_or_default(), self.alive[&process].clone());
        self.note_view(process, membership.view_hash, before != here);
        for gone in before.difference(&here) {
            let has_left = self.announced.get(gone).is_some_and(|(_, left)| *left);
            if let (Some((other, true)), false) = (self.instances.get(gone), has_left) {
                self.contacts.note_estranged([process, *other], now);
            }
        }
        let known = membership.members.iter().map(|known| known.member.nonce);
        let known: BTreeSet<Instance> = known.map(Instance).collect();
        for instance in known.union(&before) {
            if here.contains(instance) != before.contains(instance) {
                self.trace(|| {
                    let (verb, of) = (here.contains(instance), self.instances.get(instance));
                    format!("{process:?} considers {of:?} alive: {verb}")
                });
            }
            let key = (process, *instance);
            let not_alive = self.not_alive.entry(key).or_default();
            let still = not_alive.iter_mut().find(|(_, until)| *until == Time::MAX);
            match (here.contains(instance), still) {
                (true, Some((_, until))) => *until = now,
                (false, None) => not_alive.push((now, Time::MAX)),
                _ => {}
            }
        }
    }

    /// Notes a message on a link that the peer dialed.
    fn message(&mut self, process: ProcessId, peer: Instance, message: &mut Message) {
        match message {
            Message::Greeting { prefixes, .. } => {
                self.trace(|| {
                    let from = self.instances.get(&peer);
                    format!("{process:?} receives the greeting of {from:?}: {prefixes:?}")
                });
            }
            Message::Done { records } if self.calm && self.planted == Some(Planted::LostDone) => {
                records.clear();
            }
            Message::Deliver(_, stamps) if self.calm && self.planted == Some(Planted::OldStamp) => {
                stamps.fill(1);
            }
            Message::Publish(batch, _) => {
                for body in &batch.body {
                    self.note_served(process, body);
                }
            }
            Message::Deliver(batch, _) => {
                if let Some((by, _)) = self.instances.get(&peer).copied() {
                    for body in &batch.body {
                        self.note_served(by, body);
                    }
                }
                let followed = |body| self.carries_followed(body);
                if self.follow.is_some() && batch.body.iter().any(followed) {
                    let from = self.instances.get(&peer);
                    self.trace(|| format!("{process:?} receives it from {from:?}"));
                }
            }
            _ => {}
        }
    }

    /// Planted bug: whether this message is lost, although the link stays up.
    pub fn drops_silently(&self, message: &Carried) -> bool {
        match message {
            Carried::Core(Message::Ack { .. }) => {
                self.planted == Some(Planted::LostAcks) && self.calm
            }
            Carried::Core(Message::Begin { .. }) => self.planted == Some(Planted::LostBegin),
            _ => false,
        }
    }

    /// Notes that an owner has accepted messages of an origin.
    pub fn given_to_owner(&mut self, published: &[Bytes]) {
        for stamp in published.iter().flat_map(|body| stamps(body)) {
            let again = self.given.contains_key(&stamp);
            self.given.insert(stamp, again);
        }
    }

    /// Notes that a process has received the subscriptions of a peer.
    pub fn greeted(&mut self, process: ProcessId, peer: Instance) {
        let (now, key) = (self.now, (process, peer));
        self.met.entry(key).or_insert(now);
        self.returning.insert(key);
        let times = [&mut self.joined_without, &mut self.outdated];
        let times = times.into_iter().filter_map(|it| it.get_mut(&key));
        for (_, until) in times.flatten() {
            *until = now.min(*until);
        }
    }

    /// Notes the new sessions of a process. A peer's greeting begins none while the link to it is
    /// down.
    pub fn note_sessions(&mut self, process: ProcessId, has_session: impl Fn(Instance) -> bool) {
        self.note_refused(process, &has_session);
        self.returning.retain(|key| {
            let has_begun = key.0 == process && has_session(key.1);
            let times = self.passed_over.get_mut(key).filter(|_| has_begun);
            for (_, until) in times.into_iter().flatten() {
                *until = self.now.min(*until);
            }
            !has_begun
        });
    }

    /// Reports that a core has rejected a message of a peer.
    pub fn rejected_message(&mut self, peer: Instance, error: BadMessage) {
        let peer = self.process_of(peer);
        self.report(Kind::Rejected, format!("{peer:?}: {error}"));
    }

    /// Notes that a process has ended its session with a peer.
    pub fn passed_over(&mut self, process: ProcessId, peer: Instance) {
        self.trace(|| {
            format!(
                "{process:?} ends its session with {:?}",
                self.instances.get(&peer)
            )
        });
        let now = self.now;
        self.returning.remove(&(process, peer));
        let times = self.passed_over.entry((process, peer)).or_default();
        times.push((now, Time::MAX));
        if let Some(other) = self.process_of(peer) {
            let times = self.outdated.entry((other, self.mine[&process].0));
            times.or_default().push((now, Time::MAX));
        }
        self.excuse_groups(process);
        let verdict =
            Verdict::Violation.unless(!self.is_orderly && !self.calm, Excuse::SessionEnded);
        self.judge(Kind::PassedOver, verdict, |_| {
            format!("{process:?} ended its session with {peer:?}")
        });
    }

    /// Notes that a process does not run in this period.
    pub fn note_paused(&mut self, process: ProcessId, from: Time, until: Time) {
        let pauses = self.pauses.entry(process).or_default();
        match pauses.last_mut() {
            Some((_, end)) if *end >= from => *end = until.max(*end),
            _ => pauses.push((from, until)),
        }
    }

    /// Notes that a process sends messages without knowing the subscriptions of a peer.
    pub fn joined_without(&mut self, process: ProcessId, peer: Instance) {
        self.trace(|| {
            format!(
                "{process:?} no longer waits for the greeting of {:?}",
                self.instances.get(&peer)
            )
        });
        let now = self.now;
        let times = self.joined_without.entry((process, peer)).or_default();
        times.push((now, Time::MAX));
    }

    /// Prints that the traced message is sent over a link.
    pub fn leaves(&self, peer: Instance, message: &Message) {
        let (Message::Publish(batch, _) | Message::Deliver(batch, _)) = message else {
            return;
        };
        if self.follow.is_some() && batch.body.iter().any(|it| self.carries_followed(it)) {
            self.trace(|| format!("it is sent to {:?}", self.instances.get(&peer)));
        }
    }

    /// Whether a node knows of another one. Nodes without a reachable seed form their own mesh.
    fn has_met(&self, one: ProcessId, other: ProcessId) -> bool {
        one == other || self.met.contains_key(&(one, self.mine[&other].0))
    }

    /// Whether `origin` may send nothing for a subscription at `receiver` that is ready since this
    /// time. It may have ended its session, or never have received a greeting, because nodes
    /// without a reachable seed form their own mesh. If `receiver` has ended its own session,
    /// `origin` misses only the subscriptions that became ready afterwards.
    fn may_skip(&self, origin: ProcessId, receiver: ProcessId, ready_at: Time) -> bool {
        let there = (origin, self.mine[&receiver].0);
        let back = (receiver, self.mine[&origin].0);
        let lasts = |times: Option<&Vec<(Time, Time)>>, before: Time| {
            let mut times = times.into_iter().flatten();
            times.any(|(from, until)| *until == Time::MAX && *from <= before)
        };
        origin != receiver && !self.met.contains_key(&there)
            || lasts(self.passed_over.get(&there), Time::MAX)
            || lasts(self.joined_without.get(&there), Time::MAX)
            || lasts(self.joined_without.get(&back), Time::MAX)
            || lasts(self.passed_over.get(&back), ready_at)
            || lasts(self.outdated.get(&there), ready_at)
    }

    /// The process of an instance, which may have ended.
    pub fn process_of(&self, instance: Instance) -> Option<ProcessId> {
        self.instances.get(&instance).map(|(process, _)| *process)
    }

    /// Whether the process of this instance is running.
    fn lives(&self, instance: Instance) -> bool {
        self.instances
            .get(&instance)
            .is_some_and(|(_, lives)| *lives)
    }
}
