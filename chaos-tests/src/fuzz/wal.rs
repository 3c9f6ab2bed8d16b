//! The write-ahead log of a data folder. Only intact records are read, and in their order.

use zmesh_core::disk::Rows;
use zmesh_node::disk::DataFile;
use zmesh_node::disk::records::{PAGE_BYTES, Record, Tail, WalKey, first_page};

const KEY: WalKey = [7; 32];

/// Reads the bytes as the changes of a record, and as damage to a log with three such records.
pub fn run(bytes: &[u8]) {
    let record = |number| Record::decode(number, bytes).or_else(|| Record::decode(number, &[]));
    let written = Vec::from_iter((1..=3).filter_map(record));
    let mut log = first_page(&KEY);
    let mut starts = Vec::new();
    for record in &written {
        assert!(record.changes().count() <= bytes.len());
        starts.push(log.len());
        log.extend(record.to_pages(&KEY));
    }
    assert_eq!(Tail::parse(&log, &KEY, 0).records, written);
    assert!(Tail::parse(&log, &[8; 32], 0).is_absent);

    let Some(([page, offset], damage)) = bytes.split_first_chunk() else {
        return;
    };
    let at = (usize::from(*page) * PAGE_BYTES + usize::from(*offset)) % log.len();
    match damage {
        [] => log.truncate(at),
        _ => log[at..]
            .iter_mut()
            .zip(damage)
            .for_each(|(old, new)| *old = *new),
    }
    let tail = Tail::parse(&log, &KEY, 0);
    let untouched = starts[1..].iter().filter(|next| **next <= at).count();
    assert!(written.starts_with(&tail.records) && tail.records.len() >= untouched);
    assert!(tail.highest <= 3);
}

/// The changes that write the rows of a backup, and those of an empty batch.
pub fn examples() -> Vec<Vec<u8>> {
    let backup = crate::root().join("chaos-tests/tests/formats/1/backup.zmesh");
    let rows = DataFile::load(&backup).expect("it is a backup");
    let records = [rows, Rows::default()].map(|it| Record::of(1, &it).expect("it is small"));
    Vec::from_iter(records.iter().map(|it| it.bytes().to_vec()))
}
