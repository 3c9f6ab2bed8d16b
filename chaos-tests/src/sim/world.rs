//! The world of a run: hosts, processes and clients, and the loop that handles all events.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, Hasher};
use std::time::Duration;

use foldhash::fast::FixedState;
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::pubsub::DropReason::SubscriberGone;
use zmesh_gossip::Config;

use super::Time;
use super::agenda::{Agenda, Event};
use super::clients::{DROPPED, PREFIXES, Publisher, READY, Subscriber};
use super::clocks::CORRECT;
use super::data::{Data, Phase};
use super::dice::Dice;
use super::disk::Volume;
use super::faults::Undo;
use super::gossiper::{Quiet, name_of};
use super::keys::Rotation;
use super::library::Applications;
use super::network::{HostId, Network, Service};
use super::outside::{Outside, address};
use super::patterns::Program;
use super::plan::Plan;
use super::process::{Ended, Fate, Process, ProcessId, Start};
use super::rounds::Round;
use super::tables::Tables;
use super::watch::Watch;

/// Interval between two checks of a condition.
const CHECK_INTERVAL: Time = Duration::from_millis(50);

/// Without a fault, a message has arrived after this time.
const TRANSIT: Time = Duration::from_secs(2);

/// For each finished task, its owner sends at least this many bytes to the replica.
const REPORT_BYTES: u64 = 80;

/// The state of a run.
pub struct World {
    /// The parameters of the run.
    pub plan: Plan,
    /// Randomness.
    pub dice: Dice,
    /// The time.
    pub now: Time,
    /// The network.
    pub net: Network,
    /// Future events.
    pub agenda: Agenda,
    /// Running processes.
    pub processes: BTreeMap<ProcessId, Process>,
    /// Running applications.
    pub applications: Applications,
    pub(super) plain: super::plain::Programs,
    /// The disks of the hosts without a process.
    pub disks: BTreeMap<HostId, Volume>,
    /// The record of the run.
    pub watch: Watch,
    /// The cache of partition tables.
    pub tables: Tables,
    /// How and when current faults end.
    pub undo: BTreeMap<(Time, u64), Undo>,
    /// The next time of each kind of fault.
    pub next_faults: Vec<Time>,
    /// The current round of faults.
    pub round: Round,
    /// Clients that have to connect to another node.
    pub reconnecting: Vec<Box<dyn Program>>,
    /// Whether clients have stopped publishing by themselves, and read at once.
    pub quiet: bool,
    /// Whether random clients connect to a node that restarts.
    pub has_programs: bool,
    /// The operator's progress with the keys.
    pub key_rotation: Rotation,
    started: u32,
    counter: u64,
    trace: u64,
}

impl World {
    /// A world with hosts, but without processes.
    pub fn new(plan: Plan, mut tables: Tables) -> Self {
        tables.start_over();
        let mut watch = Watch::default();
        (watch.planted, watch.is_traced) = (plan.planted, plan.is_traced);
        watch.traces_links = plan.traces_links;
        (watch.history.min_copies, watch.history.transit) = (plan.min_copies, TRANSIT);
        watch.history.clock_error = plan.clock_error();
        watch.history.report_time =
            Time::from_nanos(REPORT_BYTES * 1_000_000_000 / plan.path().bandwidth);
        watch.expect_groups(&plan.groups);
        let net = Network::new(plan.hosts, &plan.path(), plan.window);
        Self {
            dice: Dice::new(plan.seed),
            now: Duration::from_secs(1000),
            net,
            agenda: Agenda::default(),
            processes: BTreeMap::new(),
            applications: Applications::default(),
            plain: Default::default(),
            disks: BTreeMap::new(),
            watch,
            tables,
            undo: BTreeMap::new(),
            next_faults: Vec::new(),
            round: Round::default(),
            reconnecting: Vec::new(),
            quiet: false,
            has_programs: true,
            key_rotation: Rotation::new(plan.hosts),
            started: 0,
            counter: 0,
            trace: 0,
            plan,
        }
    }

    /// A number that this function has never returned.
    pub fn fresh(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// A hash of all events so far. It is equal in two runs of the same seed.
    pub fn trace_hash(&self) -> u64 {
        self.trace
    }

    /// Handles the next event. Returns `false` if there is none until `end`.
    pub fn step(&mut self, end: Time) -> bool {
        let Some((at, event)) = self.agenda.next(end) else {
            self.now = end;
            self.watch.tick(end);
            return false;
        };
        self.now = self.now.max(at);
        self.watch.tick(self.now);
        self.note(&(self.now, event));
        match event {
            Event::Net(event) => {
                let Self {
                    net, agenda, dice, ..
                } = self;
                net.handle(event, self.now, agenda, dice);
            }
            Event::Wake(process) => self.wake(process),
            Event::Script => self.script(),
        }
        true
    }

    /// Simulates a period of this length.
    pub fn run(&mut self, time: Time) {
        self.run_until(time, |_| false);
    }

    /// Simulates until the condition holds. Returns `false` if it does not hold before `limit`.
    /// The condition is checked every `CHECK_INTERVAL`.
    pub fn run_until(&mut self, limit: Time, mut done: impl FnMut(&mut Self) -> bool) -> bool {
        let end = self.now + limit;
        while self.now < end {
            if done(self) {
                return true;
            }
            let next_check = (self.now + CHECK_INTERVAL).min(end);
            while self.step(next_check) {}
            self.check_bounds();
            self.reconnect_programs();
            self.tick_applications();
            self.run_plain_programs();
            self.rotate_keys();
        }
        done(self)
    }

    /// Adds something to the trace hash.
    pub fn note(&mut self, what: &impl Hash) {
        let mut hasher = FixedState::default().build_hasher();
        hasher.write_u64(self.trace);
        what.hash(&mut hasher);
        self.trace = hasher.finish();
    }

    /// Starts the process of a host's node.
    pub fn start(&mut self, host: HostId, lost_clock: bool) -> ProcessId {
        self.started += 1;
        let id = ProcessId(self.started);
        let wall = self.plan.site.walls.get(&host).unwrap_or(&CORRECT);
        let epoch = (*wall + self.now).as_millis() as u64;
        let nonce = self.dice.number();
        let start = Start {
            id,
            name: format!("n{}", host.0),
            host,
            epoch: if lost_clock {
                epoch.saturating_sub(86_400_000)
            } else {
                epoch
            },
            nonce,
            seed: self.dice.number(),
            seeds: self.seeds_for(host),
            config: Config::local(),
            guard: self.guard_of(host),
            plan: Some(self.plan.clone()),
        };
        self.note(&("start", id, host));
        self.watch.trace(|| format!("{id:?} starts on {host:?}"));
        let mut process = Process::new(start, &mut self.outside().0);
        self.mount(&mut process);
        // In a large mesh, many events are heartbeats of gossip. Skipping them saves time.
        if self.plan.is_large() {
            process.gossiper.quiet = Quiet::Lossless;
        }
        self.processes.insert(id, process);
        self.watch.began(id, Instance(nonce));
        self.record_start(id);
        self.agenda.add(self.now, Event::Wake(id));
        id
    }

    fn seeds_for(&mut self, host: HostId) -> Vec<String> {
        let named = self.plan.named_seeds;
        let hosts = (0..self.plan.seeds.min(self.plan.nodes) as u16).map(HostId);
        let hosts = self
            .plan
            .edges
            .seeds(host)
            .unwrap_or_else(|| hosts.collect());
        let others = hosts.into_iter().filter(|seed| *seed != host);
        let text = |seed| {
            if named {
                name_of(seed)
            } else {
                address(seed, Service::Gossip)
            }
        };
        others.map(text).collect()
    }

    /// Splits the world into the processes and everything that they use.
    pub fn outside(&mut self) -> (Outside<'_>, &mut BTreeMap<ProcessId, Process>) {
        let Self {
            now,
            net,
            agenda,
            dice,
            watch,
            tables,
            processes,
            ..
        } = self;
        let outside = Outside {
            now: *now,
            net,
            agenda,
            dice,
            watch,
            tables,
        };
        (outside, processes)
    }

    fn wake(&mut self, id: ProcessId) {
        let Some(process) = self.processes.get_mut(&id) else {
            self.wake_application(id);
            return self.run_plain_programs();
        };
        let may = process.may_run_at();
        if self.now < may {
            if std::mem::replace(&mut process.resumes_at, may) != may {
                self.agenda.add(may, Event::Wake(id));
            }
            return;
        }
        let (mut outside, processes) = self.outside();
        let Some(process) = processes.get_mut(&id) else {
            return;
        };
        let is_overdue = |it: &Process| it.data.as_ref().is_some_and(|data| data.overdue);
        let was_overdue = is_overdue(process);
        let fate = process.run(&mut outside);
        let next = process.next_wake();
        let ready = process
            .data
            .as_ref()
            .is_some_and(|data| data.phase == Phase::Ready);
        let opens = ready && std::mem::take(&mut process.programs_wait);
        if is_overdue(process) && !was_overdue {
            self.check_overdue(id);
        }
        match (fate, next) {
            (Fate::Lives, Some(at)) => self.agenda.add(at, Event::Wake(id)),
            (Fate::Lives, None) => {}
            (Fate::Departed, _) => self.end(id, Ended::Departed),
            (Fate::Failed, _) => self.end(id, Ended::Crashed),
        }
        if opens {
            self.open_programs(id);
        }
        self.drain_replaced(id);
    }

    /// Passes an input to a process's data thread, and handles its outputs.
    pub fn with_data<T>(
        &mut self,
        id: ProcessId,
        input: impl FnOnce(&mut Data, Time, &mut Outside<'_>) -> T,
    ) -> Option<T> {
        let (mut outside, processes) = self.outside();
        let process = processes.get_mut(&id)?;
        let now = process.clock(outside.now);
        let data = process.data.as_mut()?;
        let result = input(data, now, &mut outside);
        data.settle(now, &mut process.gossiper, &mut outside);
        self.agenda.add(self.now, Event::Wake(id));
        Some(result)
    }

    /// Ends a process. Its host stays up and closes the connections.
    pub fn end(&mut self, id: ProcessId, how: Ended) {
        let Self {
            net, agenda, dice, ..
        } = self;
        net.process_ended(id, self.now, agenda, dice);
        self.remove_process(id, how);
    }

    /// Ends a process together with its host. Its connections stay open.
    pub fn lose_host(&mut self, id: ProcessId) {
        if let Some(process) = self.processes.get(&id) {
            let host = process.host;
            self.net.host_lost(host, id);
            self.lose_applications(host);
            self.remove_process(id, Ended::Crashed);
            if let Some(death) = self.watch.history.deaths.last_mut() {
                death.is_silent = true;
            }
        }
    }

    fn remove_process(&mut self, id: ProcessId, how: Ended) {
        self.note(&("end", id, how));
        let Some(mut process) = self.processes.remove(&id) else {
            return;
        };
        self.take_reconnecting(&mut process);
        self.watch.trace(|| format!("{id:?} has ended: {how:?}"));
        if let Some(data) = process.data.as_ref().filter(|_| how == Ended::Departed) {
            let mut stats = data.core.router().stats();
            if self.plan.slow_subscribers > 0.0 {
                // A drain may give up on a slow subscriber. Its report then counts the queue, too.
                stats.dropped[SubscriberGone as usize] +=
                    std::mem::take(&mut stats.queued_messages);
            }
            self.watch.check_counters(id, &stats);
        }
        self.record_end(process, how);
    }

    /// Number of processes that were ever started.
    pub fn started_processes(&self) -> usize {
        self.started as usize
    }

    /// Running processes.
    pub fn ids(&self) -> Vec<ProcessId> {
        self.processes.keys().copied().collect()
    }

    /// Processes whose node is ready.
    pub fn ready(&self) -> Vec<ProcessId> {
        self.in_phase(Phase::Ready)
    }

    /// Running processes in a phase.
    pub fn in_phase(&self, phase: Phase) -> Vec<ProcessId> {
        let is = |process: &Process| process.data.as_ref().is_some_and(|it| it.phase == phase);
        let found = self.processes.iter().filter(|(_, process)| is(process));
        found.map(|(id, _)| *id).collect()
    }

    /// Hosts without a process.
    pub fn free_hosts(&self) -> Vec<HostId> {
        let taken = |host: &HostId| self.processes.values().any(|it| it.host == *host);
        (0..self.plan.hosts as u16)
            .map(HostId)
            .filter(|host| !taken(host))
            .collect()
    }

    /// Connects a new publisher to a node.
    pub fn open_publisher(&mut self, at: ProcessId) {
        let (plan, quiet) = (self.plan.clone(), self.quiet);
        let mean = self
            .dice
            .time(plan.publish_every / 2, plan.publish_every * 2);
        self.with_data(at, |data, now, _| {
            let client = data.open_client(ClientKind::Publisher, now);
            let mut publisher = Publisher::new(at, client, mean, plan.burst, now);
            if quiet {
                publisher.stop();
            }
            data.publishers.insert(client, publisher);
        });
    }

    /// Connects a new subscriber to a node.
    pub fn open_subscriber(&mut self, at: ProcessId) {
        let slow = !self.quiet && self.dice.chance(self.plan.slow_subscribers);
        let pace = if slow {
            self.dice
                .time(Duration::from_millis(20), Duration::from_millis(1500))
        } else {
            Time::ZERO
        };
        // In a long run, a slow subscriber fills even an ample queue.
        let may_drop = slow || !self.plan.has_ample_queues();
        let client = self.with_data(at, |data, now, _| {
            let client = data.open_client(ClientKind::Subscriber, now);
            let subscriber = Subscriber::new(at, client, pace);
            data.subscribers.insert(client, subscriber);
            // Without the reports, no hole in an ample queue is allowed.
            for topic in [READY].into_iter().chain(may_drop.then_some(DROPPED)) {
                let taken = data.core.subscribe(client, topic, now);
                taken.expect("subscriptions are within limits");
            }
            client
        });
        let Some(client) = client else { return };
        for _ in 0..self.dice.between(1, 3) {
            self.subscribe(at, client);
        }
    }

    /// Adds a random subscription to a client.
    pub fn subscribe(&mut self, at: ProcessId, client: ClientId) {
        // In runs with groups, one topic has no other receivers. Neither has a backlog.
        let skips_all = self.plan.groups.members > 0 || !self.plan.backlog.is_empty();
        let prefixes = &PREFIXES[usize::from(skips_all)..];
        let prefix = prefixes[self.dice.below(prefixes.len())];
        self.with_data(at, |data, now, outside| {
            if data.subscribers.contains_key(&client)
                && outside.watch.subscribes((at, client), prefix)
            {
                let taken = data.core.subscribe(client, prefix.as_bytes(), now);
                taken.expect("subscriptions are within limits");
            }
        });
    }

    /// Removes a random subscription from a client.
    pub fn unsubscribe(&mut self, at: ProcessId, client: ClientId) {
        let Some(prefix) = self.dice.pick(&PREFIXES) else {
            return;
        };
        self.with_data(at, |data, now, outside| {
            if let Some(it) = outside.watch.subscription((at, client), prefix.as_bytes()) {
                it.until = Some(outside.now);
                let input = Input::Unsubscribe(client, prefix.as_bytes());
                data.core.handle(input, now);
            }
        });
    }
}
