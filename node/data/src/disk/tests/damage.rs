//! Tests logs that are damaged, gone, overwritten or separated from their database.

use zmesh_core::disk::FORMAT;

use super::*;
use crate::disk::file::FileError;
use crate::disk::memory::Limits;

/// The error with which a node without replicas refuses these files. `Folder::check` must agree.
fn refusal(files: &Files) -> String {
    let place = folder_with(files);
    let checked = Folder::check(place.path(), "cluster", "node", None);
    let refused = open(&place).map(drop);
    assert_eq!(checked, refused);
    refused.unwrap_err().to_string()
}

fn batches_in(files: &Files) -> u64 {
    open(&folder_with(files)).unwrap().1.tasks() as u64 - 1
}

#[test]
fn a_damaged_record_does_not_pass_for_a_torn_one() {
    let older_lock = [1u64, !1].map(u64::to_be_bytes).concat();
    // The lock file reveals the loss of the last record. The loss of an earlier record shows even
    // without it, because a later record is intact.
    for (page, lock, missing) in [(3, None, 1), (2, Some(older_lock), 2)] {
        let mut files = crashed();
        files.get_mut(WAL).unwrap()[page * PAGE_BYTES + 40] ^= 1;
        files.extend(lock.map(|it| (LOCK, it)));
        assert!(refusal(&files).contains(&format!("lacks its last {missing} commits")));

        let loaded = DataFile::load(&folder_with(&files).path().join(DATA));
        assert!(matches!(loaded, Err(FileError::LacksWal(_))));

        files.remove(LOCK);
        assert_eq!(batches_in(&files), 4 - missing);
    }
}

#[test]
fn a_copy_of_the_log_that_is_cut_short_is_not_restored() {
    for (length, is_whole) in [(2.0, false), (3.0, false), (3.01, false), (5.0, true)] {
        let mut files = crashed();
        files.remove(LOCK);
        let log = files.get_mut(WAL).unwrap();
        log.truncate((length * PAGE_BYTES as f64) as usize);
        match DataFile::load(&folder_with(&files).path().join(DATA)) {
            Ok(rows) => assert!(is_whole && rows == rows_of(1..=4), "{length}"),
            Err(error) => assert!(!is_whole && matches!(error, FileError::LacksWal(_))),
        }
    }
}

#[test]
fn an_empty_log_is_restored_only_without_the_lock_file() {
    let mut files = crashed();
    files.insert(WAL, Vec::new());
    let load = |files: &Files| DataFile::load(&folder_with(files).path().join(DATA));
    assert!(matches!(load(&files), Err(FileError::LacksWal(_))));

    files.remove(LOCK);
    assert!(load(&files).unwrap() == rows_of(1..=1));
}

#[test]
fn a_log_without_the_lock_file_may_lack_records() {
    let mut files = crashed();
    files.remove(LOCK);
    files.get_mut(WAL).unwrap()[3 * PAGE_BYTES..].fill(0);
    let mut expected = state(3);
    expected.note_loss(false);
    assert!(open(&folder_with(&files)).unwrap().1 == expected);
}

#[test]
fn a_log_beside_an_older_copy_of_its_folder_shows_a_loss() {
    let place = folder_with(&Files::new());
    open(&place).unwrap().0.commit(&batch(1)).unwrap();
    let mut files = crashed();
    files.extend(files_in(place.path()));
    let mut expected = state(1);
    expected.note_loss(false);
    assert!(open(&folder_with(&files)).unwrap().1 == expected);
}

#[test]
fn a_log_without_its_database_and_its_first_page_is_set_aside() {
    let mut files = crashed();
    let database = files.remove(DATA).unwrap();
    files.get_mut(WAL).unwrap()[..PAGE_BYTES].fill(0);
    let place = folder_with(&files);
    open(&place).unwrap();

    let moved = place.path().join("stale-1.redb");
    fs::write(&moved, database).unwrap();
    assert!(DataFile::load(&moved).unwrap() == rows_of(1..=4));
}

#[test]
fn a_disk_that_refuses_writes_has_lost_nothing_until_its_log_is_removed() {
    let place = folder_with(&Files::new());
    let (mut folder, _) = open(&place).unwrap();
    commit(&mut folder, 1..=3);
    DISK.set(Some(Disk {
        is_broken: true,
        ..Disk::default()
    }));
    assert!(folder.commit(&batch(4)).is_err());
    let _ = folder.verify();
    assert!(!folder.is_lost());

    fs::remove_file(place.path().join(WAL)).unwrap();
    assert!(folder.verify().is_err() && folder.is_lost());

    DISK.take();
    folder.verify().unwrap();
    assert!(!folder.is_lost());
    assert_eq!(batches_in(&files_in(place.path())), 3);
}

#[test]
fn a_database_is_not_read_without_its_own_log() {
    for other in [None, crashed().remove(WAL)] {
        let mut files = crashed();
        files.remove(LOCK);
        files.remove(WAL);
        files.extend(other.map(|it| (WAL, it)));
        assert!(refusal(&files).contains("put an empty file there, and remove the file `lock`"));
        let mut replicated = files.clone();
        replicated.insert("replicated", Vec::new());
        assert!(refusal(&replicated).contains("only if all other nodes have kept their logs"));
        let loaded = DataFile::load(&folder_with(&files).path().join(DATA));
        assert!(matches!(loaded, Err(FileError::LacksWal(_))));

        files.insert(WAL, Vec::new());
        assert_eq!(batches_in(&files), 1);
    }
}

#[test]
fn a_node_with_replicas_notes_the_loss_of_records_until_a_batch_has_stored_it() {
    let mut damaged = crashed();
    damaged.get_mut(WAL).unwrap()[PAGE_BYTES + 40] ^= 1;
    let mut given_up = crashed();
    given_up.insert(WAL, Vec::new());
    let mut expected = state(1);
    expected.note_loss(true);

    for mut files in [damaged, given_up] {
        files.remove(LOCK);
        files.insert("replicated", Vec::new());
        let place = folder_with(&files);
        for _start in 0..2 {
            let (mut folder, rows) = open(&place).unwrap();
            assert!(rows == expected);
            folder.close_wal().unwrap();
        }
        let is_kept = place.path().join("stale-1.wal").exists();
        assert_eq!(is_kept, !files[WAL].is_empty());
        assert_eq!(
            open(&place).unwrap().0.set_aside_files(),
            usize::from(is_kept)
        );
    }
}

#[test]
fn a_log_is_set_aside_with_its_database_and_restored_with_it() {
    let mut files = crashed();
    let database = files.remove(DATA).unwrap();
    files.insert("replicated", Vec::new());
    for (damaged, name) in [(None, "stale-1.redb"), (Some(vec![1]), "damaged-1.redb")] {
        files.extend(damaged.map(|it| (DATA, it)));
        let place = folder_with(&files);
        assert_eq!(open(&place).unwrap().1.tasks(), 0);

        let moved = place.path().join(name);
        fs::write(&moved, &database).unwrap();
        assert!(DataFile::load(&moved).unwrap() == rows_of(1..=4));
        assert_eq!(open(&place).unwrap().0.set_aside_files(), 1);
    }
}

#[test]
fn a_running_node_loses_nothing_with_its_log() {
    let faults: [fn(&Path, &[u8]); 3] = [
        |path, _| fs::remove_file(path).unwrap(),
        |path, _| fs::write(path, []).unwrap(),
        |path, older| fs::write(path, older).unwrap(),
    ];
    for (fault, is_idle) in faults.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let place = folder_with(&Files::new());
        let (mut folder, _) = open(&place).unwrap();
        commit(&mut folder, 1..=2);
        let older = files_in(place.path()).remove(WAL).unwrap();
        commit(&mut folder, 3..=3);

        fault(&place.path().join(WAL), &older);
        match is_idle {
            true => folder.verify().unwrap(),
            false => commit(&mut folder, 4..=4),
        }
        assert!(!folder.is_lost());
        assert_eq!(batches_in(&files_in(place.path())), 4 - u64::from(is_idle));
    }
}

#[test]
fn only_a_database_that_needs_its_log_has_the_higher_format() {
    let names_wal = |place: &TempDir| {
        let loaded = DataFile::inspect(&place.path().join(DATA), Limits::NONE);
        loaded.unwrap().tail.is_absent
    };
    let place = folder_with(&crashed());
    let (mut folder, _) = open(&place).unwrap();
    folder.close_wal().unwrap();
    drop(folder);
    assert!(!place.path().join(WAL).exists() && !names_wal(&place));
    assert!(DataFile::load(&place.path().join(DATA)).unwrap() == rows_of(1..=4));

    let formats = [Checked::All, Checked::AllWithWal([7; 32])].map(|it| it.to_value()[0]);
    assert_eq!(formats, [2, FORMAT as u8]);
}
