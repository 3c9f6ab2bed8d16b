//! A run: rounds of faults, and then a phase without any, in which everything must succeed.

use std::collections::BTreeMap;
use std::time::Duration;

use zmesh_gossip::{NodeId, Standby, State};

use super::Time;
use super::clients::TOPICS;
use super::network::HostId;
use super::plan::{CLIENT_HOSTS, Plan};
use super::process::{Ended, Process, ProcessId};
use super::rounds::REPAIR;
use super::tables::Tables;
use super::targets::Target;
use super::trial;
use super::watch::Counts;
use super::world::World;
use crate::oracle::{History, Kind};

/// Maximum time until nodes that start together have joined each other.
const START: Time = Duration::from_secs(40);
/// Maximum time until the mesh has recovered from all faults and has delivered all messages.
pub const CONVERGENCE: Time = Duration::from_secs(60);

/// Memory that the unacked messages of a publisher need for each message of a burst. A publisher
/// can send a whole burst as long as it is not throttled.
const BURST_BYTES: usize = 1600;

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// All violations, with their descriptions.
    pub violations: Vec<(Kind, String)>,
    /// The trace hash. It is equal in two runs of the same seed.
    pub trace: u64,
    /// Statistics of the run.
    pub counts: Counts,
    /// How many outcomes of each kind only an exception of the manual has allowed.
    pub allowed: BTreeMap<Kind, u64>,
    /// The longest time that the mesh has needed to be whole again after a round.
    pub converged_after: Time,
    /// What the clients of a single mesh have sent and received, and its faults.
    pub history: History,
    /// The queues that faults have hit.
    pub targets: Vec<Target>,
}

/// Executes a plan. The caller keeps `tables` for the next run.
pub fn run(plan: Plan, tables: &mut Tables) -> Outcome {
    let mut world = World::new(plan, std::mem::take(tables));
    let converged_after = world.execute().unwrap_or_default();
    let plan = world.plan.clone();
    let mut outcome = world.outcome(converged_after, tables);
    let trial = trial::run(plan, tables);
    outcome.violations.extend(trial.violations);
    outcome.counts.judged = trial.counts.judged;
    outcome.trace ^= trial.trace;
    outcome
}

impl World {
    /// Ends the run, and returns the cache of tables to its owner.
    pub(super) fn outcome(mut self, converged_after: Time, tables: &mut Tables) -> Outcome {
        *tables = std::mem::take(&mut self.tables);
        Outcome {
            trace: self.trace_hash(),
            counts: self.watch.counts,
            allowed: self.watch.verdict.allowed,
            violations: self.watch.verdict.violations,
            converged_after,
            history: self.watch.history,
            targets: self.watch.targets,
        }
    }

    /// Starts all nodes. Returns whether they form one mesh in time.
    pub fn start_mesh(&mut self) -> bool {
        for host in 0..self.plan.nodes as u16 {
            let most = if self.plan.is_large() { 50 } else { 500 };
            let pause = self.dice.time(Time::ZERO, Duration::from_millis(most));
            self.run(pause);
            self.start(HostId(host), false);
        }
        // A node accepts clients only when it is ready.
        let is_ready = |world: &Self| world.ready().len() == world.plan.nodes;
        if !self.run_until(START, |it| it.is_one_mesh().is_none() && is_ready(it)) {
            let why = self.is_one_mesh().unwrap_or_default();
            self.watch
                .report(Kind::NotConverged, format!("at the start: {why}"));
            return false;
        }
        self.end_round();
        true
    }

    /// Starts all nodes and their clients. Returns whether they form one mesh in time.
    pub fn begin(&mut self) -> bool {
        if !self.start_mesh() {
            return false;
        }
        self.open_all_programs();
        true
    }

    pub(super) fn open_all_programs(&mut self) {
        self.fill_backlog();
        for id in self.ids() {
            if self.has_clients(id) {
                self.open_programs(id);
                self.open_jobs(id);
            }
        }
        self.open_acked_publishers();
        self.open_writers();
        self.open_applications();
    }

    /// Whether the host of a process runs clients from the start.
    pub(super) fn has_clients(&self, id: ProcessId) -> bool {
        self.plan.has_clients(self.processes[&id].host)
    }

    /// Returns the longest recovery. A run that gets stuck is not judged.
    fn execute(&mut self) -> Option<Time> {
        self.begin().then_some(())?;
        let mut slowest = Time::ZERO;
        for round in 1..=self.plan.rounds {
            slowest = slowest.max(self.run_round(round == self.plan.rounds)?);
        }
        if let Some(time) = self.plan.groups.long_cut {
            slowest = slowest.max(self.run_long_cut(time)?);
        }
        self.finish().map(|()| slowest)
    }

    /// Lets the clients finish all work in a repaired mesh, and judges the run.
    pub fn finish(&mut self) -> Option<()> {
        if self.plan.tasks.has_slow_repeats {
            // A finished task that has returned is delivered again meanwhile.
            self.run(self.plan.tasks.time);
        }
        self.wind_down_programs();
        self.await_idle("after the faults")?;
        // Circuit breakers close, and sessions with dead nodes end.
        self.run(REPAIR);
        self.await_idle("after the faults")?;
        self.watch.history.quiet_from = Some(self.now);
        self.final_round();
        self.await_idle("at the end")?;
        for data in self.processes.values().flat_map(|it| &it.data) {
            (self.watch).check_counters(data.process, &data.core.router().stats());
        }
        self.list_dead_letters();
        self.squeeze();
        self.read_values();
        self.read_backlog();
        self.finish_applications();
        self.watch.judge();
        Some(())
    }

    fn await_idle(&mut self, when: &str) -> Option<()> {
        let limit = self.time_to_move();
        if self.run_until(limit, |world| world.pending_work().is_none()) {
            return Some(());
        }
        let why = self.pending_work().unwrap_or_default();
        (self.watch).report(Kind::NotConverged, format!("{when}: {why}"));
        None
    }

    /// Publishes once more on every topic from every node. Now each message must arrive.
    fn final_round(&mut self) {
        for _ in 0..3 {
            for id in self.ready() {
                self.with_data(id, |data, now, outside| {
                    let topics: Vec<usize> = (0..TOPICS.len()).collect();
                    for publisher in data.publishers.values_mut() {
                        publisher.publish(&topics, &mut data.core, now, outside);
                    }
                    data.each_program(now, outside, |program, node| program.send_final_round(node));
                });
            }
            self.send_final_round_of_applications();
            self.run(Duration::from_millis(20));
        }
    }

    fn wind_down_programs(&mut self) {
        self.quiet = true;
        for id in self.ids() {
            self.with_data(id, |data, now, _| {
                for subscriber in data.subscribers.values_mut() {
                    subscriber.read_at_full_speed(now);
                }
                for publisher in data.publishers.values_mut() {
                    publisher.stop();
                }
                for program in data.programs.values_mut() {
                    program.wind_down(now);
                }
            });
        }
        let mut ready = self.ready();
        if self.plan.is_large() {
            // Only the owner of a paused queue can resume it.
            for id in ready.split_off(CLIENT_HOSTS.min(ready.len())) {
                self.open_pauser(id);
            }
        }
        for id in ready {
            self.open_finishers(id);
        }
    }

    /// Returns what is not done yet, or `None` if the mesh is idle and complete.
    pub fn pending_work(&mut self) -> Option<String> {
        if let Some(why) = self.is_one_mesh() {
            return Some(why);
        }
        for process in self.processes.values() {
            if let Some(why) = process.data.as_ref().and_then(|it| it.pending_work()) {
                return Some(format!("{}: {why}{}", process.name, self.describe_tasks()));
            }
        }
        self.applications.pending_work()
    }

    /// Returns how the nodes disagree about the members, or `None` if they agree.
    pub fn is_one_mesh(&self) -> Option<String> {
        let mut nonces: BTreeMap<NodeId, u64> = BTreeMap::new();
        for process in self.processes.values() {
            let me = process.gossiper.machine.me();
            if nonces.insert(process.node, me.nonce).is_some() {
                return Some(format!("two processes of {}", process.name));
            }
            if !me.in_view() && (me.leaving || me.standby() != Some(Standby::Weightless)) {
                return Some(format!("{} is no owner: {:?}", process.name, me.role()));
            }
        }
        let mut hashes = self.processes.values().map(|it| {
            let data = it.data.as_ref();
            data.map_or_else(
                || it.gossiper.machine.view_hash(),
                |data| data.view.ring_hash,
            )
        });
        let first = hashes.next();
        if hashes.any(|hash| Some(hash) != first) {
            return Some(format!("views differ: {}", self.describe()));
        }
        let mut wrong = self
            .processes
            .values()
            .filter_map(|process| wrong_member(process, &nonces));
        wrong.next()
    }

    /// The members that each process knows, as text.
    pub fn describe(&self) -> String {
        let line = |process: &Process| {
            let machine = &process.gossiper.machine;
            let held = machine.members().map(|known| {
                let it = known.member;
                let in_view = if it.in_view() { "" } else { "!" };
                let state = format!("{:?}", it.state);
                format!("{}{}{in_view}.{}", it.name, &state[..1], it.incarnation)
            });
            let held: Vec<String> = held.collect();
            let (hash, followed) = (machine.view_hash(), &process.data);
            let followed = followed.as_ref().map_or(0, |data| data.view.ring_hash);
            format!(
                "\n  {} view {hash:016x} ring {followed:016x}: {}",
                process.name,
                held.join(" ")
            )
        };
        self.processes.values().map(line).collect()
    }

    /// Checks that nothing exceeds its limit.
    pub fn check_bounds(&mut self) {
        let mut grown = Vec::new();
        // In the last round, all nodes publish on all topics at once.
        let burst = self.plan.burst.max(TOPICS.len());
        let budget = self.plan.node_budget + burst * BURST_BYTES;
        for (id, process) in &self.processes {
            let Some(data) = &process.data else { continue };
            let stats = data.core.router().stats();
            // The last record that fits into a queue may exceed its limit.
            let queue = self.plan.queue.bytes + self.plan.window.max(1 << 18);
            // Topics with a rule have their own queue.
            let queue = queue * (1 + self.plan.queue_rules.len());
            let queues = if self.plan.may_block() {
                usize::MAX
            } else {
                // The clients of a script are not listed, and hardly fill one queue together.
                queue
                    * (data.subscribers.len() + data.programs.len() + data.sessions.count()).max(1)
            };
            let limits = [
                ("undone bytes", stats.undone_bytes, budget),
                (
                    "unacked bytes",
                    stats.unacked_bytes,
                    budget * self.plan.hosts * 2,
                ),
                ("queued bytes", stats.queued_bytes, queues),
                ("origins", stats.origins, self.started_processes()),
                (
                    "members",
                    process.gossiper.machine.members().count(),
                    self.plan.hosts,
                ),
            ];
            for (what, is, most) in limits {
                if is > most {
                    grown.push(format!("{id:?}: {is} {what}, at most {most}"));
                }
            }
        }
        for text in grown {
            self.watch.report(Kind::Unbounded, text);
        }
    }

    /// A process is killed.
    pub fn kill(&mut self, id: ProcessId) {
        self.end(id, Ended::Crashed);
    }
}

fn wrong_member(process: &Process, nonces: &BTreeMap<NodeId, u64>) -> Option<String> {
    let members = || process.gossiper.machine.members().map(|known| known.member);
    let name = &process.name;
    for member in members() {
        let alive = nonces.get(&member.id) == Some(&member.nonce);
        if alive && member.state != State::Alive {
            return Some(format!(
                "{name} reports {} as {:?}",
                member.name, member.state
            ));
        }
        if !alive && member.is_live() {
            return Some(format!(
                "{name} reports an old process of {} as alive",
                member.name
            ));
        }
    }
    let held = members()
        .filter(|member| nonces.contains_key(&member.id))
        .count();
    (held < nonces.len()).then(|| format!("{name} knows {held} live members of {}", nonces.len()))
}
