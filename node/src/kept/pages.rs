//! The owner's answers to requests for kept messages. They are sent in pages.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Bytes, BytesMut};
use zmesh_partition::Partition;

use super::message::Fetch;
use super::{KEPT, Kept, Output, PartitionSet};
use crate::forward::{Batch, Header, Instance, Page, Time};
use crate::output::Inner;

/// A page is full with this many bytes. It always contains whole partitions.
const PAGE_BYTES: usize = 256 << 10;

/// An answer over HTTP ends after this many bytes. As JSON, it can have five times as many, and it
/// must reach another node within two seconds.
const ANSWER_BYTES: usize = 4 << 20;

/// If a prefix has more topics, they are found by their partition, so that a page need not look at
/// all of them.
const FEW_TOPICS: usize = 1000;

/// How many requests can wait until this node owns the partitions. Others get an empty page.
const MOST_WAITING: usize = 1000;

/// Collects messages for a page.
struct Builder {
    headers: Vec<Header>,
    heard: Vec<(u16, Instance, u64)>,
    body: BytesMut,
}

impl Kept {
    /// The partitions that this node owns.
    pub fn owned(&self) -> &PartitionSet {
        &self.owned
    }

    /// The kept messages of the topics with a prefix that this node owns, by name: those after a
    /// name, and at most `limit` or some MiB. If there are more, also returns the last name that
    /// was read.
    pub fn read(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names = self.values.names(prefix, after);
        let is_owned = |name: &&Bytes| self.owned.contains(Partition::of_topic(name).get());
        let names: Vec<Bytes> = names.filter(is_owned).take(limit + 1).cloned().collect();
        let (mut read, mut bytes, mut last) = (Vec::new(), 0, None);
        for (count, name) in names.into_iter().enumerate() {
            if count == limit || bytes >= ANSWER_BYTES {
                return (read, last);
            }
            let messages = self.values.read(&name, prefix, now);
            let messages: Vec<Bytes> = messages.cloned().collect();
            bytes += messages.iter().map(Bytes::len).sum::<usize>();
            last = Some(name.clone());
            if !messages.is_empty() {
                read.push((name, messages));
            }
        }
        (read, None)
    }

    /// A node asks for kept messages.
    pub fn handle_fetch(&mut self, from: Instance, fetch: &Fetch) {
        self.activate();
        let mut wanted = fetch.partitions.and(&self.owned);
        wanted.subtract(&self.withheld);
        let mut others = fetch.partitions.clone();
        others.subtract(&wanted);
        let may_get_others = self.context.may_get(&others);
        // An empty page would make the reader ask again and again.
        let is_unsure = self.context.mesh.was_isolated(self.context.now);
        let waits = wanted.is_empty() && may_get_others || is_unsure;
        if waits && self.claims.fetches.len() < MOST_WAITING {
            return self.claims.fetches.push((from, fetch.clone()));
        }
        let (read, builder) = self.read_page(&fetch.prefix, &wanted);
        let Builder {
            headers,
            heard,
            body,
        } = builder;
        let page = Page {
            id: fetch.id,
            more: read.len() < wanted.len() || may_get_others && !wanted.is_empty(),
            partitions: read,
            batch: Batch::received(self.context.me, headers, body.freeze()),
            heard,
        };
        self.context
            .outputs
            .push_back(Output::Inner(Inner::Page(from, Box::new(page))));
    }

    /// Reads the messages of topics with a prefix in some of these partitions, as many as fit into
    /// a page. Returns these partitions and the page.
    fn read_page(&mut self, prefix: &[u8], wanted: &PartitionSet) -> (PartitionSet, Builder) {
        let names = self.values.names(prefix, Bound::Unbounded);
        let names: Vec<Bytes> = names.take(FEW_TOPICS + 1).cloned().collect();
        let mut builder = Builder {
            headers: Vec::new(),
            heard: Vec::new(),
            body: BytesMut::new(),
        };
        let mut read = PartitionSet::default();
        if names.len() <= FEW_TOPICS {
            let mut found: BTreeMap<u16, Vec<Bytes>> = BTreeMap::new();
            for name in names {
                let partition = Partition::of_topic(&name).get();
                found.entry(partition).or_default().push(name);
            }
            read = wanted.clone();
            for (partition, names) in found {
                if builder.body.len() >= PAGE_BYTES {
                    read.remove(partition);
                } else if wanted.contains(partition) {
                    self.read_partition(&mut builder, partition, &names, prefix);
                }
            }
        } else {
            for partition in wanted.iter() {
                if builder.body.len() >= PAGE_BYTES {
                    break;
                }
                let names = self.values.names_in(partition);
                self.read_partition(&mut builder, partition, &names, prefix);
                read.insert(partition);
            }
        }
        (read, builder)
    }

    /// Adds the messages of a partition to a page.
    fn read_partition(
        &mut self,
        builder: &mut Builder,
        partition: u16,
        names: &[Bytes],
        prefix: &[u8],
    ) {
        let (start, mut count, now) = (builder.body.len(), 0, self.context.now);
        for name in names {
            for message in self.values.read(name, prefix, now) {
                builder.body.extend_from_slice(message);
                count += 1;
            }
        }
        if count == 0 {
            return;
        }
        builder.headers.push(Header {
            partition: partition | KEPT,
            publisher: 0,
            first: 1,
            count,
            messages: count,
            length: (builder.body.len() - start) as u32,
        });
        let heard = self.heard_in(partition).into_iter();
        let heard = heard.map(|(origin, number)| (partition, origin, number));
        builder.heard.extend(heard);
    }

    pub(super) fn announce_merged(&mut self, _partition: u16) {}
}
