//! Work queues for real jobs: pushers with acks and delays, workers that report progress, and
//! operators who purge. Pushers and workers move to another node when theirs is gone.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_core::mesh::ClientId;
use zmesh_core::queues::Operation;

use super::job_control::{Control, fail_in_outage};
use super::tasks::{QUEUES, TaskPlan};
use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::process::ProcessId;
use crate::sim::watch::Planted;
use crate::sim::world::World;

/// A pusher resends after this time without an ack, and gives up before nodes forget its ids.
const RESEND_AFTER: Time = Time::from_secs(3);
const GIVE_UP: Time = Time::from_secs(45);

const MAX_UNACKED: usize = 20;
const MAX_DELAY: Time = Time::from_secs(10);

/// A worker must learn within this time that its job has exceeded the time limit.
const GRACE: Time = Time::from_secs(10);

/// Mean time between two purges of an operator.
const PURGE_EVERY: Time = Time::from_secs(10);

#[derive(Clone, Copy)]
struct Pushed {
    queue: usize,
    delay: Time,
    at: Time,
}

/// A client that pushes with acks.
struct AckedPusher {
    number: u32,
    plan: TaskPlan,
    /// The tasks without an ack, by tag.
    unacked: BTreeMap<u32, Pushed>,
    next_at: Time,
    resend_at: Time,
    read_at: Option<Time>,
    moves: bool,
    quiet: bool,
}

impl AckedPusher {
    fn push(&mut self, node: &mut Node<'_, '_>) {
        let (now, dice) = (node.outside.now, &mut node.outside.dice);
        let queue = dice.below(QUEUES.len());
        let delay = match dice.chance(0.3) {
            true => Time::from_millis(dice.between(1, MAX_DELAY.as_millis() as u64)),
            false => Time::ZERO,
        };
        let watch = &mut node.outside.watch;
        let tag = watch.pushes_acked(node.process, self.number, queue, delay);
        let pushed = Pushed {
            queue,
            delay,
            at: now,
        };
        if self.unacked.is_empty() {
            self.resend_at = node.now + RESEND_AFTER;
        }
        self.unacked.insert(tag, pushed);
        self.send(tag, pushed, false, node);
        if node.outside.dice.chance(0.2) {
            self.send(tag, pushed, true, node);
        }
    }

    fn resend(&mut self, node: &mut Node<'_, '_>) {
        self.resend_at = node.now + RESEND_AFTER;
        self.unacked
            .retain(|_, it| node.outside.now < it.at + GIVE_UP);
        for (tag, pushed) in &self.unacked {
            self.send(*tag, *pushed, true, node);
        }
    }

    fn send(&self, tag: u32, pushed: Pushed, is_resent: bool, node: &mut Node<'_, '_>) {
        let planted = node.outside.watch.planted;
        let is_stranger = is_resent && planted == Some(Planted::SecondTask);
        let identity = format!("pusher {} {is_stranger}", self.number);
        let delay = match planted {
            Some(Planted::EarlyTask) => pushed.delay / 2,
            Some(Planted::LateTask) if tag.is_multiple_of(2) => pushed.delay * 2,
            _ => pushed.delay,
        };
        let (id, delay) = (tag.to_be_bytes(), delay.as_millis().to_string());
        let queue = QUEUES[pushed.queue].as_bytes();
        let numbered = |node: &Node<'_, '_>| {
            let stats = node.core.queues().stats();
            stats.taken + stats.uncommitted as u64
        };
        let before = numbered(node);
        if node.core.may_read(node.client) {
            let later = [&b"$zmesh.push-later"[..], &id, queue, delay.as_bytes(), &id];
            match pushed.delay.is_zero() {
                true => node.send_as(identity.as_bytes(), &[b"$zmesh.push", &id, queue, &id]),
                false => node.send_as(identity.as_bytes(), &later),
            }
        }
        if numbered(node) > before {
            node.outside.watch.accepted(node.process, tag, is_resent);
        }
    }

    fn read(&mut self, node: &mut Node<'_, '_>) {
        for parts in node.receive() {
            let watch = &mut node.outside.watch;
            match &parts[..] {
                [verb, id] if verb == "$zmesh.pushed" && id.len() == 4 => {
                    let tag = id.iter().fold(0, |tag, byte| tag << 8 | u32::from(*byte));
                    self.unacked.remove(&tag);
                    watch.push_acked(tag);
                }
                [_, code, _, _] if code == "busy" || code == "timeout" => {}
                _ => watch.refused(node.process, &format!("{parts:?}")),
            }
        }
    }
}

impl Program for AckedPusher {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.moves, self.read_at, self.next_at) = (false, None, node.now);
        self.resend(node);
    }

    fn deadline(&self) -> Option<Time> {
        let next = Some(self.next_at).filter(|_| !self.quiet);
        let again = Some(self.resend_at).filter(|_| !self.unacked.is_empty() && !self.moves);
        [next, again, self.read_at].into_iter().flatten().min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            self.read(node);
        }
        if !self.unacked.is_empty() && self.resend_at <= node.now && !self.moves {
            self.moves = node.outside.dice.chance(0.5);
            if !self.moves {
                self.resend(node);
            }
        }
        if !self.quiet && self.next_at <= node.now {
            self.next_at = node.now + node.outside.dice.wait(self.plan.push_every);
            if self.unacked.len() < MAX_UNACKED {
                self.push(node);
            }
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
        self.unacked.clear();
    }

    fn send_final_round(&mut self, node: &mut Node<'_, '_>) {
        self.push(node);
    }

    fn switches_node(&self) -> bool {
        self.moves
    }

    fn outlives_connection(&self) -> bool {
        true
    }
}

/// A task that takes longer than the queue's `time`.
struct Job {
    id: Bytes,
    tag: u32,
    /// In the time of the world, because each node has its own clock.
    done_at: Time,
    /// When it began, until it is reported as too long.
    began_at: Option<Time>,
    /// The connection that received it.
    worker: (ProcessId, ClientId),
}

/// A worker that reports progress on one job at a time.
struct LongWorker {
    queue: usize,
    time: Time,
    time_limit: Option<Time>,
    has_outages: bool,
    jobs: Vec<Job>,
    is_registered: bool,
    report_at: Time,
    read_at: Option<Time>,
    quiet: bool,
}

impl LongWorker {
    fn read(&mut self, node: &mut Node<'_, '_>) {
        for parts in node.receive() {
            let (watch, worker) = (&mut node.outside.watch, (node.process, node.client));
            let tag = match &parts[..] {
                [id, body] => watch.given(worker, id, body),
                [_, code, _, id] if code == "time_limit" && self.time_limit.is_some() => {
                    self.end(id, node);
                    continue;
                }
                _ => None,
            };
            let Some(tag) = tag else {
                watch.refused(node.process, &format!("{parts:?}"));
                continue;
            };
            if self.has_outages && !self.quiet && fail_in_outage(node, &parts[0], tag) {
                continue;
            }
            let done_at = match self.time_limit.is_some() && node.outside.dice.chance(0.3) {
                true => Time::MAX,
                false => node.outside.now + node.outside.dice.time(self.time, 3 * self.time),
            };
            let id = parts[0].clone();
            self.jobs.push(Job {
                id,
                tag,
                done_at,
                began_at: Some(node.outside.now),
                worker,
            });
            self.report_at = node.now;
        }
    }

    /// Ends a job whose time is up.
    fn end(&mut self, id: &Bytes, node: &mut Node<'_, '_>) {
        if node.outside.watch.planted == Some(Planted::EndlessJob) {
            return;
        }
        for job in self.jobs.extract_if(.., |it| it.id == id) {
            node.outside
                .watch
                .failed((node.process, node.client), job.tag);
            node.send(&[b"$zmesh.failed", id, b"too long"]);
        }
        self.report(node);
    }

    fn report(&mut self, node: &mut Node<'_, '_>) {
        self.report_at = node.now + self.time / 8;
        let (now, worker) = (node.outside.now, (node.process, node.client));
        for mut job in std::mem::take(&mut self.jobs) {
            if self.quiet || job.done_at <= now {
                node.outside.watch.job_done(worker, job.tag);
                node.send(&[b"$zmesh.done", &job.id]);
                continue;
            }
            node.outside
                .watch
                .job_reported(node.process, job.tag, self.time, self.time_limit);
            if let Some(limit) = self.time_limit
                && job.began_at.is_some_and(|at| now > at + limit + GRACE)
                && now > node.outside.watch.resumed_at(node.process) + GRACE
                && let Some(began_at) = job.began_at.take()
            {
                node.outside
                    .watch
                    .job_overran(job.tag, began_at, job.worker == worker);
            }
            if node.outside.watch.planted != Some(Planted::LostProgress) {
                node.send(&[b"$zmesh.working", &job.id]);
            }
            self.jobs.push(job);
        }
        if self.jobs.is_empty() && !std::mem::replace(&mut self.is_registered, true) {
            node.send(&[b"$zmesh.work", QUEUES[self.queue].as_bytes(), b"1"]);
        }
    }
}

impl Program for LongWorker {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.is_registered, self.read_at) = (false, None);
        self.report(node);
    }

    fn deadline(&self) -> Option<Time> {
        let report = Some(self.report_at).filter(|_| !self.jobs.is_empty());
        report.into_iter().chain(self.read_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            self.read(node);
        }
        if !self.jobs.is_empty() && self.report_at <= node.now {
            self.report(node);
        }
    }

    fn wind_down(&mut self, now: Time) {
        (self.quiet, self.report_at) = (true, now);
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn outlives_connection(&self) -> bool {
        true
    }
}

/// Purges the queues of its node from time to time.
struct Operator(Option<Time>);

impl Program for Operator {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.0 = self
            .0
            .map(|_| node.now + node.outside.dice.wait(PURGE_EVERY));
    }

    fn deadline(&self) -> Option<Time> {
        self.0
    }

    fn wake(&mut self, _: Time) {}

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.0.is_none_or(|at| node.now < at) {
            return;
        }
        self.begin(node);
        let queue = Bytes::from_static(QUEUES[node.outside.dice.below(QUEUES.len())].as_bytes());
        let waiting = node
            .core
            .queues()
            .waiting_tasks(&queue, usize::MAX, node.now);
        let is_lost = node.outside.watch.planted == Some(Planted::LostPurge);
        if is_lost || node.core.operate(&queue, Operation::Purge, node.now).tasks > 0 {
            for task in waiting {
                node.outside.watch.purged(node.process, task.id);
            }
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.0 = None;
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl World {
    /// Connects these clients to a node, if the run has jobs.
    pub fn open_jobs(&mut self, at: ProcessId) {
        let plan = self.plan.tasks.clone();
        if !plan.has_jobs {
            return;
        }
        let pusher = AckedPusher {
            number: self.fresh() as u32,
            plan: plan.clone(),
            unacked: BTreeMap::new(),
            next_at: Time::ZERO,
            resend_at: Time::ZERO,
            read_at: None,
            moves: false,
            quiet: false,
        };
        self.open_program(at, Box::new(pusher));
        let worker = LongWorker {
            queue: self.dice.below(QUEUES.len()),
            time: plan.time,
            time_limit: plan.job_rule().time_limit,
            has_outages: plan.has(Control::Outages),
            jobs: Vec::new(),
            is_registered: false,
            report_at: Time::ZERO,
            read_at: None,
            quiet: false,
        };
        self.open_program(at, Box::new(worker));
        self.open_program(at, Box::new(Operator(Some(Time::ZERO))));
        self.open_pauser(at);
    }
}
