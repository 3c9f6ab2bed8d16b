//! A mesh of processes that run only the membership, with functions to inject faults and to
//! measure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use zmesh_core::mesh::Instance;
use zmesh_gossip::{Config, Gossip, State};

use crate::sim::Time;
use crate::sim::agenda::{Agenda, Event};
use crate::sim::dice::Dice;
use crate::sim::gossiper::Quiet;
use crate::sim::network::{HostId, Network, Path, Service};
use crate::sim::outside::{Outside, address};
use crate::sim::process::{Fate, Process, ProcessId, Start};
use crate::sim::tables::Tables;
use crate::sim::watch::Watch;

/// Wall clock at the beginning, in milliseconds since 1970.
const EPOCH: u64 = 1_700_000_000_000;
/// Number of seeds that each node gets.
const SEEDS: u16 = 3;
/// Capacity of each direction of a connection, in bytes.
const WINDOW: usize = 256 << 10;

/// A mesh of processes without data threads.
pub struct Mesh {
    /// The current time.
    pub now: Time,
    /// Randomness.
    pub dice: Dice,
    /// The network.
    pub net: Network,
    nodes: usize,
    agenda: Agenda,
    watch: Watch,
    tables: Tables,
    /// The processes by their number, or `None` if they have ended.
    processes: Vec<Option<Process>>,
    /// The host of each process.
    born: Vec<HostId>,
    instances: BTreeMap<u64, HostId>,
    /// Bytes of packets that ended processes had sent.
    sent_before: u64,
    /// The current process of each host.
    at_host: Vec<Option<ProcessId>>,
}

/// A declared death.
#[derive(Clone, Copy, Debug)]
pub struct Death {
    /// Its time.
    pub at: Time,
    /// The host of the node that declared it.
    pub by: HostId,
    /// The host of the member that was declared dead.
    pub of: HostId,
    /// Whether that member was running.
    pub lives: bool,
}

impl Mesh {
    /// A mesh of hosts without processes. The seed determines all random decisions.
    pub fn new(nodes: usize, seed: u64) -> Self {
        Self {
            now: Duration::from_secs(1000),
            dice: Dice::new(seed),
            net: Network::new(nodes, &Path::local(), WINDOW),
            agenda: Agenda::default(),
            watch: Watch::for_deaths(),
            tables: Tables::default(),
            processes: Vec::new(),
            born: Vec::new(),
            sent_before: 0,
            instances: BTreeMap::new(),
            at_host: vec![None; nodes],
            nodes,
        }
    }

    /// A mesh whose members have started within a second, and have the same view.
    pub fn started(nodes: usize, seed: u64) -> Self {
        let mut mesh = Self::new(nodes, seed);
        mesh.start_all(Duration::from_secs(1));
        let one = mesh.run_until(Duration::from_secs(300), Self::is_one);
        assert!(
            one.is_some(),
            "without faults, all members join each other: {}",
            mesh.describe()
        );
        mesh
    }

    /// Starts the nodes of all hosts at random times within this period.
    pub fn start_all(&mut self, within: Time) {
        let mut starts: Vec<(Time, HostId)> = self
            .hosts()
            .map(|host| (self.now + self.dice.time(Time::ZERO, within), host))
            .collect();
        starts.sort_unstable();
        for (at, host) in starts {
            self.run(at.saturating_sub(self.now));
            self.start(host);
        }
    }

    /// Starts the node of a host.
    pub fn start(&mut self, host: HostId) {
        let id = ProcessId(self.processes.len() as u32);
        let others = (0..SEEDS.min(self.nodes as u16)).map(HostId);
        let start = Start {
            id,
            name: format!("node-{}", host.0),
            host,
            epoch: EPOCH + self.now.as_millis() as u64,
            nonce: self.dice.number(),
            seed: self.dice.number(),
            seeds: others
                .filter(|seed| *seed != host)
                .map(|seed| address(seed, Service::Gossip))
                .collect(),
            config: Config::local(),
            guard: Arc::default(),
            plan: None,
        };
        self.instances.insert(start.nonce, host);
        self.born.push(host);
        let quiet = if self.nodes < 500 {
            Quiet::Lossless
        } else {
            Quiet::Always
        };
        let (mut outside, processes) = self.parts();
        let mut process = Process::new(start, &mut outside);
        process.gossiper.quiet = quiet;
        processes.push(Some(process));
        self.at_host[usize::from(host.0)] = Some(id);
        self.agenda.add(self.now, Event::Wake(id));
    }

    /// Simulates a period of this length.
    pub fn run(&mut self, time: Time) {
        let end = self.now + time;
        self.watch.tick(self.now);
        while let Some((at, event)) = self.agenda.next(end) {
            if at > self.now {
                self.now = at;
                self.watch.tick(at);
            }
            match event {
                Event::Net(event) => {
                    let (net, now) = (&mut self.net, self.now);
                    net.handle(event, now, &mut self.agenda, &mut self.dice);
                }
                Event::Wake(process) => self.wake(process),
                Event::Script => {}
            }
        }
        self.now = end;
    }

    /// Simulates until the condition holds. Returns the elapsed time, or `None` if the limit was
    /// reached. The condition is checked every ten milliseconds.
    pub fn run_until(
        &mut self,
        limit: Time,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> Option<Time> {
        let begin = self.now;
        while self.now < begin + limit {
            if done(self) {
                return Some(self.now - begin);
            }
            self.run(Duration::from_millis(10));
        }
        done(self).then(|| self.now - begin)
    }

    /// All hosts.
    pub fn hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        (0..self.nodes as u16).map(HostId)
    }

    /// The process that runs on a host.
    pub fn process(&self, host: HostId) -> Option<&Process> {
        let id = self.at_host[usize::from(host.0)]?;
        self.processes[id.0 as usize].as_ref()
    }

    /// Passes an input to a process, and handles its outputs.
    pub fn with<T>(
        &mut self,
        host: HostId,
        input: impl FnOnce(&mut Process, Time) -> T,
    ) -> Option<T> {
        let id = self.at_host[usize::from(host.0)]?;
        let now = self.now;
        let process = self.processes[id.0 as usize].as_mut()?;
        let clock = process.clock(now);
        let result = input(process, clock);
        self.agenda.add(now, Event::Wake(id));
        Some(result)
    }

    /// Loses a host without closing its connections.
    pub fn lose_host(&mut self, host: HostId) {
        if let Some(id) = self.at_host[usize::from(host.0)].take() {
            self.net.host_lost(host, id);
            self.remove_process(id);
        }
    }

    /// Kills a process. Its host closes the connections.
    pub fn kill(&mut self, host: HostId) {
        if let Some(id) = self.at_host[usize::from(host.0)].take() {
            let (net, now) = (&mut self.net, self.now);
            net.process_ended(id, now, &mut self.agenda, &mut self.dice);
            self.remove_process(id);
        }
    }

    fn remove_process(&mut self, id: ProcessId) {
        if let Some(process) = self.processes[id.0 as usize].take() {
            self.sent_before += process.gossiper.machine.stats().sent_bytes;
        }
    }

    /// Loses this share of all packets from now on.
    pub fn lose_packets(&mut self, share: f64) {
        self.each_path(|_, _, path| path.loss = share);
    }

    /// Separates the hosts below this number from the others.
    pub fn cut(&mut self, below: u16) {
        self.each_path(|from, to, path| path.open = (from.0 < below) == (to.0 < below));
    }

    /// Ends the network partition.
    pub fn heal(&mut self) {
        self.each_path(|_, _, path| path.open = true);
    }

    fn each_path(&mut self, mut change: impl FnMut(HostId, HostId, &mut Path)) {
        for from in self.hosts() {
            for to in self.hosts() {
                change(from, to, self.net.path(from, to));
            }
        }
    }

    /// Whether all running processes have the same view, and it contains exactly them.
    pub fn is_one(&mut self) -> bool {
        let running = || self.processes.iter().flatten();
        let count = running().count();
        let mut hashes = running().map(|process| process.gossiper.machine.view_hash());
        let first = hashes.next();
        hashes.all(|hash| Some(hash) == first)
            && running().all(|process| process.gossiper.view().len() == count)
    }

    /// Number of deaths that were declared since the last call of [`Mesh::deaths`].
    pub fn declared(&self) -> usize {
        self.watch.deaths.as_ref().map_or(0, Vec::len)
    }

    /// Deaths declared since the last call.
    pub fn deaths(&mut self) -> Vec<Death> {
        let deaths = self.watch.deaths.replace(Vec::new()).unwrap_or_default();
        let death = |(at, by, Instance(nonce)): (Time, ProcessId, Instance)| Death {
            at,
            by: self.born[by.0 as usize],
            of: self.instances[&nonce],
            lives: self.lives(nonce),
        };
        deaths.into_iter().map(death).collect()
    }

    fn lives(&self, nonce: u64) -> bool {
        let process = self.process(self.instances[&nonce]);
        process.is_some_and(|process| process.gossiper.machine.me().nonce == nonce)
    }

    /// Splits the mesh into the processes and everything that they use.
    fn parts(&mut self) -> (Outside<'_>, &mut Vec<Option<Process>>) {
        let outside = Outside {
            now: self.now,
            net: &mut self.net,
            agenda: &mut self.agenda,
            dice: &mut self.dice,
            watch: &mut self.watch,
            tables: &mut self.tables,
        };
        (outside, &mut self.processes)
    }

    /// Number of hosts.
    pub fn size(&self) -> usize {
        self.nodes
    }

    /// Hosts with a running process.
    pub fn running(&self) -> Vec<HostId> {
        let hosts = self.hosts();
        hosts.filter(|host| self.process(*host).is_some()).collect()
    }

    /// The membership of each running process.
    pub fn machines(&self) -> impl Iterator<Item = &Gossip> {
        let running = self.processes.iter().flatten();
        running.map(|process| &process.gossiper.machine)
    }

    /// Bytes of all packets that were sent, including those of ended processes.
    pub fn sent_bytes(&self) -> u64 {
        let running = self.machines().map(|machine| machine.stats().sent_bytes);
        self.sent_before + running.sum::<u64>()
    }

    /// Number of suspicions, over all running processes.
    pub fn suspicions(&self) -> u64 {
        let counts = self.machines().map(|machine| machine.stats().suspicions);
        counts.sum()
    }

    /// Pauses the process of a host.
    pub fn freeze(&mut self, host: HostId, until: Time) {
        self.with(host, |process, _| process.freeze(until));
        if let Some(id) = self.at_host[usize::from(host.0)] {
            self.net.note_paused(id, until);
        }
    }

    /// The state of each member at each process, as text.
    pub fn describe(&self) -> String {
        let line = |process: &Process| {
            let machine = &process.gossiper.machine;
            let count = |state| {
                let members = machine.members();
                members.filter(|it| it.member.state == state).count()
            };
            let states = [State::Alive, State::Suspect, State::Dead, State::Left].map(count);
            format!(
                "\n{}: {states:?}, view {}",
                process.name,
                process.gossiper.view().len()
            )
        };
        self.processes.iter().flatten().take(20).map(line).collect()
    }

    fn wake(&mut self, id: ProcessId) {
        let now = self.now;
        let (mut outside, processes) = self.parts();
        let Some(process) = processes[id.0 as usize].as_mut() else {
            return;
        };
        let may = process.may_run_at();
        if now < may {
            self.agenda.add(may, Event::Wake(id));
            return;
        }
        let fate = process.run(&mut outside);
        let (next, host) = (process.next_wake(), process.host);
        match (fate, next) {
            (Fate::Lives, Some(at)) => self.agenda.add(at, Event::Wake(id)),
            (Fate::Lives, None) => {}
            (Fate::Departed | Fate::Failed, _) => self.kill(host),
        }
    }
}
