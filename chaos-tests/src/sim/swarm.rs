//! A run: a phase with faults, and then one without, in which the mesh must recover without help.

use std::collections::BTreeMap;
use std::time::Duration;

use zmesh_core::mesh::ClientId;
use zmesh_core::pubsub::{DropReason, Stats};
use zmesh_gossip::{Member, NodeId, Standby, State};

use super::Time;
use super::clients::TOPICS;
use super::network::HostId;
use super::plan::Plan;
use super::process::{Process, ProcessId};
use super::tables::Tables;
use super::trial;
use super::watch::{Counts, Ended, Kind, Planted, Tally};
use super::world::World;

/// Maximum time until nodes that start together have joined each other.
const START: Time = Duration::from_secs(40);
/// Maximum time until the mesh has recovered from all faults and has delivered all messages.
pub const CONVERGENCE: Time = Duration::from_secs(60);
/// For this long after the faults, a node may still learn that other nodes have ended their session
/// with it, because it was paused or unreachable.
const AFTERMATH: Time = Duration::from_secs(30);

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
    /// How often each excuse applied.
    pub tally: Tally,
    /// Time that the mesh needed to recover from the faults.
    pub converged_after: Time,
}

/// Executes a plan. The caller keeps `tables` for the next run.
pub fn run(plan: Plan, tables: &mut Tables) -> Outcome {
    let mut world = World::new(plan, std::mem::take(tables));
    let mut converged_after = Time::ZERO;
    if world.begin() {
        world.begin_trouble();
        let trouble = world.plan.trouble;
        world.run(trouble);
        converged_after = world.recover();
    }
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
            tally: self.watch.tally,
            violations: self.watch.violations,
            converged_after,
        }
    }

    /// Starts all nodes. Returns whether they form one mesh in time.
    pub fn start_mesh(&mut self) -> bool {
        for host in 0..self.plan.nodes as u16 {
            let most = if self.plan.nodes > 20 { 50 } else { 500 };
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
        true
    }

    /// Starts all nodes and their clients. Returns whether they form one mesh in time.
    pub fn begin(&mut self) -> bool {
        if !self.start_mesh() {
            return false;
        }
        for id in self.ids() {
            self.open_programs(id);
            self.open_jobs(id);
        }
        self.open_acked_publishers();
        self.open_writers();
        true
    }

    /// Ends the faults. Returns the time until the mesh has recovered.
    fn recover(&mut self) -> Time {
        self.end_trouble();
        let ended = self.end_one();
        let stopped = self.now;
        self.wind_down_programs();
        let well = |world: &mut Self| world.pending_work().is_none();
        let mended = self
            .run_until(CONVERGENCE, well)
            .then(|| self.now - stopped);
        // Get the reason now, because it may have disappeared by the time of the report.
        let late = self.pending_work();
        self.run((stopped + AFTERMATH).saturating_sub(self.now));
        self.watch.note_recovered();
        match self.plan.planted {
            Some(Planted::RaisedByOther) => self.plant(None),
            Some(Planted::Resurrection) => self.plant(ended),
            _ => {}
        }
        self.run(Duration::from_secs(1));
        let (Some(mended), true) = (mended, self.run_until(START, well)) else {
            let why = self.pending_work().or(late).unwrap_or_default();
            self.watch.report(Kind::NotConverged, why);
            return self.now - stopped;
        };
        self.check_at_rest();
        self.final_round();
        mended
    }

    /// Publishes once more on every topic from every node. Now each message must arrive.
    fn final_round(&mut self) {
        self.watch.forget_promises();
        let superseded = self.superseded_values();
        if self.plan.planted == Some(Planted::LateCut) {
            for (from, to) in self.paths_of(HostId(0)) {
                self.net.path(from, to).open = false;
            }
        }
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
            self.run(Duration::from_millis(20));
        }
        if self.run_until(CONVERGENCE, |world| world.pending_work().is_none()) {
            self.check_at_rest();
            self.watch.check_topic_order();
            self.watch.check_values();
            if self.superseded_values() > superseded {
                let text = "a whole mesh has skipped a new value".into();
                self.watch.report(Kind::SkippedValue, text);
            }
            self.squeeze();
            self.check_state();
        } else {
            let why = self.pending_work().unwrap_or_default();
            self.watch
                .report(Kind::NotConverged, format!("at the end: {why}"));
        }
    }

    fn superseded_values(&self) -> u64 {
        let all = self.processes.values().filter_map(|it| it.data.as_ref());
        all.map(|it| it.core.router().stats().superseded_messages)
            .sum()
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
        for id in self.ready() {
            self.open_finishers(id);
        }
    }

    /// Planted bug: a node ends permanently, and is later reported as alive.
    fn end_one(&mut self) -> Option<Member> {
        if self.plan.planted != Some(Planted::Resurrection) {
            return None;
        }
        let (id, process) = self.processes.last_key_value()?;
        let (id, record) = (*id, process.gossiper.machine.me().clone());
        self.kill(id);
        Some(record)
    }

    fn check_at_rest(&mut self) {
        let mut dropped: BTreeMap<(ProcessId, ClientId), u64> = BTreeMap::new();
        let mut stats = Vec::new();
        for (id, process) in &self.processes {
            let Some(data) = &process.data else { continue };
            stats.push((*id, data.core.router().stats(), data.delivered()));
            for client in data.subscribers.keys() {
                let drops = data.core.router().client_stats(*client);
                let drops = drops.map_or(0, |stats| stats.dropped_messages);
                dropped.insert((*id, *client), drops);
            }
        }
        let unreached = stats.iter().map(|(_, stats, _)| unreached(stats));
        let unreached = unreached.sum::<u64>() + self.unreached_before;
        for (id, stats, delivered) in stats {
            self.watch.check_counts(id, &stats, delivered);
        }
        self.watch.check_losses(&dropped, unreached);
        self.check_patterns();
    }

    /// Returns what is not done yet, or `None` if the mesh is idle and complete.
    pub fn pending_work(&mut self) -> Option<String> {
        if let Some(why) = self.is_one_mesh() {
            return Some(why);
        }
        for (id, process) in &self.processes {
            let Some(data) = &process.data else { continue };
            let pending_work = data.pending_work();
            let dropped = |client| {
                let stats = data.core.router().client_stats(client);
                stats.is_some_and(|stats| stats.dropped_messages > 0)
            };
            let waits = || self.watch.waits_for_ready(*id, dropped);
            if let Some(why) = pending_work.or_else(waits) {
                return Some(format!("{}: {why}{}", process.name, self.describe_tasks()));
            }
        }
        None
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
                queue * (data.subscribers.len() + data.programs.len()).max(1)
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
        self.check_requests();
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

/// Messages that were dropped because an interested node was unreachable.
pub fn unreached(stats: &Stats) -> u64 {
    use DropReason::{InterestUnknown, PassedOver, Unreachable};
    let reasons = [Unreachable, PassedOver, InterestUnknown];
    reasons.map(|it| stats.dropped[it as usize]).iter().sum()
}
