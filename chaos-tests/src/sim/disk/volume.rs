//! What a disk keeps from one process to the next: its synced rows and its size.

use std::collections::BTreeMap;
use std::convert::Infallible;

use zmesh_core::disk::{Rows, Write};
use zmesh_core::mesh::Instance;
use zmesh_core::wire::queues::TaskId;

use crate::sim::process::ProcessId;
use crate::sim::watch::{Planted, Watch};

/// The first bytes of the keys of finished ids and of tasks: see docs/storage-format.md.
const FINISHED: u8 = 3;
const TASK: u8 = 4;

/// The size of an empty database with its reserve, and the room of a disk that is not full.
const EMPTY_BYTES: usize = 2 << 20;
const AMPLE_BYTES: usize = 1 << 30;

/// The storage of a host. Erasures may exceed its limit, as they use the node's reserve.
#[derive(Debug, Default)]
pub struct Volume {
    table: BTreeMap<Vec<u8>, Vec<u8>>,
    limit_bytes: Option<usize>,
    pub(super) last_writer: Option<(ProcessId, Vec<Instance>)>,
    /// How many clock jumps came before the last write.
    pub(super) jumps: usize,
}

impl Volume {
    pub(super) fn read(&self) -> Rows {
        let mut rows = Rows::default();
        for (key, value) in &self.table {
            rows.read(key, value).expect("a node reads its own rows");
        }
        rows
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
        self.limit_bytes.is_none_or(|limit| {
            let mut bytes = self.used_bytes();
            let Ok(()) = rows.write(|write| {
                if let Write::Put(key, value) = write {
                    bytes += key.len() + value.len();
                }
                Ok::<(), Infallible>(())
            });
            bytes <= limit
        })
    }

    pub(super) fn commit(&mut self, rows: &Rows, watch: &mut Watch) {
        let loses_ends = watch.planted == Some(Planted::LostEnds);
        let (table, mut added, mut erased) = (&mut self.table, Vec::new(), Vec::new());
        let Ok(()) = rows.write(|write| {
            match write {
                Write::Put([FINISHED, ..], _) | Write::Erase(_) if loses_ends => {}
                Write::Put(key, value) => {
                    let is_new = table.insert(key.to_vec(), value.to_vec()).is_none();
                    added.extend(task_of(key).filter(|_| is_new));
                }
                Write::Erase(key) => erased.extend(table.remove(key).and(task_of(key))),
                Write::EraseRange(from, to) => {
                    let keys = table.range(from.to_vec()..to.to_vec());
                    for key in Vec::from_iter(keys.map(|it| it.0.clone())) {
                        table.remove(&key);
                    }
                }
            }
            Ok::<(), Infallible>(())
        });
        watch.stored(&added, &erased);
    }
}

fn task_of(key: &[u8]) -> Option<TaskId> {
    let (rest, number) = key.strip_prefix(&[TASK])?.split_last_chunk()?;
    Some(TaskId {
        origin: u64::from_be_bytes(*rest.last_chunk()?),
        number: u64::from_be_bytes(*number),
    })
}
