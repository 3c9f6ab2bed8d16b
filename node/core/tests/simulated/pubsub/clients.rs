//! The clients of the simulated mesh: publishers that number their messages, and subscribers that
//! check them.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::ClientId;

use super::message::{Got, READY, Stamp, TOPICS, read};
use super::world::World;

pub(crate) struct Publisher {
    pub(crate) client: ClientId,
    pub(crate) node: u64,
    published: BTreeMap<usize, u64>,
    /// Whether it is throttled.
    pub(crate) waiting: bool,
}

pub(crate) struct Subscriber {
    pub(crate) client: ClientId,
    pub(crate) node: u64,
    /// Its prefixes, and whether each subscription is ready.
    pub(crate) prefixes: BTreeMap<&'static str, bool>,
    /// Whether it can read.
    pub(crate) awake: bool,
    /// Whether it does not read.
    pub(crate) asleep: bool,
    /// Messages that it must still get.
    pub(crate) missing: BTreeSet<Stamp>,
    seen: BTreeSet<Stamp>,
    last: BTreeMap<(ClientId, usize), u64>,
}

impl World {
    /// Lets the subscribers read.
    pub(crate) fn move_clients(&mut self) {
        self.take_outputs();
        self.repeat();
        for index in 0..self.subscribers.len() {
            while !self.subscribers[index].asleep && self.subscribers[index].awake {
                self.read_segment(index);
            }
        }
    }

    /// Connects a publisher to a node, and returns its index.
    pub(crate) fn open_publisher(&mut self, node: u64) -> usize {
        let client = self.open(node, ClientKind::Publisher);
        self.publishers.push(Publisher {
            client,
            node,
            published: BTreeMap::new(),
            waiting: false,
        });
        self.publishers.len() - 1
    }

    /// Connects a subscriber to a node, and returns its index.
    pub(crate) fn open_subscriber(&mut self, node: u64) -> usize {
        let client = self.open(node, ClientKind::Subscriber);
        self.mesh.subscribe(node, client, READY.as_bytes());
        self.subscribers.push(Subscriber {
            client,
            node,
            prefixes: BTreeMap::new(),
            awake: false,
            asleep: false,
            missing: BTreeSet::new(),
            seen: BTreeSet::new(),
            last: BTreeMap::new(),
        });
        self.subscribers.len() - 1
    }

    pub(crate) fn subscribe(&mut self, index: usize, prefix: &'static str) {
        let subscriber = &mut self.subscribers[index];
        subscriber.prefixes.insert(prefix, false);
        let (node, client) = (subscriber.node, subscriber.client);
        self.mesh.subscribe(node, client, prefix.as_bytes());
    }

    pub(crate) fn unsubscribe(&mut self, index: usize, prefix: &'static str) {
        let subscriber = &mut self.subscribers[index];
        subscriber.prefixes.remove(prefix);
        let (node, client) = (subscriber.node, subscriber.client);
        self.mesh
            .input(node, Input::Unsubscribe(client, prefix.as_bytes()));
    }

    /// Whether a publisher may send. If not, it waits until it is resumed.
    fn may_send(&mut self, index: usize) -> bool {
        let Publisher { client, node, .. } = self.publishers[index];
        let may_read = self.mesh.at(node, |it, _| it.may_read(client));
        self.publishers[index].waiting = !may_read;
        may_read
    }

    /// Publishes a message on this topic, if the publisher is not throttled. Returns whether it was
    /// sent.
    pub(crate) fn publish_on(&mut self, index: usize, topic: usize) -> bool {
        self.take_outputs();
        let taken = !self.publishers[index].waiting && self.may_send(index);
        if taken {
            self.send(index, [topic]);
        }
        taken
    }

    /// Publishes a message on each topic, even if publishers are throttled.
    pub(crate) fn publish_everything(&mut self) {
        for index in 0..self.publishers.len() {
            self.send(index, 0..TOPICS.len());
        }
    }

    fn send(&mut self, index: usize, topics: impl IntoIterator<Item = usize>) {
        let mut bytes = Vec::new();
        for topic in topics {
            self.put_next(index, topic, &mut bytes);
        }
        let Publisher { client, node, .. } = self.publishers[index];
        self.mesh.send_chunk(node, client, &bytes.into());
    }

    /// Appends the next message of a publisher. All ready subscribers with a matching prefix must
    /// get it.
    pub(crate) fn put_next(&mut self, index: usize, topic: usize, bytes: &mut Vec<u8>) -> Stamp {
        let publisher = &mut self.publishers[index];
        let number = publisher.published.entry(topic).or_insert(0);
        *number += 1;
        let stamp = Stamp {
            publisher: publisher.client,
            topic,
            number: *number,
        };
        stamp.put(bytes);
        let begin = stamp.first_frame();
        for subscriber in &mut self.subscribers {
            let mut prefixes = subscriber.prefixes.iter();
            if prefixes.any(|(prefix, ready)| *ready && begin.starts_with(prefix)) {
                subscriber.missing.insert(stamp);
            }
        }
        stamp
    }

    fn read_segment(&mut self, index: usize) {
        let Subscriber { node, client, .. } = self.subscribers[index];
        let segment = self.mesh.at(node, |it, now| it.take_segment(client, now));
        self.take_outputs();
        let Some(segment) = segment else {
            self.subscribers[index].awake = false;
            return;
        };
        let subscriber = &mut self.subscribers[index];
        for got in read(segment.bytes()) {
            match got {
                Got::Term(_) => panic!("it has not asked for marks"),
                Got::Ready(prefix) => {
                    if let Some(ready) = subscriber.prefixes.get_mut(&prefix[..]) {
                        *ready = true;
                    }
                }
                Got::Message(stamp) => {
                    subscriber.missing.remove(&stamp);
                    let is_new = subscriber.seen.insert(stamp);
                    let stream = (stamp.publisher, stamp.topic);
                    let last = subscriber.last.insert(stream, stamp.number);
                    let is_late =
                        last > Some(stamp.number) && !self.acked.repeated.contains(&stamp);
                    if !is_new || is_late {
                        self.violations
                            .push(format!("{client:?} got {stamp:?} after {last:?}"));
                    }
                }
            }
        }
    }

    pub(crate) fn pending_work_of_clients(&self) -> Option<String> {
        if let Some(publisher) = self.publishers.iter().find(|it| it.waiting) {
            return Some(format!("{:?} is throttled", publisher.client));
        }
        for subscriber in &self.subscribers {
            let client = subscriber.client;
            let stats = self.router(subscriber.node).client_stats(client);
            let waiting = stats.map_or(0, |stats| stats.queue_messages);
            if subscriber.awake || waiting > 0 {
                return Some(format!("{waiting} messages wait for {client:?}"));
            }
            if subscriber.prefixes.values().any(|ready| !ready) {
                return Some(format!(
                    "{client:?} was not told that a subscription is ready"
                ));
            }
        }
        None
    }
}
