//! The checksums of rows, and the database's first row. The first row says which rows have a
//! checksum, and whether later commits are in a write-ahead log.
//!
//! redb checks pages only when it opens a file, and computes a new checksum when it rewrites a
//! damaged page. A row's checksum is computed from the data in memory, and stays with the row.

use zmesh_core::disk::{BACKUP_FORMAT, FORMAT, FormatError};

use super::file::FileError;
use super::records::WalKey;

pub(super) const FORMAT_KEY: &[u8] = &[0];

/// The format of a database that is complete without a write-ahead log.
const PLAIN_FORMAT: u32 = 2;

const CHECKSUM_BYTES: usize = 4;

/// Which rows end with a checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Checked {
    /// No row has a checksum (format 1).
    None,
    /// A migration is under way, and the rows below this key have checksums.
    Below(Vec<u8>),
    All,
    /// All rows have checksums, and later commits may be in the write-ahead log with this key. Only
    /// this variant needs format 3.
    AllWithWal(WalKey),
}

impl Checked {
    /// Reads the value of the first row.
    pub(super) fn read(value: &[u8]) -> Result<Self, FileError> {
        let (format, rest) = value.split_first().ok_or(FormatError::Malformed)?;
        let is_valid_as = |format: u32| {
            let value = [&[format as u8], rest].concat();
            Self::All.verify(FORMAT_KEY, &value).is_ok()
        };
        let key = &rest[..rest.len().saturating_sub(CHECKSUM_BYTES)];
        match u32::from(*format) {
            BACKUP_FORMAT if rest.is_empty() => Ok(Self::None),
            PLAIN_FORMAT if is_valid_as(PLAIN_FORMAT) && key.is_empty() => Ok(Self::All),
            PLAIN_FORMAT if is_valid_as(PLAIN_FORMAT) => Ok(Self::Below(key.into())),
            FORMAT if is_valid_as(FORMAT) => {
                let key = key.try_into().map_err(|_| FormatError::Malformed)?;
                Ok(Self::AllWithWal(key))
            }
            // If only the format number is damaged, the checksum still fits a known format.
            newer if newer > FORMAT && !is_valid_as(PLAIN_FORMAT) && !is_valid_as(FORMAT) => {
                Err(FormatError::Newer(newer).into())
            }
            _ => Err(FormatError::Malformed.into()),
        }
    }

    /// The value of the first row.
    pub(super) fn to_value(&self) -> Vec<u8> {
        let (format, key): (u32, &[u8]) = match self {
            Self::None => return vec![BACKUP_FORMAT as u8],
            Self::Below(key) => (PLAIN_FORMAT, key),
            Self::All => (PLAIN_FORMAT, &[]),
            Self::AllWithWal(key) => (FORMAT, key),
        };
        Self::All.seal(FORMAT_KEY, &[&[format as u8], key].concat())
    }

    /// Returns the stored form of a value, which ends with a checksum if the row needs one.
    pub(super) fn seal(&self, key: &[u8], value: &[u8]) -> Vec<u8> {
        let mut stored = value.to_vec();
        self.seal_in_place(key, &mut stored);
        stored
    }

    /// Turns a value into its stored form, without copying it.
    pub(super) fn seal_in_place(&self, key: &[u8], value: &mut Vec<u8>) {
        if self.covers(key) {
            let sum = checksum(key, value);
            // Without this, appending the checksum would double the buffer of a large value.
            value.reserve_exact(CHECKSUM_BYTES);
            value.extend_from_slice(&sum);
        }
    }

    /// Appends the stored form of a value to a buffer.
    pub(super) fn seal_into(&self, key: &[u8], value: &[u8], buffer: &mut Vec<u8>) {
        buffer.extend_from_slice(value);
        if self.covers(key) {
            buffer.extend_from_slice(&checksum(key, value));
        }
    }

    /// Verifies a stored value, and returns it without its checksum.
    pub(super) fn verify<'a>(&self, key: &[u8], stored: &'a [u8]) -> Result<&'a [u8], FileError> {
        match stored.split_last_chunk() {
            _ if !self.covers(key) => Ok(stored),
            Some((value, sum)) if *sum == checksum(key, value) => Ok(value),
            _ => Err(FileError::Damaged("a row has a wrong checksum".into())),
        }
    }

    fn covers(&self, key: &[u8]) -> bool {
        match self {
            Self::None => false,
            Self::Below(end) => key < &end[..],
            Self::All | Self::AllWithWal(_) => true,
        }
    }
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new_with_initial(key.len() as u32);
    hasher.update(key);
    hasher.update(value);
    hasher.finalize().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_does_not_double_the_buffer_of_a_large_value() {
        let stored = Checked::All.seal(b"key", &vec![7; 1 << 20]);
        assert!(stored.capacity() < stored.len() * 3 / 2);
    }
}
