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

/// Stands in [`Page::heard`] in place of the last sequence number of an origin whose process left
/// the mesh long ago. A page lists such an origin only once, instead of once for each partition.
pub(crate) const RETIRED: MessageSeq = MessageSeq::MAX;

/// One part of an owner's answer to a request for last values, for a subscriber or a `$zmesh.get`.
/// It has the matching values of some partitions. A partition is never split between pages.
#[derive(Clone, Debug, PartialEq, Eq, Decode)]
pub struct Page {
    /// The id of the request for last values that this page answers.
    pub id: FetchId,
    /// The partitions that this page covers. It has all their values that match the request.
    pub partitions: PartitionSet,
    /// Whether the answering node has further requested partitions that did not fit into this page.
    /// The reader must ask again for those.
    pub more: bool,
    /// The stored messages of the topics that match the requested prefix.
    pub batch: Batch,
    /// The sequence number of each origin's last stored message, in the partitions of this page.
    /// The reading node skips messages up to these numbers if a new owner publishes them again.
    pub heard: Vec<LastHeard>,
    /// The partitions in which topics may have been evicted or have expired. There, a topic's
    /// absence from this page does not prove that it was deleted. Only filled in for a node that
    /// reads values again because its subscribers may have missed some.
    pub pruned: Trailing<PartitionId>,
    /// The stamp of each topic's last message, in the order of the topics in `batch`. The list has
    /// a size limit, so the last topics may have no stamp. It is empty in the answer to a
    /// `$zmesh.get`.
    pub stamps: Trailing<Stamp>,
    /// Whether the answering owner is sure that it lacks no values that other nodes have in this
    /// page's partitions.
    pub is_complete: Flag,
}

/// Identifies the last message from one origin that a partition's owner has stored and sent on to
/// subscribers.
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
        if self.is_complete.0 {
            (Some(&self.pruned.0), Some(&self.stamps.0), true).encode(encoder)
        } else {
            self.pruned.encode_before(&self.stamps, encoder)
        }
    }
}

impl Page {
    /// Builds an empty page that warns the reader that values may be missing from the answer that
    /// follows. It is sent for a `$zmesh.get` or a watcher's snapshot. The reader recognises it
    /// because `more` is set and `partitions` is empty.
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

    /// Builds the page without values that an owner sends when a session with a peer begins.
    /// `heard` tells the peer the last sequence number that the owner has stored from each origin,
    /// by partition.
    pub(crate) fn session_start(owner: Instance, heard: Vec<LastHeard>) -> Self {
        Self {
            more: false,
            heard,
            ..Self::warning(owner, FetchId::SESSION_START)
        }
    }

    /// The last sequence numbers that this page lists, by partition and origin. Skips origins that
    /// left the mesh long ago, for which the page has only a placeholder.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = &LastHeard> {
        self.heard.iter().filter(|it| it.number != RETIRED)
    }

    pub(crate) fn is_warning(&self) -> bool {
        self.more && self.partitions.is_empty()
    }
}
