//! The answer to a request for last values.

use bincode::enc::Encoder;
use bincode::error::EncodeError;
use bincode::{Decode, Encode};
use bytes::Bytes;

use crate::mesh::Instance;
use crate::wire::batch::Batch;
use crate::wire::partitions::PartitionSet;
use crate::wire::{Flag, Trailing};

/// The lowest id of a fetch for a client's `$zmesh.get`. Fetches for subscribers have lower ids.
pub(crate) const FIRST_GET: u64 = 1 << 63;

/// The lowest id of a request for values that subscribers may have missed.
pub(crate) const FIRST_REFRESH: u64 = 1 << 62;

/// The lowest id of a request for a watcher. Before version 15, it gets no [`Page::warning`].
pub(crate) const FIRST_SNAPSHOT: u64 = 1 << 61;

/// The id of the empty page that an owner sends unasked, to tell at which positions of its logs a
/// new session begins.
pub(crate) const SESSION_START: u64 = 0;

/// In place of a number in [`Page::heard`]: the origin has gone so long ago that the page names it
/// in no other partition.
pub(crate) const RETIRED: u64 = u64::MAX;

/// Whether a fetch with this id reads values that subscribers may have missed. Its page always
/// includes deletions.
pub(crate) fn is_refresh(id: u64) -> bool {
    (FIRST_REFRESH..FIRST_GET).contains(&id)
}

/// Last values in whole partitions, for a subscriber or for a client's `$zmesh.get`.
#[derive(Clone, Debug, PartialEq, Eq, Decode)]
pub struct Page {
    /// The id of the fetch that this page answers.
    pub id: u64,
    /// The partitions that are completely read with this page.
    pub partitions: PartitionSet,
    /// Whether the sender has more of the requested partitions.
    pub more: bool,
    /// The stored messages of the matching topics.
    pub batch: Batch,
    /// The last published messages in these partitions: partition, origin, and number there.
    pub heard: Vec<(u16, Instance, u64)>,
    /// Partitions in which topics may be absent because they were evicted or have expired. Only for
    /// values that subscribers may have missed.
    pub pruned: Trailing<u16>,
    /// The stamp of each topic's last message, in the order of the batch. The list can end early,
    /// and is empty for a get.
    pub stamps: Trailing<u64>,
    /// No other node can have values of these partitions that the sender lacks. Since version 14.
    pub is_complete: Flag,
}

impl Encode for Page {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (
            self.id,
            &self.partitions,
            self.more,
            &self.batch,
            &self.heard,
        )
            .encode(encoder)?;
        match self.is_complete.0 {
            true => (Some(&self.pruned.0), Some(&self.stamps.0), true).encode(encoder),
            false => self.pruned.encode_before(&self.stamps, encoder),
        }
    }
}

impl Page {
    /// An empty page that warns a get or a watcher that values may be missing. It precedes the
    /// answer. No other page has `more` without a partition.
    pub(crate) fn warning(owner: Instance, id: u64) -> Self {
        Self {
            id,
            partitions: PartitionSet::default(),
            more: true,
            batch: Batch::received(owner, Vec::new(), Bytes::new()),
            heard: Vec::new(),
            pruned: Default::default(),
            stamps: Default::default(),
            is_complete: Flag(false),
        }
    }

    /// An empty page that tells a peer at which positions of the owner's logs a new session begins.
    pub(crate) fn session_start(owner: Instance, heard: Vec<(u16, Instance, u64)>) -> Self {
        Self {
            more: false,
            heard,
            ..Self::warning(owner, SESSION_START)
        }
    }

    /// The entries of `heard`, except for origins that have gone long ago.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = &(u16, Instance, u64)> {
        self.heard.iter().filter(|it| it.2 != RETIRED)
    }

    pub(crate) fn is_warning(&self) -> bool {
        self.more && self.partitions.is_empty()
    }
}
