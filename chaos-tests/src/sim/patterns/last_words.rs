//! A client of a node that is cut off and about to be lost. Few others would ask that node for an
//! ack, and later writes would hide the loss of a value.

use bytes::Bytes;

use super::tasks::QUEUES;
use super::values::KEPT;
use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::process::ProcessId;
use crate::sim::tags::Tag;
use crate::sim::world::World;

const INTERVAL: Time = Time::from_secs(2);

/// Pushes to each queue, and writes topics that nobody writes again.
struct LastWords {
    pushes: bool,
    writes: bool,
    next_at: Time,
    /// In the time of the world.
    until: Time,
    read_at: Option<Time>,
}

impl LastWords {
    fn send(&self, queue: &str, node: &mut Node<'_, '_>) {
        if self.pushes && node.core.may_read(node.client) {
            let id = (node.outside.watch).pushes(node.at(), queue, true, Time::ZERO);
            let body = Tag::Task(id).body();
            node.send(&[b"$zmesh.push", &body, queue.as_bytes(), &body]);
        }
        if self.writes && node.core.may_read(node.client) {
            let topic = format!("{KEPT}once{}", node.outside.watch.history.writes.len());
            let tag = Tag::Write(node.outside.watch.add_write(&topic, true, false));
            node.outside.watch.attempt(node.at(), tag);
            node.send(&[
                b"$zmesh.publish",
                &tag.body(),
                topic.as_bytes(),
                &tag.body(),
            ]);
        }
    }
}

/// The id of each command is its body.
fn take(message: &[Bytes], node: &mut Node<'_, '_>) -> Option<()> {
    let tag = message.iter().find_map(|it| Tag::of(it))?;
    let is_ack = message[0] == "$zmesh.pushed" || message[0] == "$zmesh.published";
    node.outside.watch.answered(node.at(), tag, is_ack)
}

impl Program for LastWords {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        self.next_at = node.now;
    }

    fn deadline(&self) -> Option<Time> {
        self.read_at.or(Some(self.next_at))
    }

    fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now);
    }

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.read_at = None;
        node.take_all(take);
        if node.outside.now >= self.until {
            self.next_at = Time::MAX;
        } else if self.next_at <= node.now {
            self.next_at = node.now + INTERVAL;
            QUEUES.iter().for_each(|queue| self.send(queue, node));
        }
    }

    fn wind_down(&mut self, _: Time) {}

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl World {
    /// Connects such a client, which sends for this long.
    pub fn open_last_words(&mut self, at: ProcessId, time: Time) {
        let client = LastWords {
            pushes: self.plan.tasks.pushers > 0,
            writes: self.plan.writes.writers > 0 && self.knows_rules(at),
            next_at: Time::ZERO,
            until: self.now + time,
            read_at: None,
        };
        self.open_program(at, Box::new(client));
    }
}
