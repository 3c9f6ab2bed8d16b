//! The facts about a history of messages that let a follower continue from a cursor.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::Id;
use crate::memory::prefetch;
use crate::mesh::{Instance, mix};
use crate::wire::{LogSeq, Stamp, Term};

/// A partition remembers the writes of this many owners. If a copy from before all of them returns,
/// followers can get a gap without having missed a message.
const MAX_VERSIONS: usize = 8;

/// Identifies a set of messages, by the sum of the hashes of their ids. A topic has the fingerprint
/// of all messages that it has ever had. Subtracting its newest messages gives its earlier
/// fingerprints, which serve as cursors.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode, Serialize, Deserialize,
)]
pub struct Fingerprint(pub(crate) u64);

impl Fingerprint {
    /// The fingerprint of no messages. A received topic with messages has it if its source has no
    /// fingerprints: a backup, version 0.2.1, or the message `Overwritten`.
    pub(crate) const EMPTY: Self = Self(0);

    /// Adds `count` consecutive messages of one origin, from the id `first` on. A message's hash is
    /// the difference of two neighbouring hashes, so any count takes the same time.
    pub(crate) fn with(self, first: Id, count: u64) -> Self {
        let (origin, number) = first;
        let start = mix(origin.0).wrapping_add(number.get());
        let sum = mix(start.wrapping_add(count)).wrapping_sub(mix(start));
        Self(self.0.wrapping_add(sum))
    }

    /// Subtracts the message with this id.
    pub(crate) fn without(self, id: Id) -> Self {
        Self(self.0.wrapping_sub(Self::EMPTY.with(id, 1).0))
    }

    /// A new fingerprint for the union of two histories whose common messages are unknown. No
    /// cursor of either history matches it.
    pub(crate) fn scrambled(self, other: Self) -> Self {
        Self(mix(!self.0).wrapping_add(mix(!other.0)))
    }
}

/// Says that a copy of a partition has had all records of one owner, up to a position in its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Version {
    /// A hash of the owner and its term.
    writer: u64,
    last: u64,
    /// About when the owner wrote its last record. The oldest versions are forgotten first.
    stamp: Stamp,
}

impl Version {
    pub(crate) fn new(owner: Instance, term: Term, last: LogSeq) -> Self {
        Self {
            writer: mix(mix(owner.0) ^ term.get()),
            last: last.get(),
            stamp: Stamp::ZERO,
        }
    }

    pub(crate) fn at(self, stamp: Stamp) -> Self {
        Self { stamp, ..self }
    }
}

/// Names a period in which no data of a partition was lost. A cursor of another epoch gets a gap.
/// The default means that no follower has read the partition.
///
/// A merge takes the higher epoch. That is the latest one that has followed a loss, or else the
/// earliest one. So a node that is briefly alone after its start voids no cursors of the others.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Encode,
    Decode,
    Serialize,
    Deserialize,
)]
pub struct Epoch(pub(crate) u64);

impl Epoch {
    const AFTER_LOSS: u64 = 1 << 63;

    pub(crate) fn new(start: Stamp, follows_loss: bool) -> Self {
        let rising = Self::AFTER_LOSS | (start.get() / 2 + 1);
        Self(if follows_loss { rising } else { !rising })
    }

    /// When the epoch began, or `None` if no follower has read the partition.
    pub(crate) fn start(self) -> Option<Stamp> {
        (self.0 != 0).then(|| Stamp::new(self.0.max(!self.0) << 1))
    }
}

/// Tells from which writes a copy of a partition descends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Ancestry {
    pub(crate) epoch: Epoch,
    /// A version vector, newest first. It tells an outdated copy, such as the disk of a restarted
    /// node, from a copy with writes of its own, even if their stored messages do not overlap.
    versions: Vec<Version>,
}

impl Ancestry {
    /// Notes that the copy has had an owner's records up to `version`.
    pub(crate) fn note(&mut self, version: Version) {
        match self
            .versions
            .iter()
            .position(|it| it.writer == version.writer)
        {
            Some(at) => {
                let known = &mut self.versions[at];
                known.last = known.last.max(version.last);
                known.stamp = known.stamp.max(version.stamp);
                if at == 0 {
                    return;
                }
            }
            None => {
                self.versions.reserve_exact(1);
                self.versions.push(version);
            }
        }
        self.versions
            .sort_by_key(|it| std::cmp::Reverse((it.stamp, it.writer)));
        self.versions.truncate(MAX_VERSIONS);
    }

    /// Adds the ancestry of a merged copy. Returns whether that has brought a later epoch or write.
    pub(crate) fn merge(&mut self, other: &Self) -> bool {
        let before = self.clone();
        self.epoch = self.epoch.max(other.epoch);
        for version in &other.versions {
            self.note(*version);
        }
        self.epoch > before.epoch || !self.versions.iter().all(|it| before.has(it))
    }

    /// Whether this copy has had all writes that the `other` copy has had.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        // Versions that this copy may have forgotten count as known if the other copy's newest
        // version is known, because an owner continues from the writes of earlier owners.
        let oldest = self.versions.get(MAX_VERSIONS - 1).map(|it| it.stamp);
        let may_be_forgotten = |version: &Version| oldest.is_some_and(|it| version.stamp < it);
        let Some((newest, older)) = other.versions.split_first() else {
            return true;
        };
        self.has(newest) && older.iter().all(|it| self.has(it) || may_be_forgotten(it))
    }

    /// Hints that a version will be noted soon.
    pub(crate) fn prefetch(&self) {
        prefetch(&self.versions[..]);
    }

    fn has(&self, version: &Version) -> bool {
        self.versions
            .iter()
            .any(|it| it.writer == version.writer && it.last >= version.last)
    }
}

/// A field that takes no bytes in its place. [`Part`](super::Part) encodes it at the end of the
/// message, where version 0.2.1 ignores it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Appended<T>(pub T);

impl<T> Encode for Appended<T> {
    fn encode<E: Encoder>(&self, _: &mut E) -> Result<(), EncodeError> {
        Ok(())
    }
}

impl<Context, T: Default> Decode<Context> for Appended<T> {
    fn decode<D: Decoder<Context = Context>>(_: &mut D) -> Result<Self, DecodeError> {
        Ok(Self::default())
    }
}

impl<'de, Context, T: Default> bincode::BorrowDecode<'de, Context> for Appended<T> {
    fn borrow_decode<D: bincode::de::BorrowDecoder<'de, Context = Context>>(
        decoder: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}
