//! Answers reads from a cursor at the topic's owner, and holds them back until there is a message.

use std::collections::BTreeMap;

use bytes::Bytes;
use smallvec::SmallVec;
use zmesh_zmtp::frames::{MORE, frames, put_header};

use super::LastValues;
use super::loss::Loss;
use super::owner::hurry_replica;
use super::store::{TopicHash, Unread};
use super::topic::Entry;
use crate::mesh::{Coverage, Instance, Time};
use crate::output::Inner;
use crate::wire::values::{CURSOR_BYTES, Cursor, CursorText, Found, Message, Read, Start};
use crate::wire::{PartitionId, Stamp};

/// The size of a page for a follower, unless its only message is larger.
const PAGE_BYTES: usize = 256 << 10;

/// An answer up to this size is sent even if the follower's node has reserved no memory for it.
const SHORT_BYTES: usize = 4 << 10;

/// About the bytes that a message adds to a page beside its own: its cursor, and its frame count.
const ITEM_BYTES: usize = CURSOR_BYTES + 6;

/// How many reads of all nodes can wait at one owner. Further ones are repeated by their nodes.
const MAX_WAITING: usize = 200_000;

/// The reads from a cursor that this node holds back, by partition and topic.
#[derive(Debug, Default)]
pub(super) struct Reads {
    waiting: BTreeMap<PartitionId, BTreeMap<TopicHash, SmallVec<Waiting, 1>>>,
    count: usize,
    loss: Option<Loss>,
}

#[derive(Debug)]
struct Waiting {
    from: Instance,
    read: Read,
    deadline: Time,
}

impl LastValues {
    /// Asks this node or a peer for a topic's messages after a cursor.
    pub(crate) fn send_read(&mut self, node: Instance, read: Read, now: Time) {
        self.context.now = now;
        if node == self.context.me {
            self.handle_read(node, read)
        } else {
            self.context.send(node, Message::Read(read))
        }
    }

    /// Answers a read of one topic, or lets it wait for at most its `wait_ms`.
    pub(super) fn handle_read(&mut self, from: Instance, read: Read) {
        self.activate();
        let partition = PartitionId::of_topic(&read.topic);
        let deadline = self.context.now + Time::from_millis(read.wait_ms.into());
        let is_readable = self.prepare_reads(partition);
        self.serve_read(
            partition,
            is_readable,
            Waiting {
                from,
                read,
                deadline,
            },
        );
    }

    /// Answers the waiting reads of the topics with new messages, and of the partitions that have
    /// become readable or have moved.
    pub(super) fn wake_reads(&mut self) {
        while let Some(partition) = self.copies.wakeups_mut().pop() {
            self.retry_reads(partition);
        }
        while let Some((partition, topic)) = self.copies.values_mut().news_mut().pop() {
            let topics = self.reads.waiting.get_mut(&partition);
            if let Some(reads) = topics.and_then(|it| it.remove(&topic)) {
                self.serve_again(partition, reads);
            }
        }
    }

    /// Answers the reads that have waited long enough. After a loss of data, also renews the epochs
    /// of partitions without reads, because this node may restart before their followers return.
    pub(super) fn check_reads(&mut self) {
        let last_loss = self.last_loss();
        let mut due: Vec<_> = self.reads.waiting.keys().copied().collect();
        if let Some(last_loss) = last_loss {
            let is_void = |partition| {
                let start = self.copies.values().epoch(partition).start();
                start.is_some_and(|it| it <= last_loss)
            };
            due.extend(self.owned().iter().filter(|it| is_void(*it)));
        }
        for partition in due {
            self.retry_reads(partition);
        }
    }

    /// When the last node disappeared whose data counts as lost.
    fn last_loss(&mut self) -> Option<Stamp> {
        let noted = self.context.mesh.loss()?;
        let loss = Loss::date(self.reads.loss, noted, self.copies.values().clock());
        self.reads.loss = Some(loss);
        Some(loss.stamp)
    }

    fn retry_reads(&mut self, partition: PartitionId) {
        let all = self.reads.waiting.remove(&partition).unwrap_or_default();
        self.copies.values_mut().news_mut().unwatch(partition);
        self.serve_again(partition, all.into_values().flatten());
    }

    fn serve_again(&mut self, partition: PartitionId, reads: impl IntoIterator<Item = Waiting>) {
        let is_readable = self.prepare_reads(partition);
        for waiting in reads {
            self.reads.count -= 1;
            self.serve_read(partition, is_readable, waiting);
        }
    }

    /// Gives a partition an epoch if it needs one, and hurries the copies that its followers wait
    /// for. Returns whether they can read now.
    fn prepare_reads(&mut self, partition: PartitionId) -> bool {
        let last_loss = self.last_loss();
        let context = &mut self.context;
        let copies = &mut self.copies;
        if !copies.owns(partition) {
            if context.mine.contains(partition) {
                self.claims.prioritize(context, std::iter::once(partition));
            }
            return false;
        }
        let mesh = &context.mesh;
        if self.is_restoring || mesh.was_away() {
            return false;
        }

        // A first epoch waits for missing data, which may bring one. A void epoch need not wait.
        let is_complete = mesh.strict_coverage() == Coverage::Complete;
        let start = copies.values().epoch(partition).start();
        let is_lacking = copies.ownership().lacking().contains(partition);
        let needs_epoch = match start {
            None => is_complete,
            Some(start) => last_loss.is_some_and(|it| start <= it),
        };
        if needs_epoch && !is_lacking {
            copies
                .values_mut()
                .renew_epoch(partition, last_loss.is_some(), context.now);
            copies.note_merged(partition, false);
            self.owner
                .replicate_topics(context, copies, &mut self.replicas, partition, &[]);
        }

        if !is_complete {
            return false;
        }
        let is_withheld = copies.ownership().withheld().contains(partition);
        if is_withheld {
            hurry_replica(context, copies.log(partition), partition);
        }
        !is_withheld
    }

    /// Answers a read, or lets it wait for the next change of its topic.
    fn serve_read(&mut self, partition: PartitionId, is_readable: bool, waiting: Waiting) {
        let context = &mut self.context;
        let read = &waiting.read;
        let may_wait = context.now < waiting.deadline;
        let found = if is_readable {
            let unread =
                self.copies
                    .values_mut()
                    .unread(partition, &read.topic, read.start, context.now);
            let has_unread = unread.is_gap || unread.messages.clone().next().is_some();
            let waits = may_wait && !has_unread && matches!(read.start, Start::At(_));
            if waits {
                None
            } else {
                Some(answer(read, unread))
            }
        } else if context.mesh.strict_coverage() == Coverage::Partial {
            if may_wait { None } else { Some(Found::Missing) }
        } else if may_wait && context.mine.contains(partition) {
            None
        } else {
            Some(Found::Elsewhere)
        };
        let found = match found {
            None if self.reads.count >= MAX_WAITING => Some(Found::Elsewhere),
            found => found,
        };

        match found {
            Some(found) if waiting.from == context.me => {
                context.output(Inner::Found(read.id, found))
            }
            Some(found) => context.send(waiting.from, Message::Found(read.id, found)),
            None => {
                let topics = self.reads.waiting.entry(partition).or_default();
                let topic = TopicHash::of(&read.topic);
                topics.entry(topic).or_default().push(waiting);
                self.reads.count += 1;
                self.copies.values_mut().news_mut().watch(partition);
                self.copies.wakeups_mut().watch(partition);
            }
        }
    }
}

/// The answer to `read` with as many unread messages as fit into a page, or with a gap.
fn answer<'a>(
    read: &Read,
    unread: Unread<impl Iterator<Item = (Cursor, &'a Entry)> + Clone>,
) -> Found {
    let mut count = 0;
    let mut bytes = 0;
    let mut next = unread.cursor;
    for (cursor, entry) in unread.messages.clone() {
        let total = bytes + ITEM_BYTES + entry.message.len();
        if total > SHORT_BYTES && !read.has_room {
            return Found::Large;
        }
        if total > PAGE_BYTES && count > 0 {
            break;
        }
        count += 1;
        bytes = total;
        next = cursor;
    }

    let text = CursorText::of(&read.topic);
    let mut page = Frames::default();
    page.bytes.reserve(bytes + 2 * ITEM_BYTES);
    page.add(if unread.is_gap { b"gap" } else { b"ok" });
    page.add(&text.write(next));

    let mut frame_count = 0;
    let mut frame_count_text = String::new();
    for (cursor, Entry { message, .. }) in unread.messages.take(count) {
        let length = frames(message, 0..message.len()).count();
        if frame_count != length {
            frame_count = length;
            frame_count_text = length.to_string();
        }
        page.add(&text.write(cursor));
        page.add(frame_count_text.as_bytes());
        for (_, body) in frames(message, 0..message.len()) {
            page.add(&message[body]);
        }
    }

    Found::Page(page.finish().into())
}

/// Builds a ZMTP message frame by frame.
#[derive(Default)]
struct Frames {
    bytes: Vec<u8>,
    /// Where the last frame begins.
    last: usize,
}

impl Frames {
    fn add(&mut self, body: &[u8]) {
        self.last = self.bytes.len();
        put_header(&mut self.bytes, true, body.len());
        self.bytes.extend_from_slice(body);
    }

    fn finish(mut self) -> Bytes {
        self.bytes[self.last] &= !MORE;
        self.bytes.into()
    }
}
