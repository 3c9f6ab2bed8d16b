//! The mesh reports lost logs, lost folders and outdated folders, and keeps the last good backup.

use std::fs;
use std::path::Path;

use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::{Node, wait};

use crate::disks::{fill, wait_for};
use crate::jobs::{printed, run};

#[test]
fn a_loss_in_two_logs_outlasts_restarts_until_it_is_accepted() {
    loss_outlasts_restarts([empty_log, empty_log]);
}

#[test]
fn the_loss_of_a_log_and_a_folder_outlasts_restarts_until_it_is_accepted() {
    loss_outlasts_restarts([empty_log, remove_folder]);
}

#[test]
fn the_loss_of_two_folders_outlasts_restarts_until_it_is_accepted() {
    loss_outlasts_restarts([remove_folder, remove_folder]);
}

fn empty_log(folder: &Path) {
    fs::write(folder.join("zmesh.wal"), "").unwrap();
}

fn remove_folder(folder: &Path) {
    fs::remove_dir_all(folder).unwrap();
}

fn loss_outlasts_restarts(damages: [fn(&Path); 2]) {
    let mut stored = StoredMesh::start(3, &["--min-copies=2"]);
    fill(&stored.mesh.nodes[0]);
    stored.kill_all();
    for (node, damage) in damages.iter().enumerate() {
        damage(&stored.folder(node));
    }
    let first = &mut stored.mesh.nodes[0];
    first.restart();
    first.signal("TERM");
    first.wait_end();

    let markers = [0, 1].map(|it| stored.folder(it).join("incomplete"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let backup = |node: &Node| run(node, &["backup", file.to_str().unwrap()]).status.code();
    stored.start_all(0..3);
    assert_eq!(backup(&stored.mesh.nodes[2]), Some(1));
    wait::until_true("a folder to remember the loss", || {
        markers.iter().any(|it| it.exists())
    });
    stored.kill_all();
    stored.start_all(0..3);
    assert_eq!(backup(&stored.mesh.nodes[2]), Some(1));

    wait::until_true("all nodes to confirm", || {
        run(&stored.mesh.nodes[2], &["accept-loss"])
            .status
            .success()
    });
    stored.kill_all();
    assert!(markers.iter().all(|it| !it.exists()));
    stored.start_all(0..3);
    wait::until_true("a backup", || backup(&stored.mesh.nodes[2]) == Some(0));
}

#[test]
fn a_folder_forgets_a_loss_only_when_its_replicas_have_repaired_it() {
    let mut stored = StoredMesh::start(3, &["--min-copies=2"]);
    stored.kill_all();
    (0..3).for_each(|it| remove_folder(&stored.folder(it)));
    // The first node learns of the others after it has opened its log, so it forgets them, too.
    stored.mesh.nodes[0].restart();
    wait::until_true("a log", || stored.folder(0).join("zmesh.wal").exists());
    stored.start_all(1..3);
    fill(&stored.mesh.nodes[0]);
    stored.kill_all();
    empty_log(&stored.folder(0));
    let commits = stored.folder(0).join("lock");
    let first = &mut stored.mesh.nodes[0];
    first.restart();
    let before = fs::read(&commits).unwrap();
    wait::until_true("a commit while it is alone", || {
        run(first, &["pub", "STATE.0", "alone"]);
        fs::read(&commits).unwrap() != before
    });
    first.signal("TERM");
    first.wait_end();
    let marker = stored.folder(0).join("incomplete");
    assert!(marker.exists());

    stored.start_all(0..3);
    wait::until_true("the folder to forget the loss", || {
        printed(&stored.mesh.nodes[0], &["pub", "STATE.0", "y", "--ack"]);
        !marker.exists()
    });
    wait_for(&stored.mesh.nodes[0], 10, 10);
}

#[test]
fn no_backup_replaces_the_earlier_one_while_two_folders_are_outdated() {
    let mut stored = StoredMesh::start(3, &["--min-copies=2"]);
    let folder = tempfile::tempdir().unwrap();
    let copy = |from: &Path, to: &Path| {
        let status = std::process::Command::new("cp")
            .arg("-rT")
            .args([from, to])
            .status();
        assert!(status.unwrap().success());
    };
    let snapshots = [0, 1].map(|it| folder.path().join(it.to_string()));
    fill(&stored.mesh.nodes[0]);
    stored.kill_all();
    (0..2).for_each(|it| copy(&stored.folder(it), &snapshots[it]));
    stored.start_all(0..3);
    printed(&stored.mesh.nodes[0], &["push", "jobs", "later", "--ack"]);
    let file = folder.path().join("backup");
    printed(&stored.mesh.nodes[0], &["backup", file.to_str().unwrap()]);
    let complete = fs::read(&file).unwrap();

    for (node, snapshot) in snapshots.iter().enumerate() {
        stored.mesh.nodes[node].kill();
        remove_folder(&stored.folder(node));
        copy(snapshot, &stored.folder(node));
    }
    stored.start_all(0..2);
    let node = &stored.mesh.nodes[2];
    wait::until_true("the warning", || {
        String::from_utf8_lossy(&run(node, &["check"]).stdout).contains("outdated")
    });
    let backup = run(node, &["backup", file.to_str().unwrap()]);
    assert_eq!(backup.status.code(), Some(1), "{backup:?}");
    assert!(fs::read(&file).unwrap() == complete);

    stored.mesh.nodes[2].signal("TERM");
    stored.mesh.nodes[2].wait_end();
    stored.start_all([2]);
    stored.kill_all();
    stored.start_all(0..3);
    let backup = |node: &Node| run(node, &["backup", file.to_str().unwrap()]).status.code();
    for node in &stored.mesh.nodes {
        assert_eq!(backup(node), Some(1));
    }
    assert!(fs::read(&file).unwrap() == complete);

    wait::until_true("all nodes to confirm", || {
        run(&stored.mesh.nodes[0], &["accept-loss"])
            .status
            .success()
    });
    stored.kill_all();
    stored.start_all(0..3);
    wait::until_true("a backup", || backup(&stored.mesh.nodes[2]) == Some(0));
}
