//! The answer to a request for last values.

use bincode::enc::Encoder;
use bincode::error::EncodeError;
use bincode::{Decode, Encode};
use bytes::Bytes;

use crate::mesh::Instance;
use crate::wire::batch::Batch;
use crate::wire::partitions::PartitionSet;
use crate::wire::values::FetchId;
use crate::wire::{Flag, MessageSeq, PartitionId, Stamp, Trailing};

/// Replaces a sequence number in [`Page::heard`] if the origin has long gone. The page lists such
/// an origin only once, instead of in each partition.
pub(crate) const RETIRED: MessageSeq = MessageSeq::MAX;

/// Last values in whole partitions, for a subscriber or for a client's `$zmesh.get`.
#[derive(Clone, Debug, PartialEq, Eq, Decode)]
pub struct Page {
    /// The id of the fetch that this page answers.
    pub id: FetchId,
    /// The partitions that are completely read with this page.
    pub partitions: PartitionSet,
    /// Whether the sender has more of the requested partitions.
    pub more: bool,
    /// The stored messages of the matching topics.
    pub batch: Batch,
    /// The last published messages in these partitions, for each origin.
    pub heard: Vec<LastHeard>,
    /// Partitions in which a missing topic may have been evicted or have expired. Only filled in if
    /// the fetch looks for values that subscribers may have missed.
    pub pruned: Trailing<PartitionId>,
    /// The stamp of each topic's last message, in the order of the batch. The list can end early,
    /// and is empty for a get.
    pub stamps: Trailing<Stamp>,
    /// No other node can have values of these partitions that the sender lacks. Since version 14.
    pub is_complete: Flag,
}

/// The last message of one origin that an owner has published in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LastHeard {
    /// The partition.
    pub partition: PartitionId,
    /// The node that received the message from the publisher.
    pub origin: Instance,
    /// The message's sequence number at the origin.
    pub number: MessageSeq,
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
    /// answer. It is recognised by having `more` set and no partitions.
    pub(crate) fn warning(owner: Instance, id: FetchId) -> Self {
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

    /// A page without values that tells a peer the last stored sequence number of each partition
    /// and origin, when a session to that peer begins.
    pub(crate) fn session_start(owner: Instance, heard: Vec<LastHeard>) -> Self {
        Self {
            more: false,
            heard,
            ..Self::warning(owner, FetchId::SESSION_START)
        }
    }

    /// The entries of `heard`, except for origins that have gone long ago.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = &LastHeard> {
        self.heard.iter().filter(|it| it.number != RETIRED)
    }

    pub(crate) fn is_warning(&self) -> bool {
        self.more && self.partitions.is_empty()
    }
}
