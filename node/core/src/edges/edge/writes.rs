//! Sends the outbox of last values to the hub, and compacts it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::clock::HubClock;
use super::rules::EdgeRules;
use super::write::{OUTBOX, Write, WrittenAt};
use crate::edges::context::{Context, fits};
use crate::edges::stream::Stream;
use crate::edges::terms::TOO_LARGE;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::settings::Right;
use crate::wire::Stamp;
use crate::wire::edges::clocks::Era;
use crate::wire::edges::{DEFERRED, Failure, Frame, OutboxId, Terms, WriteStamp};

/// How many writes may wait for the hub's answer.
const WINDOW: usize = 2048;

/// How many deferred writes are retried at a time while the hub keeps deferring them.
const PROBES: usize = 64;

/// With this many unsent writes, the outbox is compacted as if offline: only the last `keep` writes
/// of each topic stay.
const LONG_BACKLOG: usize = 10_000;

const OVERTAKEN: &str = "the hub was busy, and has taken a later message of this topic since";

/// An index of the outbox, for one uplink session.
///
/// Invariant: a write leaves the outbox only with the hub's answer, or if later committed ones
/// replace it. The writes of a topic get rising stamps, and none is resent after a later one.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The position of the last task that was read from the outbox.
    after: u64,
    committed: u64,
    /// The topic of each unsent write, by its position.
    unsent: BTreeMap<u64, Bytes>,
    /// The unsent writes before this position are *held*: the hub lacks a right or rule for them.
    next: u64,
    /// The writes that await the hub's answer, each with its stamp in the hub's time.
    sent: BTreeMap<OutboxId, (Stamp, Write)>,
    /// The writes to retry because the hub was busy or timed out, each with its stamp.
    postponed: Vec<(Stamp, Write)>,
    /// The writes that wait while the hub's data may be missing. They delay no other write, and no
    /// get.
    deferred: VecDeque<(Stamp, Write)>,
    /// Whether the hub has deferred a write since the last retry.
    is_deferring: bool,
    topics: BTreeMap<Bytes, Topic>,
    /// The ids of all writes in this index. A merge can move writes within the outbox, so a write
    /// can be read twice.
    ids: BTreeSet<OutboxId>,
    /// Whether a merge has moved writes within the outbox. Positions then no longer tell which
    /// writes are committed.
    is_reordered: bool,
}

#[derive(Debug, Default)]
struct Topic {
    keep: usize,
    /// The topic's unsent writes, oldest first.
    unsent: VecDeque<Write>,
    sent: usize,
    /// The number of the topic's postponed and deferred writes.
    postponed: usize,
    /// Whether the hub has sent a message of this topic since the topic's last write was sent.
    is_known: bool,
    /// The latest write that was sent, with its stamp at the hub.
    latest: Option<(Stamp, Write)>,
    /// The highest stamp among this topic's writes that the hub has accepted.
    taken: Stamp,
    /// Whether the topic has a real write, and not only values that are offered in case the hub has
    /// lost them.
    is_written: bool,
    is_held: bool,
}

impl Writes {
    pub(super) fn len(&self) -> usize {
        self.unsent.len() + self.sent.len() + self.postponed.len() + self.deferred.len()
    }

    pub(super) fn is_reordered(&self) -> bool {
        self.is_reordered
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.topics.contains_key(name)
    }

    /// Whether a write is about to replace the hub's value.
    pub(super) fn is_moving(&self, name: &[u8]) -> bool {
        self.topics
            .get(name)
            .is_some_and(|it| it.is_written && !it.is_held)
    }

    /// Notes that the hub has sent a message of this topic. So the hub knows the topic's value, and
    /// the writes that it has deferred can be retried.
    pub(super) fn note_known(&mut self, name: &[u8]) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.is_known = true;
        }
    }

    /// The position of the last task that was read.
    pub(super) fn end_position(&self) -> u64 {
        self.after
    }

    /// Whether no write up to this outbox position is still on its way to the hub. Writes that the
    /// hub does not permit, or has deferred, do not count.
    pub(super) fn has_moved(&self, position: u64) -> bool {
        let open = self.sent.values().chain(&self.postponed);
        let next = self.unsent.range(self.next..).take(1).map(|it| *it.0);
        next.chain(open.map(|it| it.1.position))
            .all(|it| it > position)
    }

    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Bytes> {
        self.unsent.range(..self.next).map(|it| it.1)
    }

    pub(super) fn sent(&self, id: OutboxId) -> Option<&Write> {
        self.sent.get(&id).map(|it| &it.1)
    }

    /// Reads the new writes in the outbox. Returns the topics that had no pending write before.
    pub(super) fn read(
        &mut self,
        context: &mut Context<'_>,
        rules: &EdgeRules,
        clock: &HubClock,
        is_online: bool,
    ) -> Vec<Bytes> {
        let (mut names, mut replaced) = (Vec::new(), Vec::new());
        let queues = context.base.queues();
        for (position, _, task) in queues.outbox(&OUTBOX, self.after) {
            self.after = position;
            if self.ids.contains(&task.id) {
                self.is_reordered = true;
                continue;
            }
            let Some(write) = Write::parse(position, task.id, &task.body) else {
                replaced.push(task.id);
                continue;
            };
            let topic = self.topics.entry(write.name.clone()).or_insert_with(|| {
                names.push(write.name.clone());
                Topic {
                    keep: rules.hub().keep_of(&write.name),
                    ..Topic::default()
                }
            });
            if write.is_filler() && !topic.unsent.is_empty() {
                replaced.push(task.id);
                continue;
            }
            topic.is_written |= write.stamp != WrittenAt::IfLost;
            self.ids.insert(write.id);
            self.unsent.insert(position, write.name.clone());
            let at = topic
                .unsent
                .partition_point(|it| write.follows(it, context, clock));
            topic.unsent.insert(at, write);
        }
        let mut grown = BTreeSet::new();
        for (position, ..) in queues.outbox(&OUTBOX, self.committed).take_while(|it| it.1) {
            self.committed = position;
            grown.extend(self.unsent.get(&position).cloned());
        }
        for name in grown {
            self.compact(&name, is_online, &mut replaced);
        }
        let queues = &mut context.base.patterns.queues;
        queues.end_in_outbox(&OUTBOX, &replaced, None, context.now);
        names
    }

    /// If a topic's writes have to wait, removes all before its last `keep` committed writes.
    fn compact(&mut self, name: &Bytes, is_online: bool, replaced: &mut Vec<OutboxId>) {
        let topic = self.topics.get_mut(name).expect("it has a write");
        let waits = !is_online || topic.is_held || self.unsent.len() >= LONG_BACKLOG;
        if !waits || self.is_reordered || !(1..topic.unsent.len()).contains(&topic.keep) {
            return;
        }
        let all = topic.unsent.iter().enumerate();
        let mut committed = all.filter(|it| it.1.position <= self.committed);
        let first = committed.nth_back(topic.keep - 1).map_or(0, |it| it.0);
        for write in topic.unsent.drain(..first) {
            self.unsent.remove(&write.position);
            self.ids.remove(&write.id);
            replaced.push(write.id);
        }
    }

    pub(super) fn send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        terms: &Terms,
        clock: &HubClock,
        eras: &[Era],
    ) {
        while stream.has_room()
            && self.sent.len() + self.postponed.len() < WINDOW
            && let Some((&position, name)) = self.unsent.range(self.next..).next()
        {
            let topic = self.topics.get_mut(name).expect("it has a write");
            topic.is_held |= topic.keep == 0 || !terms.allowed(Right::Publish).covers(name);
            let Write { id, stamp, .. } = topic.unsent[0];
            if topic.is_held && stamp != WrittenAt::IfLost {
                self.next = position + 1;
                continue;
            }
            // Wait until the uptime of the writing node is known, because the write's stamp is
            // computed from it. A merge can bring that node's writes earlier.
            let is_known = clock.uptimes().lead_of(context, id.0).is_some();
            if !is_known && context.base.mesh().is_live(Instance(id.0)) {
                return;
            }
            let write = topic.unsent.pop_front().expect("it was found");
            self.unsent.remove(&write.position);
            let mut time = write.time(eras);
            match &topic.latest {
                Some((latest, other)) if !write.follows(other, context, clock) => {
                    time = time.min(latest.saturating_sub(1));
                }
                latest => {
                    time = time.max(
                        latest
                            .as_ref()
                            .map_or(Stamp::ZERO, |it| it.0.saturating_add(1)),
                    );
                    topic.latest = Some((time, write.clone()));
                }
            }
            if topic.is_held || !fits(&write.message, terms.limits()) {
                self.end(context, &write, Some(TOO_LARGE));
            } else if topic.postponed > 0 && topic.keep > 1 {
                topic.postponed += 1;
                self.postponed.push((time, write));
            } else {
                self.transmit(context, stream, time, write);
            }
        }
    }

    pub(super) fn retry(&mut self, context: &mut Context<'_>, stream: &mut Stream) {
        invariant("the topics count all writes", || {
            let count = |it: &Topic| it.unsent.len() + it.sent + it.postponed;
            self.topics.values().map(count).sum::<usize>() == self.len()
        });
        invariant("each write is in exactly one state", || {
            self.ids.len() == self.len()
        });
        self.take_deferred();
        self.postponed.sort_by_key(|it| it.0);
        let due = self.postponed.extract_if(.., |(time, write)| {
            let topic = &self.topics[&write.name];
            topic.sent == 0 || *time < topic.taken
        });
        for (time, write) in Vec::from_iter(due) {
            let topic = self.topics.get_mut(&write.name).expect("it has a write");
            topic.postponed -= 1;
            let loss = (topic.keep > 1).then_some(OVERTAKEN);
            match time < topic.taken {
                true => self.end(context, &write, loss),
                false => self.transmit(context, stream, time, write),
            }
        }
    }

    /// Selects writes that the hub has deferred for a retry: all whose topic the hub knows by now,
    /// and a limited number of the others.
    fn take_deferred(&mut self) {
        let is_deferring = std::mem::take(&mut self.is_deferring);
        let room = WINDOW.saturating_sub(self.sent.len() + self.postponed.len());
        let mut turns = if is_deferring { room.min(PROBES) } else { room };
        for (time, write) in std::mem::take(&mut self.deferred) {
            let topic = &self.topics[&write.name];
            if turns > 0 || topic.is_known || time < topic.taken {
                turns = turns.saturating_sub(1);
                self.postponed.push((time, write));
            } else {
                self.deferred.push_back((time, write));
            }
        }
    }

    fn transmit(&mut self, context: &Context<'_>, stream: &mut Stream, time: Stamp, write: Write) {
        let can_wait = context.base.mesh().has_intact_disk() && !context.common.is_leaving;
        let topic = self.topics.get_mut(&write.name).expect("it has a write");
        // Forbid the hub to defer the write if this node drains or has no intact disk. With `keep`
        // above 1, set no flag: the hub never defers those, and recognises resends by their stamps.
        let is_urgent = !can_wait && topic.keep == 1;
        let stamp = |time| WriteStamp { time, is_urgent };
        let (id, message) = (write.id, write.message.clone());
        stream.send(&match write.first_written.filter(|_| stream.speaks(2)) {
            Some(first) => Frame::Offer(id, stamp(first), message),
            None => Frame::Write(id, stamp(time), message),
        });
        (topic.sent, topic.is_known) = (topic.sent + 1, false);
        self.sent.insert(write.id, (time, write));
    }

    pub(super) fn handle_answer(
        &mut self,
        context: &mut Context<'_>,
        id: OutboxId,
        answer: Result<(), Failure>,
    ) {
        let Some((time, write)) = self.sent.remove(&id) else {
            return;
        };
        let topic = self.topics.get_mut(&write.name).expect("it has a write");
        topic.sent -= 1;
        match answer {
            Ok(()) => {
                topic.taken = topic.taken.max(time);
                self.end(context, &write, None);
            }
            Err((code, _)) if code == DEFERRED && topic.keep == 1 => {
                topic.postponed += 1;
                self.is_deferring = true;
                self.deferred.push_back((time, write));
            }
            Err((code, _)) if ["busy", "timeout", DEFERRED].contains(&&*code) => {
                topic.postponed += 1;
                self.postponed.push((time, write));
            }
            Err((_, text)) => self.end(context, &write, Some(&text)),
        }
    }

    /// Removes a write from the outbox. A refused write becomes a dead letter, unless it only
    /// offered a value that the hub may have lost.
    fn end(&mut self, context: &mut Context<'_>, write: &Write, refusal: Option<&str>) {
        self.ids.remove(&write.id);
        let topic = &self.topics[&write.name];
        if topic.sent + topic.postponed + topic.unsent.len() == 0 {
            self.topics.remove(&write.name);
        }
        let refusal = refusal.filter(|_| write.stamp != WrittenAt::IfLost);
        let queues = &mut context.base.patterns.queues;
        queues.end_in_outbox(&OUTBOX, &[write.id], refusal, context.now);
    }
}
