//! Work queues for real jobs: pushers with acks and delays, workers that report progress, and
//! operators who purge. Pushers and workers move to another node when theirs is gone.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::acked::answer_of;
use super::job_control::{Control, fail_in_outage};
use super::purges::Purger;
use super::tasks::{QUEUES, TaskPlan};
use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::process::ProcessId;
use crate::sim::tags::Tag;
use crate::sim::world::World;

/// A pusher resends after this time without an ack, and gives up before nodes forget its ids.
const RESEND_AFTER: Time = Time::from_secs(3);
const GIVE_UP: Time = Time::from_secs(45);

const MAX_UNACKED: usize = 20;
const MAX_DELAY: Time = Time::from_secs(10);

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
        if !node.core.may_read(node.client) {
            return;
        }
        let (now, dice) = (node.outside.now, &mut node.outside.dice);
        let queue = dice.below(QUEUES.len());
        let delay = match dice.chance(0.3) {
            true => Time::from_millis(dice.between(1, MAX_DELAY.as_millis() as u64)),
            false => Time::ZERO,
        };
        let tag = (node.outside.watch).pushes(node.at(), QUEUES[queue], true, delay);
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
        // Then it resends through another node, although nothing has failed.
        self.moves |= !self.quiet && node.outside.dice.chance(0.1);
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
        if is_resent && !node.core.may_read(node.client) {
            return;
        } else if is_resent {
            node.outside.watch.attempt(node.at(), Tag::Task(tag));
        }
        let (identity, body) = (format!("pusher {}", self.number), Tag::Task(tag).body());
        let (id, delay) = (tag.to_be_bytes(), pushed.delay.as_millis().to_string());
        let queue = QUEUES[pushed.queue].as_bytes();
        let later = [
            &b"$zmesh.push-later"[..],
            &id,
            queue,
            delay.as_bytes(),
            &body,
        ];
        match pushed.delay.is_zero() {
            true => node.send_as(identity.as_bytes(), &[b"$zmesh.push", &id, queue, &body]),
            false => node.send_as(identity.as_bytes(), &later),
        }
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (tag, is_ack) = answer_of(message, "$zmesh.pushed")?;
        self.unacked.retain(|it, _| !is_ack || *it != tag);
        (node.outside.watch).answered(node.at(), Tag::Task(tag), is_ack)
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
        let next = (!self.quiet).then_some(self.next_at);
        let again = (!self.unacked.is_empty() && !self.moves).then_some(self.resend_at);
        [next, again, self.read_at].into_iter().flatten().min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() && !self.moves {
            node.take_all(|message, node| self.take(message, node));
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
    /// Until then, it is certain to be within its time limit.
    ends_at: Time,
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
    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (id, tag) = match message {
            [id, body] => (id, node.outside.watch.given(node.at(), Some(id), body)?),
            [_, code, _, id] if code == "time_limit" && self.time_limit.is_some() => {
                self.end(id, node);
                return Some(());
            }
            _ => return None,
        };
        if self.has_outages && !self.quiet && fail_in_outage(node, id, tag) {
            return Some(());
        }
        let now = node.outside.now;
        let done_at = match self.time_limit.is_some() && node.outside.dice.chance(0.3) {
            true => Time::MAX,
            false => now + node.outside.dice.time(self.time, 3 * self.time),
        };
        self.jobs.push(Job {
            id: id.clone(),
            tag,
            done_at,
            ends_at: self
                .time_limit
                .map_or(Time::MAX, |it| now + it - self.time / 2),
        });
        self.report_at = node.now;
        Some(())
    }

    /// Ends a job whose time is up.
    fn end(&mut self, id: &Bytes, node: &mut Node<'_, '_>) {
        for job in self.jobs.extract_if(.., |it| it.id == id) {
            node.outside.watch.holds(job.tag, node.outside.now);
            node.send(&[b"$zmesh.failed", id, b"too long"]);
        }
        self.report(node);
    }

    fn report(&mut self, node: &mut Node<'_, '_>) {
        self.report_at = node.now + self.time / 8;
        let now = node.outside.now;
        for job in std::mem::take(&mut self.jobs) {
            if self.quiet || job.done_at <= now {
                node.outside.watch.holds(job.tag, now);
                node.outside.watch.finished(job.tag);
                node.send(&[b"$zmesh.done", &job.id]);
                continue;
            }
            let until = job.ends_at.min(now + self.time / 2);
            node.outside.watch.holds(job.tag, until);
            node.send(&[b"$zmesh.working", &job.id]);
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
        node.outside.watch.churn(node.at());
        self.report(node);
    }

    fn deadline(&self) -> Option<Time> {
        let report = (!self.jobs.is_empty()).then_some(self.report_at);
        report.into_iter().chain(self.read_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.read_at.take().is_some() {
            node.take_all(|message, node| self.take(message, node));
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
        self.open_program(at, Box::new(Purger::new()));
        self.open_pauser(at);
    }
}
