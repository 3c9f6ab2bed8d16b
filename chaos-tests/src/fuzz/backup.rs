//! The rows of a backup, as a restore sends them. What is accepted must split without a loss.

use zmesh_core::disk::Rows;
use zmesh_node::disk::DataFile;

/// Reads the bytes as a part of a backup, and as one row of its file.
pub fn run(bytes: &[u8]) {
    if let Ok(rows) = Rows::from_bytes(bytes) {
        assert_eq!(Rows::from_bytes(&rows.to_bytes()).as_ref(), Ok(&rows));
        check_parts(rows);
    }
    let row = bytes.split_first();
    if let Some((key, value)) = row.and_then(|(at, rest)| rest.split_at_checked((*at).into())) {
        let mut rows = Rows::default();
        if rows.read(key, value).is_ok() {
            check_parts(rows);
        }
    }
}

fn check_parts(rows: Rows) {
    let entries = |it: &Rows| it.tasks() + it.topics();
    let mut left = entries(&rows);
    for part in rows.into_parts() {
        left -= entries(&Rows::from_bytes(&part.to_bytes()).expect("a part is valid"));
    }
    assert_eq!(left, 0);
}

/// The backups of the first format, and a row of zeros for each kind of row.
pub fn examples() -> Vec<Vec<u8>> {
    let folder = crate::root().join("chaos-tests/tests/formats/1");
    let mut examples = Vec::new();
    for name in ["backup.zmesh", "earlier.zmesh"] {
        let rows = DataFile::load(&folder.join(name)).expect("it is a backup");
        examples.push(rows.to_bytes());
    }
    for kind in 1..=8 {
        examples.push([&[33, kind][..], &[0; 128]].concat());
    }
    examples
}
