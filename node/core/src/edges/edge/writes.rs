//! Sends the outbox of last values to the hub. While writes have to wait, it removes those that
//! later writes of the same topic have replaced.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use super::clock::HubClock;
use super::rules::EdgeRules;
use super::write::{OUTBOX, Write, WrittenAt};
use crate::edges::context::{Context, fits};
use crate::edges::stream::Stream;
use crate::edges::terms::TOO_LARGE;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::queues::OutboxEntry;
use crate::settings::{MAX_KEEP, Right};
use crate::wire::Stamp;
use crate::wire::edges::clocks::Era;
use crate::wire::edges::{DEFERRED, Failure, Frame, OutboxId, Terms, WriteStamp};

/// The most written values that the edge sends without having the hub's final answer.
const WINDOW: usize = 2048;

/// A hub whose data may be missing defers writes: it tells the edge to resend them later. While
/// that goes on, the edge resends only this many deferred writes per retry.
const PROBES: usize = 64;

/// From this many unsent writes on, even an online edge compacts its outbox of values: only the
/// last `keep` writes of each topic stay.
const LONG_BACKLOG: usize = 10_000;

const OVERTAKEN: &str = "the hub was busy, and has taken a later message of this topic since";

/// An index of the outbox of last values, which tracks how far each write has got on its way to the
/// hub. Each uplink session builds a new index.
///
/// Invariant: a write leaves the outbox only when the hub has answered it, or when later committed
/// writes of its topic replace it. The writes of a topic get rising stamps, and none is resent
/// after a later one.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The position of the last task that was read from the outbox.
    after: u64,
    committed: u64,
    /// The topic of each write that is not yet sent to the hub, by the write's position in the
    /// outbox.
    unsent: BTreeMap<u64, Bytes>,
    /// The outbox position at which sending continues. Unsent writes before it are held back,
    /// because the hub does not let this edge publish their topics, or has no `keep` rule for them.
    next: u64,
    /// The writes that await the hub's answer, each with its stamp in the hub's time.
    sent: BTreeMap<OutboxId, (Stamp, Write)>,
    /// The writes to retry because the hub was busy or timed out, each with its stamp.
    postponed: Vec<(Stamp, Write)>,
    /// The writes that the hub has told the edge to resend later, because some of the hub's data
    /// may be missing. Other writes and gets do not wait for them.
    deferred: VecDeque<(Stamp, Write)>,
    /// Whether the hub has answered any write with `deferred` (resend it later) since the edge last
    /// retried such writes.
    is_deferring: bool,
    topics: BTreeMap<Bytes, Topic>,
    /// The ids of all pending writes that were read from the outbox. They reveal a write that is
    /// read twice, because a merge of the queue's copies has moved it.
    ids: BTreeSet<OutboxId>,
    /// Whether a merge of the outbox's copies has changed the positions of writes. Positions then
    /// no longer tell which writes are committed.
    is_reordered: bool,
}

#[derive(Debug, Default)]
struct Topic {
    keep: usize,
    /// The topic's unsent writes, oldest first.
    unsent: VecDeque<Write>,
    sent: usize,
    /// How many of the topic's writes wait for a retry, because the hub could not take them yet.
    postponed: usize,
    /// Whether the hub has sent a message of this topic since the edge last sent a write of it. The
    /// topic's data is then not missing at the hub, so a retry of the write can succeed.
    is_known: bool,
    /// The topic's newest write that was sent to the hub, with its stamp by the hub's clock.
    latest: Option<(Stamp, Write)>,
    /// The highest stamp among this topic's writes that the hub has accepted.
    accepted: Stamp,
    /// Whether the topic's pending writes include a new value, and not only old values that are
    /// resent in case the hub has lost them.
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

    pub(super) fn names_within<'a>(&'a self, prefix: &[u8]) -> impl Iterator<Item = &'a Bytes> {
        self.topics
            .range::<[u8], _>((Included(prefix), Unbounded))
            .map(|(name, _)| name)
            .take_while(|it| it.starts_with(prefix))
    }

    /// Whether the outbox has a new value of the topic `name` that the hub permits, and that is
    /// therefore about to replace the hub's value.
    pub(super) fn is_moving(&self, name: &[u8]) -> bool {
        self.topics
            .get(name)
            .is_some_and(|it| it.is_written && !it.is_held)
    }

    /// Notes that the hub has sent a message of this topic, so the topic's data is not missing
    /// there. The next retry then includes the topic's writes that the hub has deferred because of
    /// missing data.
    pub(super) fn note_known(&mut self, name: &[u8]) {
        if let Some(topic) = self.topics.get_mut(name) {
            topic.is_known = true;
        }
    }

    /// The outbox position of the last write that was read from the outbox.
    pub(super) fn end_position(&self) -> u64 {
        self.after
    }

    /// Whether the hub has answered all writes up to this outbox position. It ignores writes that
    /// the hub does not permit, or has deferred until its missing data is back.
    pub(super) fn has_moved(&self, position: u64) -> bool {
        let open = self.sent.values().chain(&self.postponed);
        let next = self
            .unsent
            .range(self.next..)
            .take(1)
            .map(|(position, _)| *position);
        next.chain(open.map(|(_, write)| write.position))
            .all(|it| it > position)
    }

    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Bytes> {
        self.unsent.range(..self.next).map(|(_, name)| name)
    }

    pub(super) fn sent(&self, id: OutboxId) -> Option<&Write> {
        self.sent.get(&id).map(|(_, write)| write)
    }

    /// Reads the new writes in the outbox. Returns the topics that had no pending write before.
    pub(super) fn read(
        &mut self,
        context: &mut Context<'_>,
        rules: &EdgeRules,
        clock: &HubClock,
        is_online: bool,
    ) -> Vec<Bytes> {
        let mut names = Vec::new();
        let mut replaced = Vec::new();
        let queues = context.base.queues();
        for OutboxEntry { position, task, .. } in queues.outbox(&OUTBOX, self.after) {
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
                    // The write may be from before its topic became a feed.
                    keep: if rules.hub().is_feed(&write.name) {
                        MAX_KEEP as usize
                    } else {
                        rules.hub().keep_of(&write.name)
                    },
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
                .partition_point(|it| write.is_later_than(it, context, clock));
            topic.unsent.insert(at, write);
        }

        let mut grown = BTreeSet::new();
        let entries = queues.outbox(&OUTBOX, self.committed);
        for OutboxEntry { position, .. } in entries.take_while(|it| it.is_committed) {
            self.committed = position;
            grown.extend(self.unsent.get(&position).cloned());
        }

        for name in grown {
            self.drop_superseded(&name, is_online, &mut replaced);
        }
        let queues = &mut context.base.patterns.queues;
        queues.end_in_outbox(&OUTBOX, &replaced, None, context.now);
        names
    }

    /// Drops a topic's unsent writes that precede its last `keep` committed ones, and adds their
    /// ids to `replaced`. It does so only if they cannot be sent soon: the edge is offline, the hub
    /// does not permit the topic, or the backlog is long.
    fn drop_superseded(&mut self, name: &Bytes, is_online: bool, replaced: &mut Vec<OutboxId>) {
        let topic = self.topics.get_mut(name).expect("it has a write");
        let waits = !is_online || topic.is_held || self.unsent.len() >= LONG_BACKLOG;
        let has_surplus = topic.keep > 0 && topic.unsent.len() > topic.keep;
        if !waits || self.is_reordered || !has_surplus {
            return;
        }
        let first = topic
            .unsent
            .iter()
            .enumerate()
            .filter(|(_, write)| write.position <= self.committed)
            .nth_back(topic.keep - 1)
            .map_or(0, |(index, _)| index);
        for write in topic.unsent.drain(..first) {
            self.unsent.remove(&write.position);
            self.ids.remove(&write.id);
            replaced.push(write.id);
        }
    }

    /// Sends unsent writes in the order of the outbox, as far as the window allows. Adjusts their
    /// stamps so that each topic's writes keep the order in which they were made.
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

            // Stop sending until this node knows the uptime of the node that made the write,
            // because the stamp is computed from that uptime. A merge of the outbox's copies can
            // bring a node's writes here before that node has announced its uptime.
            let (writer, _) = id;
            let is_known = clock.uptimes().lead_of(context, writer).is_some();
            if !is_known && context.base.mesh().is_live(Instance(writer)) {
                return;
            }

            let write = topic.unsent.pop_front().expect("it was found");
            self.unsent.remove(&write.position);
            let mut time = write.time(eras);
            match &topic.latest {
                Some((latest, other)) if !write.is_later_than(other, context, clock) => {
                    time = time.min(latest.saturating_sub(1));
                }
                latest => {
                    if let Some((latest, _)) = latest {
                        time = time.max(latest.saturating_add(1));
                    }
                    topic.latest = Some((time, write.clone()));
                }
            }

            if topic.is_held || !fits(&write.message, terms.limits()) {
                self.remove_from_outbox(context, &write, Some(TOO_LARGE));
            } else if topic.postponed > 0 && topic.keep > 1 {
                topic.postponed += 1;
                self.postponed.push((time, write));
            } else {
                self.transmit(context, stream, time, write);
            }
        }
    }

    /// Resends the postponed writes of topics that have no write in flight. Gives up those that a
    /// newer, accepted write has overtaken.
    pub(super) fn retry(&mut self, context: &mut Context<'_>, stream: &mut Stream) {
        invariant("the topics count all writes", || {
            let count = |it: &Topic| it.unsent.len() + it.sent + it.postponed;
            self.topics.values().map(count).sum::<usize>() == self.len()
        });
        invariant("each write is in exactly one state", || {
            self.ids.len() == self.len()
        });
        self.take_deferred();
        self.postponed.sort_by_key(|(time, _)| *time);

        let due = self.postponed.extract_if(.., |(time, write)| {
            let topic = &self.topics[&write.name];
            topic.sent == 0 || *time < topic.accepted
        });
        for (time, write) in Vec::from_iter(due) {
            let topic = self.topics.get_mut(&write.name).expect("it has a write");
            topic.postponed -= 1;
            let loss = (topic.keep > 1).then_some(OVERTAKEN);
            if time < topic.accepted {
                self.remove_from_outbox(context, &write, loss)
            } else {
                self.transmit(context, stream, time, write)
            }
        }
    }

    /// Schedules a retry of writes that the hub has deferred because its data may be missing. It
    /// takes all writes of topics for which the hub has since sent a value, and a limited number of
    /// the others.
    fn take_deferred(&mut self) {
        let is_deferring = std::mem::take(&mut self.is_deferring);
        let room = WINDOW.saturating_sub(self.sent.len() + self.postponed.len());
        let mut turns = if is_deferring { room.min(PROBES) } else { room };
        for (time, write) in std::mem::take(&mut self.deferred) {
            let topic = &self.topics[&write.name];
            if turns > 0 || topic.is_known || time < topic.accepted {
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
        // Flag the write as urgent if this node drains or has no intact disk, so that the hub does
        // not ask for a later resend. Never flag a topic with `keep` above 1: the hub does not
        // defer its writes, and recognises their resends by the stamp, which includes the flag.
        let is_urgent = !can_wait && topic.keep == 1;
        let stamp = |time| WriteStamp { time, is_urgent };
        let id = write.id;
        let message = write.message.clone();
        stream.send(&match write.first_written.filter(|_| stream.speaks(2)) {
            Some(first) => Frame::Offer(id, stamp(first), message),
            None => Frame::Write(id, stamp(time), message),
        });
        topic.sent += 1;
        topic.is_known = false;
        self.sent.insert(write.id, (time, write));
    }

    /// Handles the hub's answer to a write. An ack or a final refusal removes the write from the
    /// outbox. After a temporary refusal, it is retried later.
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
                topic.accepted = topic.accepted.max(time);
                self.remove_from_outbox(context, &write, None);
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
            Err((_, text)) => self.remove_from_outbox(context, &write, Some(&text)),
        }
    }

    /// Removes a write from the outbox. With a `refusal`, the write becomes a dead letter, unless
    /// it is only an old value that was resent in case the hub had lost it.
    fn remove_from_outbox(
        &mut self,
        context: &mut Context<'_>,
        write: &Write,
        refusal: Option<&str>,
    ) {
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
