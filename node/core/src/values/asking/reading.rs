//! A get: reads the values of a prefix once, from the owners of their partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_partition::Partition;
use zmesh_zmtp::frames::WIDEST;

use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{Coverage, Instance, Mesh, Time};
use crate::names::name_of;
use crate::pubsub::{Reader, for_each_message};
use crate::wire::PartitionSet;
use crate::wire::values::Page;

/// The progress of one get, which reads the last values of a prefix from their owners.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) reader: Reader,
    /// Whether values may be missing, so that the get must end with an error.
    pub(super) is_partial: bool,
    /// Whether the get asks for exactly one topic, instead of all topics with its prefix.
    pub(super) is_exact: bool,
}

/// The partitions of each owner in this node's ring. Computed when a get first needs them.
#[derive(Debug, Default)]
pub(super) struct Owners(BTreeMap<Instance, PartitionSet>);

impl Reading {
    /// The only node that a get of one topic asks at first. If that fails, it asks all nodes.
    pub(super) fn first_owner(&self, mesh: &Mesh) -> Option<Instance> {
        let is_first = self.is_exact && !self.reader.has_asked();
        is_first.then(|| mesh.live_owner_of(Partition::of_topic(&self.reader.prefix)))
    }

    /// Passes the messages of a page to `found`. Ignores the page's values in the `untrusted`
    /// partitions. Returns whether the get has read any new partition from the page.
    pub(super) fn read_page(
        &mut self,
        mesh: &Mesh,
        from: Instance,
        page: &Page,
        untrusted: &PartitionSet,
        now: Time,
        mut found: impl FnMut(Bytes),
    ) -> bool {
        self.is_partial |= mesh.coverage() == Coverage::Partial;
        let read = self.reader.take(from, page, untrusted, now);
        let result = page.batch.for_each_record(|header, chunk, range| {
            if !read.contains(header.stream.partition()) {
                return Ok(());
            }
            for_each_message(chunk, range, WIDEST, |span| {
                if !self.is_exact || name_of(&span, chunk) == self.reader.prefix {
                    found(compact(&chunk.slice(span.range())));
                }
            })
        });
        invariant("the router passes on only valid pages", || result.is_ok());
        !read.is_empty()
    }
}

impl Owners {
    /// The partitions in a page that this node's ring does not assign to the page's sender. A
    /// sender that was alone until just now still acts as the owner of all partitions, without
    /// having their values.
    pub(super) fn not_owned_by_sender(
        &mut self,
        mesh: &Mesh,
        from: Instance,
        page: &Page,
    ) -> PartitionSet {
        if self.0.is_empty() {
            for partition in Partition::all() {
                let owned = self.0.entry(mesh.live_owner_of(partition)).or_default();
                owned.insert(partition.into());
            }
        }
        let mut foreign = page.partitions.clone();
        if let Some(owned) = self.0.get(&from) {
            foreign.subtract(owned);
        }
        foreign
    }
}
