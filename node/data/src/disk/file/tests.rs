//! Checksums of rows, the migration that adds them, and what counts as damage.

use tempfile::NamedTempFile;
use zmesh_core::disk::FORMAT;

use super::*;

fn open_file(path: &Path) -> DataFile {
    DataFile::open(path, &Progress::default()).unwrap()
}

fn key(number: u64) -> Vec<u8> {
    [&[4, 0, 0, 0, 1, b'q'][..], &[0; 8], &number.to_be_bytes()].concat()
}

/// Tasks of 16 KiB.
fn tasks(numbers: impl IntoIterator<Item = u64>) -> Rows {
    let value = [&[0, 0, 0, 0, 0x80, 0x80, 1][..], &[7; 1 << 14], &[0]].concat();
    let mut rows = Rows::default();
    for number in numbers {
        rows.read(&key(number), &value).unwrap();
    }
    rows
}

#[test]
fn a_file_is_whole_after_a_crash_at_each_step_of_its_migration() {
    let [path, crashed] = [(); 2].map(|()| NamedTempFile::new().unwrap().into_temp_path());
    let (all, mut steps) = (tasks(0..200), 0);
    DataFile::create(&path).unwrap().add(&all).unwrap();
    let mut file = open_file(&path).upgraded();
    while file.is_migrating() {
        file.add(&tasks([0, 64, 199])).unwrap();
        file.migrate_some().unwrap();
        // Windows cannot copy a locked file.
        let open = cfg!(unix).then_some(file);
        std::fs::copy(&path, &crashed).unwrap();
        drop(open);
        std::fs::rename(&crashed, &path).unwrap();
        (file, steps) = (open_file(&path), steps + 1);
        assert!(file.rows(Limits::NONE).unwrap().rows == all);
    }
    assert_eq!((steps, file.checked), (4, Checked::All));
}

#[test]
fn damage_in_a_page_with_a_valid_checksum_is_noticed() {
    // Flip one bit: in a body, in a key, and in the format number.
    for (from, to, at) in [
        (key(0), key(0), Some(99)),
        (key(0), key(1), None),
        (vec![0], vec![0], Some(0)),
    ] {
        let path = NamedTempFile::new().unwrap().into_temp_path();
        let file = DataFile::create_with(&path, Checked::All, &Progress::default()).unwrap();
        file.add(&tasks([0])).unwrap();
        let damaged = file.transact(None, |table| {
            let mut value = table.remove(&from[..])?.unwrap().value().to_vec();
            at.into_iter().for_each(|at| value[at] ^= 1);
            Ok(table.insert(&to[..], &value[..]).map(drop)?)
        });
        damaged.unwrap();
        assert!(matches!(
            file.rows(Limits::NONE),
            Err(FileError::Damaged(_))
        ));
    }
}

#[test]
fn other_versions_are_no_damage() {
    assert!(matches!(
        Checked::read(&[FORMAT as u8 + 1]),
        Err(FileError::Newer(_))
    ));
    for error in [
        redb::Error::LockProtocolMismatch,
        redb::Error::UpgradeRequired(2),
    ] {
        assert!(!matches!(error.into(), FileError::Damaged(_)));
    }
}

#[test]
#[cfg(unix)]
fn a_commit_does_not_hide_that_its_file_was_overwritten_meanwhile() {
    for is_truncated in [false, true] {
        let path = NamedTempFile::new().unwrap().into_temp_path();
        DataFile::create(&path).unwrap().add(&tasks([0])).unwrap();
        let file = open_file(&path);
        let mut older = std::fs::read(&path).unwrap();
        file.add(&tasks([1])).unwrap();
        let same = std::fs::read(&path).unwrap();
        std::fs::write(&path, &same).unwrap();
        file.verify().unwrap();
        older.resize(same.len(), 0);
        let other = if is_truncated { &same[..4096] } else { &older };
        let written = file.transact(None, |_| Ok(std::fs::write(&path, other)?));
        assert!(written.is_err());
        assert!(matches!(file.verify(), Err(FileError::Damaged(_))));
    }
}

#[test]
fn a_batch_beyond_the_cache_reports_progress_and_is_written_in_the_order_of_its_keys() {
    let (path, progress) = (
        NamedTempFile::new().unwrap().into_temp_path(),
        Progress::default(),
    );
    let file = DataFile::create_with(&path, Checked::All, &progress).unwrap();
    let value = [&[0, 0, 0, 1, 0x80, 7][..], &[7; 896]].concat();
    let mut values = Rows::default();
    for number in 0..20_000 {
        let key = [
            &[6, 0, 0, 0, 5],
            format!("{number:05}").as_bytes(),
            &[1; 24],
        ]
        .concat();
        values.read(&key, &value).unwrap();
    }
    file.add(&values).unwrap();
    assert!(progress.parts().borrow().is_some());
    // Written in the order of their partitions, these 19 MB would cause 81 MB of writes.
    let written = progress.take_written();
    assert!(written < 50_000_000, "{written}");
}

#[test]
fn a_large_row_is_stored_and_counted_like_small_ones() {
    let path = NamedTempFile::new().unwrap().into_temp_path();
    let file = DataFile::create_with(&path, Checked::All, &Progress::default()).unwrap();
    let large = [
        &[0, 0, 0, 0, 0x80, 0x80, 0x80, 1][..],
        &vec![7; 1 << 21],
        &[0],
    ]
    .concat();
    let mut rows = tasks(0..2);
    rows.read(&key(2), &large).unwrap();
    let growth = [(); 2].map(|()| file.commit(&rows, None).unwrap());

    let loaded = file.rows(Limits::NONE).unwrap();
    assert!(loaded.rows == rows);
    let format_row = FORMAT_KEY.len() + Checked::All.to_value().len();
    assert_eq!(growth, [loaded.bytes as i64 - format_row as i64, 0]);
}

#[test]
fn a_fold_applies_erasures_in_their_order_and_each_record_once() {
    let change = |kind: u8, first: &[u8], second: &[u8]| {
        let [a, b] = [first, second].map(|it| (it.len() as u32).to_be_bytes());
        [&[kind][..], &a, first, &b, second].concat()
    };
    let records = [
        Record::of(1, &tasks(0..6)),
        Record::decode(2, &change(2, &key(0), &[])),
        Record::decode(3, &change(3, &key(2), &key(5))),
        Record::of(4, &tasks([3])),
    ];
    let records = records.map(Option::unwrap);
    let stamp = |commits| Stamp {
        commits,
        ..Stamp::default()
    };
    let path = NamedTempFile::new().unwrap().into_temp_path();
    let mut file = DataFile::create_with(&path, Checked::All, &Progress::default()).unwrap();
    file.commit(&Rows::default(), Some(&stamp(0))).unwrap();

    file.fold(&records, Some(&tasks([0])), &stamp(5), None)
        .unwrap();
    file.fold(&records, None, &stamp(5), None).unwrap();
    assert!(file.rows(Limits::NONE).unwrap().rows == tasks([0, 1, 3, 5]));
}
