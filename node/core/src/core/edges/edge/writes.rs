//! The outbox of last values: a queue whose tasks are the values that programs have written.
//!
//! A task has three parts: the mark of an acked message or an empty frame, a stamp, and the
//! message.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use zmesh_zmtp::frames::{WIDEST, frames, put_header};

use super::rules::EdgeRules;
use crate::core::edges::context::{Context, fits, spans};
use crate::core::edges::stream::Stream;
use crate::core::edges::terms::TOO_LARGE;
use crate::names::{VALUES_OUTBOX, groups, name_of};
use crate::output::Grouped;
use crate::pubsub::{plain, subject};
use crate::wire::edges::{Failure, Frame, OutboxId, Terms, encode};

pub(super) const OUTBOX: Bytes = Bytes::from_static(VALUES_OUTBOX);

/// How many writes may wait for the hub's answer.
const WINDOW: usize = 2048;

/// Offline, or behind so many others, a write replaces those that its topic no longer keeps.
const LONG_BACKLOG: usize = 10_000;

/// The nodes of an edge agree on the hub's time within so many nanoseconds. A write that is older
/// than the one before it by more has come with a merge.
const CLOCK_ERROR: u64 = 1_000_000_000;

/// The time of a write, and whether this is the hub's. A process that has not met the hub yet can
/// only read the edge's clock.
pub(super) type Stamp = (u64, bool);

/// Turns the messages for the group without a name into tasks of the outbox.
pub(super) fn redirect(
    context: &mut Context<'_>,
    messages: &mut Vec<Grouped>,
    rules: &EdgeRules,
    offset: Option<i64>,
) {
    let stamp = (
        context.clock().saturating_add_signed(offset.unwrap_or(0)),
        offset.is_some(),
    );
    messages.retain_mut(|message| {
        if !groups::is_nameless(&message.queue) {
            return true;
        }
        let crosses = rules.keep_of(subject(first_frame(&message.body))) > 0;
        if crosses {
            *message = Grouped {
                receipt: message.receipt,
                ..task(&message.body, stamp)
            };
        } else if let Some(receipt) = message.receipt {
            context
                .core
                .patterns
                .router
                .handle_group_has(receipt, false);
        }
        crosses
    });
}

pub(super) fn task(message: &Bytes, stamp: Stamp) -> Grouped {
    let (topic, mut body) = (first_frame(message), Vec::new());
    for frame in [
        &topic[..topic.len() - subject(topic).len()],
        &encode(&stamp),
    ] {
        put_header(&mut body, true, frame.len());
        body.extend_from_slice(frame);
    }
    body.extend_from_slice(&plain(message));
    Grouped {
        queue: OUTBOX,
        body: body.into(),
        receipt: None,
    }
}

pub(super) fn first_frame(message: &[u8]) -> &[u8] {
    frames(message, 0..message.len())
        .next()
        .and_then(|it| message.get(it.1))
        .unwrap_or_default()
}

#[derive(Debug)]
pub(super) struct Write {
    id: OutboxId,
    stamp: Stamp,
    pub(super) name: Bytes,
    pub(super) message: Bytes,
}

impl Write {
    fn parse(id: OutboxId, body: &Bytes) -> Option<Self> {
        let (_, stamp) = frames(body, 0..body.len()).nth(1)?;
        let message = body.slice_ref(body.get(stamp.end..)?);
        let name =
            Bytes::copy_from_slice(name_of(spans(&message, WIDEST).ok()?.first()?, &message));
        Some(Self {
            id,
            stamp: postcard::from_bytes(&body[stamp]).ok()?,
            name,
            message,
        })
    }
}

/// An index of the outbox, for one session.
///
/// Invariant: a write leaves the outbox only with the hub's answer, or if later ones replace it.
/// The writes of a topic get rising stamps.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The position of the last task that was read.
    after: u64,
    unsent: BTreeMap<u64, Write>,
    sent: BTreeMap<OutboxId, Write>,
    /// Those that the hub could not take now. They keep their stamps.
    postponed: Vec<Write>,
    topics: BTreeMap<Bytes, Topic>,
}

#[derive(Debug, Default)]
struct Topic {
    unsent: VecDeque<u64>,
    sent: usize,
    /// That of the last write that was sent.
    stamp: u64,
}

impl Writes {
    pub(super) fn len(&self) -> usize {
        self.unsent.len() + self.sent.len() + self.postponed.len()
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.topics.contains_key(name)
    }

    pub(super) fn sent(&self, id: OutboxId) -> Option<&Write> {
        self.sent.get(&id)
    }

    /// Reads the new tasks. Returns the topics that had none.
    pub(super) fn read(
        &mut self,
        context: &mut Context<'_>,
        rules: &EdgeRules,
        is_online: bool,
    ) -> Vec<Bytes> {
        let (mut names, mut replaced) = (Vec::new(), Vec::new());
        for (position, _, task) in context.core.queues().outbox(VALUES_OUTBOX, self.after) {
            self.after = position;
            let Some(write) = Write::parse(task.id, &task.body) else {
                replaced.push(task.id);
                continue;
            };
            let topic = self.topics.entry(write.name.clone()).or_insert_with(|| {
                names.push(write.name.clone());
                Topic::default()
            });
            let before = topic
                .unsent
                .back()
                .map_or((0, false), |it| self.unsent[it].stamp);
            if before.1 && write.stamp.1 && write.stamp.0.saturating_add(CLOCK_ERROR) < before.0 {
                replaced.push(task.id);
                continue;
            }
            if !is_online || self.unsent.len() >= LONG_BACKLOG {
                let excess =
                    (topic.unsent.len() + 1).saturating_sub(rules.keep_of(&write.name).max(1));
                replaced.extend(
                    topic
                        .unsent
                        .drain(..excess)
                        .filter_map(|it| self.unsent.remove(&it))
                        .map(|it| it.id),
                );
            }
            topic.unsent.push_back(position);
            self.unsent.insert(position, write);
        }
        context
            .core
            .patterns
            .queues
            .end_in_outbox(&OUTBOX, &replaced, None, context.now);
        names
    }

    pub(super) fn send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        terms: &Terms,
        offset: i64,
    ) {
        while stream.has_room()
            && self.sent.len() + self.postponed.len() < WINDOW
            && let Some((_, mut write)) = self.unsent.pop_first()
        {
            let topic = self.topics.get_mut(&write.name).expect("it has a write");
            let mut stamp =
                write
                    .stamp
                    .0
                    .saturating_add_signed(if write.stamp.1 { 0 } else { offset });
            if !write.stamp.1 || topic.stamp < stamp.saturating_add(CLOCK_ERROR) {
                stamp = stamp.max(topic.stamp.saturating_add(1));
            }
            topic.unsent.pop_front();
            (topic.sent, topic.stamp, write.stamp) =
                (topic.sent + 1, topic.stamp.max(stamp), (stamp, true));
            match fits(&write.message, terms.limits()) {
                true => self.transmit(stream, write),
                false => self.end(context, &write, Some(TOO_LARGE)),
            }
        }
    }

    pub(super) fn retry(&mut self, stream: &mut Stream) {
        std::mem::take(&mut self.postponed)
            .into_iter()
            .for_each(|it| self.transmit(stream, it));
    }

    fn transmit(&mut self, stream: &mut Stream, write: Write) {
        stream.send(&Frame::Write(
            write.id,
            write.stamp.0,
            write.message.clone(),
        ));
        self.sent.insert(write.id, write);
    }

    pub(super) fn handle_answer(
        &mut self,
        context: &mut Context<'_>,
        id: OutboxId,
        answer: Result<(), Failure>,
    ) {
        match (self.sent.remove(&id), answer) {
            (Some(write), Err((code, _))) if code == "busy" || code == "timeout" => {
                self.postponed.push(write)
            }
            (Some(write), answer) => {
                self.end(context, &write, answer.err().map(|it| it.1).as_deref())
            }
            (None, _) => {}
        }
    }

    fn end(&mut self, context: &mut Context<'_>, write: &Write, refusal: Option<&str>) {
        let topic = self.topics.get_mut(&write.name).expect("it has a write");
        topic.sent -= 1;
        if topic.sent == 0 && topic.unsent.is_empty() {
            self.topics.remove(&write.name);
        }
        context
            .core
            .patterns
            .queues
            .end_in_outbox(&OUTBOX, &[write.id], refusal, context.now);
    }
}
