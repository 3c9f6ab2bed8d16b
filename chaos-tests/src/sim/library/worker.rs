//! A worker that follows the rules of docs/design/clients.md. It moves between nodes with its jobs,
//! and is deployed anew from time to time.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::connection::Notice;
use super::link::{Event, Link};
use super::role::{Role, Work};
use super::{Context, Part};
use crate::sim::Time;
use crate::sim::patterns::groups::FINAL_CREDIT;
use crate::sim::watch::ClientAt;

const REGISTER_EVERY: Time = Time::from_secs(1);
const PROGRESS_EVERY: Time = Time::from_millis(250);

/// The `done` and `reject` of this time are repeated when their node is lost.
const REPEAT_TIME: Time = Time::from_secs(10);

/// The mean time between two deployments.
const DEPLOY_EVERY: Time = Time::from_secs(60);

/// Some jobs take this mean time, so that they outlast their connection.
const LONG_JOB: Time = Time::from_secs(2);
const LONG_JOBS: f64 = 0.03;

/// How a worker handles its jobs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Handler {
    pub(super) role: Role,
    pub(super) concurrency: usize,
    /// The mean time of a job.
    pub(super) time: Time,
    /// The share of the jobs that fail.
    pub(super) failures: f64,
    /// The share of the tasks that it rejects.
    pub(super) rejections: f64,
}

/// What the node of a connection knows of the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Unknown,
    Joined,
    /// It has left, and jobs may still be on their way.
    Syncing,
    Left,
}

#[derive(Debug)]
struct Job {
    /// With the latest redelivery mark.
    id: Bytes,
    work: Work,
    /// The connection for its reports. Without one, they go to the current connection.
    connection: Option<ClientAt>,
    done_at: Time,
    /// Whether its request is given up then, at the timeout of its caller.
    expires: bool,
}

/// A `done` or a `reject`, which is safe to repeat.
struct Report {
    frames: Vec<Bytes>,
    /// The connection that has carried it, unless it has to be sent again.
    connection: Option<ClientAt>,
    at: Time,
}

pub(super) struct Worker {
    link: Link,
    handler: Handler,
    standings: BTreeMap<ClientAt, Standing>,
    jobs: Vec<Job>,
    reports: Vec<Report>,
    register_at: Time,
    progress_at: Time,
    deploy_at: Time,
}

impl Worker {
    pub(super) fn new(link: Link, handler: Handler) -> Self {
        Self {
            link,
            handler,
            standings: BTreeMap::new(),
            jobs: Vec::new(),
            reports: Vec::new(),
            register_at: Time::ZERO,
            progress_at: Time::ZERO,
            deploy_at: Time::MAX,
        }
    }

    fn handle(&mut self, event: Event, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        match event {
            Event::Connected(client) => {
                self.standings.insert(client, Standing::Unknown);
                self.register_at = now;
                self.progress_at = now;
                self.deploy_at = now + context.outside.dice.wait(DEPLOY_EVERY);
            }
            Event::Retired(client, notice) => {
                self.leave(client, notice, context);
                if notice == Notice::Unreachable {
                    self.move_tasks(client);
                }
            }
            Event::Lost(client, _) => {
                self.standings.remove(&client);
                self.move_tasks(client);
                // A request ends with the connection of its worker.
                self.jobs.retain(|it| it.connection != Some(client));
            }
            Event::Message(client, frames) => {
                let taken = self.take(client, &frames, context);
                context.expect(taken, client, &frames);
            }
        }
    }

    /// Reclaims the tasks of a connection at the next node, and repeats its last reports there.
    fn move_tasks(&mut self, from: ClientAt) {
        for job in &mut self.jobs {
            let is_task = matches!(job.work, Work::Task(_));
            job.connection.take_if(|it| *it == from && is_task);
        }
        for report in &mut self.reports {
            report.connection.take_if(|it| *it == from);
        }
    }

    fn join(&mut self, client: ClientAt, context: &mut Context<'_, '_>) {
        let role = self.handler.role;
        let concurrency = match context.is_quiet {
            true => FINAL_CREDIT as usize,
            false => self.handler.concurrency,
        };
        let is_known = self.standings.get(&client) == Some(&Standing::Joined);
        let has_room = self.jobs.len() < concurrency;
        let is_needed = match role {
            Role::Queue(_) => false,
            Role::Group(_) => !is_known,
            Role::Service(_) => true,
        };
        if !has_room && !is_needed {
            return;
        }

        if !is_known {
            self.standings.insert(client, Standing::Joined);
            role.record_change(client, true, context.outside.watch);
        }
        let connections = self.jobs.iter().filter_map(|it| it.connection);
        let elsewhere = connections.filter(|it| *it != client).count();
        let credit = concurrency.saturating_sub(elsewhere).max(1).to_string();
        self.link.send(client, &role.joining(&credit), context);
        self.register_at = context.outside.now + REGISTER_EVERY;
    }

    fn leave(&mut self, client: ClientAt, notice: Notice, context: &mut Context<'_, '_>) {
        if self.standings.get(&client) != Some(&Standing::Joined) {
            self.standings.insert(client, Standing::Left);
            return;
        }
        let role = self.handler.role;
        role.record_change(client, false, context.outside.watch);
        if notice != Notice::Leaving {
            self.link.send(client, &role.leaving(), context);
        }
        self.link.send(client, &[b"$zmesh.sync", b"1"], context);
        self.standings.insert(client, Standing::Syncing);
    }

    fn take(
        &mut self,
        client: ClientAt,
        frames: &[Bytes],
        context: &mut Context<'_, '_>,
    ) -> Option<()> {
        let standing = self.standings.get_mut(&client)?;
        match (&frames[0][..], self.handler.role) {
            (b"$zmesh.synced", _) => *standing = Standing::Left,
            (b"$zmesh.subscribed", Role::Group(share)) => {
                context.outside.watch.joined(client, share);
            }
            (b"$zmesh.error", _) => {
                let id = frames.get(3).filter(|_| frames[1] == "time_limit")?;
                if self.jobs.extract_if(.., |it| it.id == id).count() > 0 {
                    (self.link).send(client, &[b"$zmesh.failed", id, b"too long"], context);
                }
            }
            // No job may follow the answer to a sync.
            _ if *standing == Standing::Left => return None,
            (_, role) => {
                let work = role.record_delivery(client, frames, context.outside.watch)?;
                self.begin(client, frames[0].clone(), work, context);
            }
        }
        Some(())
    }

    fn begin(&mut self, client: ClientAt, id: Bytes, work: Work, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        let dice = &mut *context.outside.dice;
        if let Work::Task(task) = work {
            context.outside.watch.expects_report(&id, task);
            if let Some(job) = self.jobs.iter_mut().find(|it| is_same_task(&it.id, &id)) {
                job.id = id;
                job.connection = Some(client);
                return;
            }
            (self.reports).retain(|it| !is_same_task(&it.frames[1], &id));
            if !context.is_quiet && dice.chance(self.handler.rejections) {
                let frames = vec!["$zmesh.reject".into(), id, "invalid".into()];
                return self.report(client, frames, context);
            }
        }

        let mean = match dice.chance(LONG_JOBS) {
            true => LONG_JOB,
            false => self.handler.time,
        };
        let time = dice.wait(mean);
        let (id, timeout) = split_timeout(id);
        self.jobs.push(Job {
            id,
            work,
            connection: Some(client),
            done_at: now + time.min(timeout),
            expires: timeout < time,
        });
    }

    fn report(&mut self, client: ClientAt, frames: Vec<Bytes>, context: &mut Context<'_, '_>) {
        let parts = Vec::from_iter(frames.iter().map(Bytes::as_ref));
        self.link.send(client, &parts, context);
        self.reports.push(Report {
            frames,
            connection: Some(client),
            at: context.outside.now,
        });
    }

    fn repeat_reports(&mut self, client: ClientAt, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        (self.reports).retain(|it| it.connection.is_none() || now < it.at + REPEAT_TIME);
        let lost = Vec::from_iter(self.reports.extract_if(.., |it| it.connection.is_none()));
        for report in lost {
            self.report(client, report.frames, context);
        }
    }

    /// Ends the jobs that are due, and reports the progress of the other tasks.
    fn advance_jobs(&mut self, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        let reports_progress = now >= self.progress_at;
        if reports_progress {
            self.progress_at = now + PROGRESS_EVERY;
        }

        for job in std::mem::take(&mut self.jobs) {
            match job.connection.or(self.link.current()) {
                Some(client) if now >= job.done_at || context.is_quiet => {
                    self.end(job, client, context);
                    continue;
                }
                Some(client) if reports_progress && matches!(job.work, Work::Task(_)) => {
                    (self.link).send(client, &[b"$zmesh.working", &job.id], context);
                }
                _ => {}
            }
            self.jobs.push(job);
        }
    }

    fn end(&mut self, job: Job, client: ClientAt, context: &mut Context<'_, '_>) {
        let dice = &mut *context.outside.dice;
        let fails = !context.is_quiet && dice.chance(self.handler.failures);
        let frames: &[&[u8]] = match &job.work {
            Work::Request(_) if job.expires && !context.is_quiet => &[b"$zmesh.expired", &job.id],
            Work::Request(_) if fails => &[b"$zmesh.fail-request", &job.id, b"no"],
            Work::Request(reply) => &[&job.id, reply],
            Work::Task(_) if fails && dice.chance(0.5) => &[b"$zmesh.failed", &job.id, b"no"],
            Work::Task(_) if fails => &[b"$zmesh.retry", &job.id, b"500", b"later"],
            Work::Task(_) => {
                return self.report(client, vec!["$zmesh.done".into(), job.id], context);
            }
        };
        self.link.send(client, frames, context);
    }
}

/// Reads the first frame of a job. That of a request with a deadline is `ID TIMEOUT DEADLINE`.
fn split_timeout(head: Bytes) -> (Bytes, Time) {
    let mut words = head.split(|it| *it == b' ');
    let id = head.slice_ref(words.next().unwrap_or_default());
    let milliseconds = words
        .next()
        .and_then(|it| str::from_utf8(it).ok()?.parse().ok());
    (id, milliseconds.map_or(Time::MAX, Time::from_millis))
}

/// Whether two ids differ only in their redelivery marks.
fn is_same_task(one: &[u8], other: &[u8]) -> bool {
    let is_dot = |it: &u8| *it == b'.';
    one.split(is_dot).next() == other.split(is_dot).next()
}

impl Part for Worker {
    fn run(&mut self, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        let mut events = self.link.poll(context);
        if now >= self.deploy_at && !context.is_quiet {
            self.deploy_at = Time::MAX;
            events.extend(self.link.retire());
        }
        for event in events {
            self.handle(event, context);
        }

        self.advance_jobs(context);
        if let Some(client) = self.link.current() {
            self.repeat_reports(client, context);
            if now >= self.register_at {
                self.join(client, context);
            }
        }

        let is_done = |client| {
            self.standings.get(&client) == Some(&Standing::Left)
                && self.jobs.iter().all(|it| it.connection != Some(client))
        };
        self.link.close_retired(is_done, context);
        self.link.flush(context);
    }

    fn pending_work(&self) -> Option<String> {
        let mut standings = self.standings.iter();
        let (client, _) = standings.find(|it| *it.1 == Standing::Syncing)?;
        (!self.link.is_silent()).then(|| format!("{client:?} has no answer to its sync"))
    }

    fn crash(&mut self, context: &mut Context<'_, '_>) {
        self.link.crash(context);
    }
}
