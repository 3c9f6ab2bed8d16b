//! The clients of a backlog. Its sender and its worker also change it while it moves.

use bytes::Bytes;

use super::{BALLAST, Backlog, PREFIX, QUEUE};
use crate::oracle::{Get, Id};
use crate::sim::Time;
use crate::sim::patterns::tasks::InFlight;
use crate::sim::patterns::{Node, Program, Socket};
use crate::sim::tags::Tag;

const MOST_UNANSWERED: usize = 32;

/// The mean time between two small messages, and for a task.
const PACE: Time = Time::from_secs(1);

/// Sends the backlog with acks. Then it adds small tasks, and overwrites some of the values.
pub(super) struct Sender {
    backlog: Backlog,
    sent: usize,
    unanswered: usize,
    next_at: Option<Time>,
    read_at: Option<Time>,
}

impl Sender {
    pub(super) fn new(backlog: Backlog) -> Self {
        Self {
            backlog,
            sent: 0,
            unanswered: 0,
            next_at: Some(Time::ZERO),
            read_at: None,
        }
    }

    fn may_send(&self, node: &mut Node<'_, '_>) -> bool {
        self.unanswered < MOST_UNANSWERED && node.core.may_read(node.client)
    }

    /// Sends a task or a value, according to this place in the backlog.
    fn send(&mut self, place: usize, ballast: &[u8], node: &mut Node<'_, '_>) {
        let (me, watch) = (node.at(), &mut node.outside.watch);
        let (verb, name, tag) = if place < self.backlog.tasks {
            let task = watch.pushes(me, QUEUE, true, Time::ZERO);
            ("$zmesh.push", QUEUE.into(), Tag::Task(task))
        } else {
            let topic = format!("{PREFIX}{place}");
            let tag = Tag::Write(watch.add_write(&topic, true, false));
            watch.attempt(me, tag);
            ("$zmesh.publish", topic, tag)
        };
        let id = serial(tag);
        node.send(&[verb.as_bytes(), &id, name.as_bytes(), &tag.body(), ballast]);
        (self.sent, self.unanswered) = (self.sent + 1, self.unanswered + 1);
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let (id, is_ack) = match message {
            [verb, _, _, id] if verb == "$zmesh.error" => (id, false),
            [verb, id, ..] if verb == "$zmesh.pushed" || verb == "$zmesh.published" => (id, true),
            _ => return None,
        };
        self.unanswered = self.unanswered.checked_sub(1)?;
        (node.outside.watch).answered(node.at(), tag_of(id)?, is_ack)
    }
}

/// The id of a command. It must not look like a body, which the harness searches for on disks.
fn serial(tag: Tag) -> Vec<u8> {
    let (Tag::Task(id) | Tag::Write(id) | Tag::Message(id) | Tag::Request(id)) = tag;
    [&[u8::from(tag == Tag::Task(id))][..], &id.to_be_bytes()].concat()
}

fn tag_of(serial: &[u8]) -> Option<Tag> {
    let (is_task, id) = serial.split_first()?;
    let tag = if *is_task == 1 { Tag::Task } else { Tag::Write };
    Some(tag(Id::from_be_bytes(id.try_into().ok()?)))
}

/// The frames before the ballast, if that is intact.
fn without_ballast(message: &[Bytes]) -> Option<&[Bytes]> {
    let (last, frames) = message.split_last()?;
    (last.is_empty() || *last == BALLAST[..]).then_some(frames)
}

impl Program for Sender {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.unanswered, self.read_at) = (0, None);
        self.next_at = self.next_at.and(Some(node.now));
    }

    fn deadline(&self) -> Option<Time> {
        self.next_at.into_iter().chain(self.read_at).min()
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        node.take_all(|message, node| self.take(message, node));
        let all = self.backlog.tasks + self.backlog.values;
        while self.sent < all && self.may_send(node) {
            self.send(self.sent, &BALLAST, node);
        }
        if self.next_at.is_some_and(|at| at <= node.now) {
            self.next_at = Some(node.now + node.outside.dice.wait(PACE));
            if self.may_send(node) {
                self.send(node.outside.dice.below(all), &[], node);
            }
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.next_at = None;
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn outlives_connection(&self) -> bool {
        true
    }

    fn needs_rules(&self) -> bool {
        true
    }
}

/// Finishes few tasks until the faults are over, and then all.
pub(super) struct Worker {
    tasks: InFlight,
    hurries: bool,
    has_credit: bool,
}

impl Worker {
    pub(super) fn new() -> Self {
        Self {
            tasks: InFlight::new(PACE, 0.0),
            hurries: false,
            has_credit: false,
        }
    }

    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let [id, body] = without_ballast(message)? else {
            return None;
        };
        let task = node.outside.watch.given(node.at(), Some(id), body)?;
        self.tasks.take(id.clone(), task, node);
        Some(())
    }
}

impl Program for Worker {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        let pace = if self.hurries { Time::ZERO } else { PACE };
        (self.tasks, self.has_credit) = (InFlight::new(pace, 0.0), false);
        node.outside.watch.churn(node.at());
        self.wake(node.now);
    }

    fn deadline(&self) -> Option<Time> {
        self.tasks.deadline()
    }

    fn wake(&mut self, now: Time) {
        self.tasks.wake(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if !std::mem::replace(&mut self.has_credit, true) {
            let credit = if self.hurries { "16" } else { "1" };
            node.send(&["$zmesh.work", QUEUE, credit].map(str::as_bytes));
        }
        if self.tasks.reads() {
            node.take_all(|message, node| self.take(message, node));
        }
        self.tasks.end_due(node);
    }

    fn wind_down(&mut self, now: Time) {
        (self.hurries, self.has_credit) = (true, false);
        self.tasks.wind_down(now);
        self.wake(now);
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn outlives_connection(&self) -> bool {
        true
    }
}

/// Gets the values once.
#[derive(Default)]
pub(super) struct Reader {
    get: Get,
    read_at: Option<Time>,
}

impl Reader {
    fn take(&mut self, message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
        let watch = &mut node.outside.watch;
        match message {
            [verb, value @ ..] if verb == "$zmesh.value" => {
                let change = watch.change_of(without_ballast(value)?)?;
                self.get.values.insert(change.topic, change.value?);
            }
            [verb, ..] if verb == "$zmesh.end" => {
                self.get.ended = node.outside.now;
                watch.history.gets.push(std::mem::take(&mut self.get));
            }
            _ => return None,
        }
        Some(())
    }
}

impl Program for Reader {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.get.at, self.get.prefix) = (node.outside.now, PREFIX.into());
        node.send(&[b"$zmesh.get", PREFIX.as_bytes()]);
    }

    fn deadline(&self) -> Option<Time> {
        self.read_at
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        node.take_all(|message, node| self.take(message, node));
    }

    fn wind_down(&mut self, _: Time) {}

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}
