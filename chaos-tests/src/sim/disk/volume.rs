//! What a disk keeps from one process to the next: its synced rows and its size.

use std::collections::BTreeMap;
use std::convert::Infallible;

use zmesh_core::disk::{Rows, Write};

/// The size of an empty database with its reserve, and the room of a disk that is not full.
const EMPTY_BYTES: usize = 2 << 20;
const AMPLE_BYTES: usize = 1 << 30;

/// The storage of a host. Erasures may exceed its limit, as they use the node's reserve.
#[derive(Debug, Default)]
pub struct Volume {
    table: BTreeMap<Vec<u8>, Vec<u8>>,
    limit_bytes: Option<usize>,
}

impl Volume {
    pub(super) fn read(&self) -> Rows {
        let mut rows = Rows::default();
        for (key, value) in &self.table {
            rows.read(key, value).expect("a node reads its own rows");
        }
        rows
    }

    /// The keys and the values.
    pub(in crate::sim) fn rows(&self) -> impl Iterator<Item = (&Vec<u8>, &Vec<u8>)> {
        self.table.iter()
    }

    pub(super) fn leave_free(&mut self, bytes: Option<isize>) {
        self.limit_bytes = bytes.map(|it| self.used_bytes().saturating_add_signed(it));
    }

    pub(super) fn room_bytes(&self) -> u64 {
        self.limit_bytes.map_or(AMPLE_BYTES, |it| EMPTY_BYTES + it) as u64
    }

    fn used_bytes(&self) -> usize {
        self.table.iter().map(|it| it.0.len() + it.1.len()).sum()
    }

    /// As in the database, a commit cannot use the space that it frees.
    pub(super) fn fits(&self, rows: &Rows) -> bool {
        (self.limit_bytes).is_none_or(|limit| self.used_bytes() + written_bytes(rows) <= limit)
    }

    pub(super) fn commit(&mut self, rows: &Rows) {
        let table = &mut self.table;
        let Ok(()) = rows.write(|write| {
            match write {
                Write::Put(key, value) => _ = table.insert(key.to_vec(), value.clone()),
                Write::Erase(key) => _ = table.remove(key),
                Write::EraseRange(from, to) => {
                    let keys = table.range(from.to_vec()..to.to_vec());
                    for key in Vec::from_iter(keys.map(|it| it.0.clone())) {
                        table.remove(&key);
                    }
                }
            }
            Ok::<(), Infallible>(())
        });
    }
}

pub(super) fn written_bytes(rows: &Rows) -> usize {
    let mut bytes = 0;
    let Ok(()) = rows.write(|write| {
        if let Write::Put(key, value) = write {
            bytes += key.len() + value.len();
        }
        Ok::<(), Infallible>(())
    });
    bytes
}
