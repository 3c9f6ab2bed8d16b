//! The owner's answers to requests for last values. They are sent in pages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::{Bytes, BytesMut};
use zmesh_zmtp::intake::freeze_tight;

use super::LastValues;
use super::context::Context;
use super::copies::Copies;
use super::syncs::Syncs;
use super::topic::StoredMessage;
use crate::memory::TopicName;
use crate::mesh::{Instance, Time};
use crate::output::Inner;
use crate::wire::values::{Fetch, FetchKind, LastHeard, Page, RETIRED};
use crate::wire::{
    Batch, Flag, Header, MessageSeq, PartitionId, PartitionSet, Stamp, StreamId, Trailing,
};

/// A page of last values takes no further partition once it has this many bytes. A partition is
/// never split between pages.
const PAGE_BYTES: usize = 256 << 10;

/// Messages up to this size are copied into a page. Longer ones share their bytes with the store,
/// to save memory while many pages wait for a link.
const COPIED_BYTES: usize = 16 << 10;

/// A listing of last values for the HTTP API ends after this many bytes of messages. Its JSON can
/// be five times as large, and must reach the asking node within two seconds.
const ANSWER_BYTES: usize = 4 << 20;

/// A page of last values is full after this many visited topics. The limit on bytes would not bound
/// the work, because deleted topics add no bytes.
const PAGE_TOPICS: usize = 4096;

/// The maximum number of topic stamps in a page. The frame that carries them has a size limit,
/// while a page has whole partitions with any number of topics.
const MAX_STAMPS: usize = 1 << 20;

/// Collects messages for a page.
#[derive(Default)]
struct Builder {
    headers: Vec<Header>,
    heard: Vec<LastHeard>,
    /// The origins that the page already reports as long gone ([`RETIRED`]). Each is listed only
    /// once, instead of in every partition.
    retired: BTreeSet<Instance>,
    pruned: Vec<PartitionId>,
    stamps: Vec<Stamp>,
    most_stamps: usize,
    has_deletions: bool,
    body: Body,
    /// How many topics were visited for this page, including those that have added no message.
    topics: usize,
}

/// The messages of a page: those in `parts`, and then those in `copied`.
#[derive(Default)]
struct Body {
    parts: Vec<Bytes>,
    copied: BytesMut,
    length: usize,
}

/// At the start of a session, tells the peer up to which sequence number this owner has stored each
/// origin's records. The next owner may publish those records again, and the peer must not deliver
/// them after later records.
pub(super) fn announce_start(context: &mut Context, copies: &Copies, to: Instance) {
    let mut heard = Vec::new();
    for partition in copies.unreported().iter() {
        let numbers = heard_in(context, copies, partition).into_iter();
        heard.extend(
            numbers
                .filter(|(_, number)| *number != RETIRED)
                .map(|(origin, number)| LastHeard {
                    partition,
                    origin,
                    number,
                }),
        );
        if size_of_val(&heard[..]) >= PAGE_BYTES {
            send_start(context, to, std::mem::take(&mut heard));
        }
    }
    send_start(context, to, heard);
}

fn send_start(context: &mut Context, to: Instance, heard: Vec<LastHeard>) {
    if !heard.is_empty() {
        let page = Page::session_start(context.me, heard);
        context.output(Inner::Page(to, Box::new(page)));
    }
}

impl LastValues {
    /// Like [`LastValues::read`], but also lists topics whose deletion is not on the disks yet, and
    /// topics whose `keep` rule was removed.
    pub(crate) fn read_undeleted(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        let syncs = Some(self.owner.syncs());
        read(&mut self.copies, syncs, prefix, after, limit, now)
    }

    /// The topics with a prefix that this node stores, also as a replica. The flag says whether the
    /// topic still has a value, unlike a deleted one.
    pub(crate) fn stored_topics<'a>(
        &'a self,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], bool)> {
        let values = self.copies.values();
        let names = values.names(prefix, Bound::Unbounded);
        names.map(|(name, _)| (&name[..], values.has_value(name)))
    }
}

/// Reads the owned topics with a prefix, for [`LastValues::read`]. With `syncs`, it includes the
/// deletions that still wait for a disk, and the topics whose rule was removed.
pub(super) fn read(
    copies: &mut Copies,
    syncs: Option<&Syncs>,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
    now: Time,
) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
    let after = after.map_or(Bound::Unbounded, Bound::Excluded);
    let names = copies.values().names(prefix, after);
    let owned = names.filter(|(_, partition)| copies.owns(*partition));
    let names: Vec<_> = owned
        .take(limit + 1)
        .map(|(name, _)| name.to_bytes())
        .collect();
    let mut read = Vec::new();
    let mut bytes = 0;
    let mut last = None;
    for (count, name) in names.into_iter().enumerate() {
        if count == limit || bytes >= ANSWER_BYTES {
            return (read, last);
        }
        let is_unsynced =
            |id| syncs.is_some_and(|it| it.holds_ack(PartitionId::of_topic(&name), id));
        let is_shown = syncs.is_some() || !copies.values_mut().is_hidden(&name);
        let messages: Vec<_> = copies
            .values_mut()
            .entries(&name, prefix, now)
            .filter(|_| is_shown)
            .filter(|it| !it.is_deletion() || is_unsynced(it.id()))
            .map(|it| it.message.to_bytes())
            .collect();
        bytes += messages.iter().map(Bytes::len).sum::<usize>();
        last = Some(name.clone());
        if !messages.is_empty() {
            read.push((name, messages));
        }
    }

    (read, None)
}

/// Reads as many of the `wanted` partitions as fit into a page. Only those in `found` can have
/// topics with the requested prefix. Also returns the work done, as a number of topics to charge to
/// the work budget.
pub(super) fn read_page(
    context: &mut Context,
    copies: &mut Copies,
    fetch: &Fetch,
    wanted: &PartitionSet,
    found: &PartitionSet,
) -> (Page, usize) {
    let is_get = fetch.id.kind() == FetchKind::Get;
    let is_refresh = fetch.id.kind() == FetchKind::Refresh;
    let is_complete = context.mesh.is_complete(context.now);
    let mut builder = Builder {
        most_stamps: if is_get { 0 } else { MAX_STAMPS },
        // Include deletions for existing subscribers. If data may be missing, include them for a
        // new subscriber, too: its node needs them to skip older messages.
        has_deletions: is_refresh || (!is_get && !is_complete),
        ..Builder::default()
    };

    let mut unread = if is_refresh {
        // A refresh looks for values that subscribers have missed, and needs the origins' sequence
        // numbers in every partition. So also visit partitions without a matching topic.
        wanted.clone()
    } else {
        wanted.and(found)
    };
    for partition in unread.clone().iter() {
        if builder.is_full() {
            break;
        }
        let names = if found.contains(partition) {
            copies.values().names_in(partition, &fetch.prefix)
        } else {
            Vec::new()
        };
        builder.topics += names.len();
        read_partition(context, copies, &mut builder, partition, &names, fetch);
        unread.remove(partition);
    }

    let work = builder.topics.max(builder.heard.len() / 4) + builder.body.copied.len() / 1024;
    let page = Page {
        id: fetch.id,
        more: !unread.is_empty(),
        partitions: wanted.without(&unread),
        batch: Batch::of_parts(context.me, builder.headers, builder.body.into_parts()),
        heard: builder.heard,
        pruned: Trailing(builder.pruned),
        stamps: Trailing(builder.stamps),
        is_complete: Flag(is_complete),
    };
    (page, work)
}

/// Adds the messages of a partition to a page.
fn read_partition(
    context: &mut Context,
    copies: &mut Copies,
    builder: &mut Builder,
    partition: PartitionId,
    names: &[TopicName],
    fetch: &Fetch,
) {
    let start = builder.body.len();
    let mut count = 0;
    let now = context.now;
    let is_refresh = fetch.id.kind() == FetchKind::Refresh;
    let is_get = fetch.id.kind() == FetchKind::Get;
    let mut is_pruned = copies.values().has_lost_names(partition);
    for name in names {
        let mut last = None;
        let values = copies.values_mut();
        let is_shown = !values.is_hidden(name) && (is_get || !values.is_feed(name));
        if is_shown {
            for entry in values.entries(name, &fetch.prefix, now) {
                if builder.has_deletions || !entry.is_deletion() {
                    builder.body.add(&entry.message);
                    count += 1;
                    last = Some(entry.stamp);
                }
            }
        }
        if builder.stamps.len() < builder.most_stamps {
            builder.stamps.extend(last);
        }
        is_pruned |= last.is_none() && name.starts_with(&fetch.prefix);
    }

    if is_refresh && is_pruned {
        builder.pruned.push(partition);
    }
    if count > 0 {
        builder.headers.push(Header {
            stream: StreamId::values(partition),
            publisher: 0,
            first: MessageSeq::FIRST,
            count,
            messages: count,
            length: (builder.body.len() - start) as u32,
        });
    }

    // Add each origin's highest stored sequence number to the page, even if all matching topics are
    // deleted or expired. The reader needs it to skip old messages that the next owner publishes
    // again.
    if is_refresh || !names.is_empty() {
        let heard = heard_in(context, copies, partition)
            .into_iter()
            .filter(|(origin, number)| *number != RETIRED || builder.retired.insert(*origin))
            .map(|(origin, number)| LastHeard {
                partition,
                origin,
                number,
            });
        builder.heard.extend(heard);
    }
}

/// For each origin, the highest sequence number that is stored in a partition, or [`RETIRED`] if
/// the origin has long gone. Pages report these numbers to readers. A later owner must not report
/// lower ones, because readers would wait for it to catch up.
fn heard_in(
    context: &mut Context,
    copies: &Copies,
    partition: PartitionId,
) -> BTreeMap<Instance, MessageSeq> {
    let mut heard = BTreeMap::from_iter(copies.values().last_seen(partition));
    for (origin, last) in &mut heard {
        if context.is_long_gone(*origin) {
            *last = RETIRED;
        }
    }
    heard
}

impl Builder {
    fn is_full(&self) -> bool {
        self.body.len() + size_of_val(&self.heard[..]) >= PAGE_BYTES || self.topics >= PAGE_TOPICS
    }
}

impl Body {
    fn len(&self) -> usize {
        self.length
    }

    fn add(&mut self, message: &StoredMessage) {
        self.length += message.len();
        if message.len() <= COPIED_BYTES {
            self.copied.extend_from_slice(message);
        } else {
            self.end_part();
            self.parts.push(message.to_bytes());
        }
    }

    fn end_part(&mut self) {
        if !self.copied.is_empty() {
            self.parts
                .push(freeze_tight(std::mem::take(&mut self.copied)));
        }
    }

    fn into_parts(mut self) -> Vec<Bytes> {
        self.end_part();
        self.parts
    }
}
