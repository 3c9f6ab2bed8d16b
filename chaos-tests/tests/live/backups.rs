//! `zmesh backup` and `zmesh restore`, and the files of earlier formats.

use std::fs;
use std::path::Path;

use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options};
use serde_json::{Value, json};

use crate::cleaning::errors;
use crate::disks::{fill, wait_for};
use crate::jobs::{printed, run};

const KEEP: [&str; 2] = ["--topic", "STATE.=keep=1"];

/// The added, present, finished and refused tasks, and the same for topics.
fn restore(node: &Node, file: &str, flags: &[&str]) -> Value {
    let output = run(node, &[&["restore", file, "--json"], flags].concat());
    let all: Value = serde_json::from_slice(&output.stdout).unwrap();
    let is_complete = all["tasks"]["refused"] == 0 && all["topics"]["refused"] == 0;
    assert_eq!(output.status.code(), Some(i32::from(!is_complete)));
    let outcomes = ["added", "present", "finished", "refused"];
    json!(["tasks", "topics"].map(|of| outcomes.map(|it| &all[of][it])))
}

#[test]
fn a_restore_adds_what_is_missing_and_removes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let file = file.to_str().unwrap();
    let source = Mesh::start_with(3, &KEEP);
    fill(&source.nodes[0]);
    let saved = printed(&source.nodes[1], &["backup", file]);
    assert!(saved.contains("10 tasks") && saved.contains("10 topics"));
    let mut target = StoredMesh::start(2, &[]);
    let node = &target.mesh.nodes[0];
    printed(node, &["push", "q0", "newer", "--ack"]);
    printed(node, &["pub", "STATE.0", "newer", "--ack"]);
    assert_eq!(
        restore(node, file, &[]),
        json!([[10, 0, 0, 0], [9, 0, 1, 0]])
    );
    for _ in 0..2 {
        printed(node, &["queue", "purge", "q1"]);
        printed(node, &["delete", "STATE.1"]);
        let counts = restore(node, file, &[]);
        assert_eq!(counts, json!([[0, 9, 1, 0], [0, 8, 2, 0]]));
        for added in [1, 0] {
            let counts = json!([[added, 10 - added, 0, 0], [added, 9 - added, 1, 0]]);
            assert_eq!(restore(node, file, &["--again"]), counts);
        }
    }
    target.kill_all();
    target.start_all(0..2);
    wait_for(&target.mesh.nodes[0], 11, 10);
    assert!(printed(&target.mesh.nodes[0], &["get", "STATE.0"]).contains("newer"));
    let without_rule = Mesh::start(1);
    let counts = restore(&without_rule.nodes[0], file, &[]);
    assert_eq!(counts, json!([[10, 0, 0, 0], [0, 0, 0, 10]]));
}

#[test]
fn a_restore_can_name_one_queue_and_keeps_its_pause() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let (file, source) = (file.to_str().unwrap(), Mesh::start_with(2, &KEEP));
    let node = &source.nodes[0];
    fill(node);
    printed(node, &["queue", "pause", "q1"]);
    printed(node, &["backup", file]);
    let is_paused = |node: &Node| printed(node, &["queue", "q1"]).contains("paused");

    let mut target = StoredMesh::start(2, &[]);
    let counts = restore(&target.mesh.nodes[0], file, &["--queue=q1", "--queue=q2"]);
    assert_eq!(counts, json!([[2, 0, 0, 0], [0, 0, 0, 0]]));
    target.kill_all();
    target.start_all(0..2);
    wait_for(&target.mesh.nodes[0], 2, 0);
    assert!(is_paused(&target.mesh.nodes[0]));

    printed(node, &["queue", "resume", "q1"]);
    for queue in ["q1", "q2"] {
        printed(node, &["queue", "purge", queue]);
    }
    let counts = restore(node, file, &["--again", "--queue=q1"]);
    assert_eq!(counts, json!([[1, 0, 0, 0], [0, 0, 0, 0]]));
    assert!(!is_paused(node));
    let said = |flag| errors(&run(node, &["restore", file, flag]));
    assert!(said("--queue=typo").contains("Its queues are: 'q0', 'q1'"));
    assert!(said("--again").contains("add --queue"));
}

#[test]
fn the_backup_of_an_empty_mesh_keeps_a_good_one() {
    let folder = tempfile::tempdir().unwrap();
    let (file, previous) = (folder.path().join("a"), folder.path().join("a.previous"));
    let backup = ["backup", file.to_str().unwrap()];
    let (full, empty) = (Mesh::start(1), Mesh::start(1));
    printed(&full.nodes[0], &["push", "jobs", "task", "--ack"]);
    for _ in 0..2 {
        printed(&full.nodes[0], &backup);
    }
    assert!(!previous.exists());

    let good = fs::read(&file).unwrap();
    assert!(printed(&empty.nodes[0], &backup).contains("a.previous"));
    printed(&empty.nodes[0], &backup);
    assert!(fs::read(&previous).unwrap() == good);

    // The emptied mesh goes on working, and its backlogs come and go.
    for age in 2..=6 {
        printed(&empty.nodes[0], &["push", "jobs", "task", "--ack"]);
        printed(&empty.nodes[0], &backup);
        printed(&empty.nodes[0], &["queue", "purge", "jobs"]);
        printed(&empty.nodes[0], &backup);
        let kept = fs::read(folder.path().join(format!("a.previous.{age}")));
        assert_eq!(kept.is_ok_and(|it| it == good), age <= 5);
    }
}

#[test]
fn a_restore_keeps_the_limits_of_a_queue() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let (file, source) = (file.to_str().unwrap(), Mesh::start(1));
    for _ in 0..5 {
        printed(&source.nodes[0], &["push", "jobs", "task", "--ack"]);
    }
    printed(&source.nodes[0], &["backup", file]);
    let target = Mesh::start_with(1, &["--work-queue", "jobs:tasks=3"]);
    let counts = restore(&target.nodes[0], file, &[]);
    assert_eq!(counts, json!([[3, 0, 0, 2], [0, 0, 0, 0]]));
}

#[test]
fn a_restore_names_max_age_as_the_cause_of_a_refusal() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let (file, source) = (file.to_str().unwrap(), Mesh::start(1));
    let node = &source.nodes[0];
    printed(node, &["push", "jobs", "task", "--ack"]);
    wait::until_true("an old task", || {
        let all: Value = serde_json::from_str(&printed(node, &["queues", "--json"])).unwrap();
        all["queues"][0]["oldest_seconds"].as_f64() > Some(0.2)
    });
    printed(node, &["backup", file]);

    // One of the two nodes must pass on the counts of the other.
    let target = Mesh::start_with(2, &["--work-queue", "jobs:max-age=100ms"]);
    for node in &target.nodes {
        let output = run(node, &["restore", file]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        for part in ["0 added, 0 present, 0 finished, 1 refused", "`max-age`"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[test]
fn a_backup_without_two_members_replaces_no_earlier_one() {
    let folder = tempfile::tempdir().unwrap();
    let (file, mut stored) = (folder.path().join("backup"), StoredMesh::start(3, &[]));
    let backup = ["backup", file.to_str().unwrap()];
    fill(&stored.mesh.nodes[0]);
    printed(&stored.mesh.nodes[0], &backup);
    let earlier = fs::read(&file).unwrap();
    stored.mesh.nodes[1..].iter_mut().for_each(Node::kill);
    let output = run(&stored.mesh.nodes[0], &backup);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8(output.stdout).unwrap().contains("n2, n3"));
    assert_eq!(fs::read(&file).unwrap(), earlier);
    assert!(folder.path().join("backup.incomplete").exists());
}

#[test]
fn commands_fail_without_two_members_until_their_loss_is_accepted() {
    let mut stored = StoredMesh::start(3, &[]);
    fill(&stored.mesh.nodes[0]);
    stored.mesh.nodes[1..].iter_mut().for_each(Node::kill);
    let (node, folder) = (&stored.mesh.nodes[0], tempfile::tempdir().unwrap());
    let file = folder.path().join("backup");
    let backup = ["backup", file.to_str().unwrap()];
    let expect = |command: &[&str], code: i32, texts: &[&str]| {
        let output = run(node, command);
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{command:?}: {text}");
        assert!(texts.iter().all(|it| text.contains(it)), "{text}");
    };
    // It waits until the deaths are known.
    expect(&backup, 1, &["n2, n3"]);
    printed(node, &["push", "fresh", "task", "--ack"]);
    printed(node, &["pub", "STATE.fresh", "17", "--ack"]);
    let missing = "data may be missing without n2, n3";
    expect(&["get", "STATE.fresh"], 1, &["17", missing]);
    expect(&["queues"], 1, &["fresh", missing]);
    expect(&["queue", "unknown"], 1, &[missing]);
    expect(
        &["queue", "purge", "fresh"],
        1,
        &["removed 1 task", missing],
    );
    expect(&["delete", "STATE.fresh"], 1, &["1 topic", missing]);
    expect(&["check", "--json"], 2, &["missing without n2 n3"]);
    expect(&["accept-loss"], 0, &["n2, n3"]);
    expect(&["get", "STATE."], 0, &[]);
    expect(&["queues"], 0, &[]);
    expect(&backup, 1, &["n2, n3"]);
    expect(&["check", "--json"], 2, &["the disks of n2 n3"]);
}

#[test]
fn the_drain_of_the_last_node_reports_its_lost_values() {
    let mesh = Mesh::start_with(1, &KEEP);
    printed(&mesh.nodes[0], &["pub", "STATE.a", "17", "--ack"]);
    let output = run(&mesh.nodes[0], &["drain"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        String::from_utf8(output.stdout)
            .unwrap()
            .contains("values of 1 topic are lost")
    );
}

#[test]
fn another_kind_of_file_is_neither_replaced_nor_restored() {
    let (mesh, file) = (Mesh::start(1), tempfile::NamedTempFile::new().unwrap());
    fs::write(&file, "my notes").unwrap();
    for (command, error) in [("backup", "is no backup"), ("restore", "no file of zmesh")] {
        let output = run(&mesh.nodes[0], &[command, file.path().to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(2));
        assert!(String::from_utf8(output.stderr).unwrap().contains(error));
    }
    assert_eq!(fs::read(&file).unwrap(), b"my notes");
}

/// Each folder in `formats` has a data folder of one format. They never change.
#[test]
fn the_files_of_all_formats_open_whole() {
    let formats = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats");
    for format in 1..=zmesh_core::disk::FORMAT {
        let (kept, folder) = (
            formats.join(format.to_string()),
            tempfile::tempdir().unwrap(),
        );
        for file in fs::read_dir(kept.join("data")).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), folder.path().join(file.file_name())).unwrap();
        }
        let rules = ["--topic", "STATE.=keep=2", "--data-dir"];
        let options = Options::new("n1", "formats").flags(&rules);
        let started = Node::start(options.flags(&[folder.path().to_str().unwrap()]));
        let restored = Mesh::start_with(1, &rules[..2]);
        let backups = formats.join(format.min(zmesh_core::disk::BACKUP_FORMAT).to_string());
        let backup = backups.join("backup.zmesh");
        printed(&restored.nodes[0], &["restore", backup.to_str().unwrap()]);
        for node in [&started, &restored.nodes[0]] {
            let values = printed(node, &["get", "STATE."]);
            let mut values = Vec::from_iter(values.lines());
            values.sort_by_key(|it| &it[..7]);
            assert_eq!(values, ["STATE.a\t2", "STATE.a\t3", "STATE.b\t1"]);
            let queues = node.queues().into_iter();
            let queues = queues.map(|it| (it.name, it.ready + it.delayed, it.dead));
            let expected = [("$group.desk news", 1, 0), ("jobs", 3, 1)];
            assert_eq!(json!(Vec::from_iter(queues)), json!(expected));
            assert!(printed(node, &["queue", "dead", "jobs"]).contains("rejected body"));
            let tasks = printed(node, &["pull", "jobs", "--count", "2"]);
            assert_eq!(tasks, "first\nsecond\n");
        }
        // The data folder also knows that one task of this earlier backup is done.
        let earlier = backups.join("earlier.zmesh");
        let counts = restore(&started, earlier.to_str().unwrap(), &[]);
        assert_eq!(counts, json!([[0, 0, 1, 0], [0, 0, 1, 0]]));
    }
}

#[test]
fn a_node_that_has_lost_its_disk_and_starts_alone_replaces_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let (file, mut stored) = (folder.path().join("backup"), StoredMesh::start(2, &[]));
    let backup = ["backup", file.to_str().unwrap()];
    fill(&stored.mesh.nodes[0]);
    printed(&stored.mesh.nodes[0], &backup);
    let earlier = fs::read(&file).unwrap();
    stored.kill_all();
    fs::remove_file(stored.folder(0).join("zmesh.redb")).unwrap();
    stored.mesh.nodes[0].restart();
    let output = run(&stored.mesh.nodes[0], &backup);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(fs::read(&file).unwrap(), earlier);
}

#[test]
fn a_mesh_that_has_lost_all_copies_replaces_no_backup_until_that_is_accepted() {
    for count in [1, 2] {
        let folder = tempfile::tempdir().unwrap();
        let (file, mut stored) = (folder.path().join("backup"), StoredMesh::start(count, &[]));
        let file = file.to_str().unwrap();
        fill(&stored.mesh.nodes[0]);
        printed(&stored.mesh.nodes[0], &["backup", file]);
        stored.kill_all();
        fs::remove_file(stored.folder(0).join("zmesh.redb")).unwrap();
        (1..count).for_each(|it| fs::write(stored.folder(it).join("zmesh.redb"), "x").unwrap());
        stored.start_all(0..count);
        let node = &stored.mesh.nodes[0];
        for command in [["backup", file], ["get", "STATE."]] {
            assert_eq!(run(node, &command).status.code(), Some(1));
        }
        let check = String::from_utf8(run(node, &["check"]).stdout).unwrap();
        assert!(check.contains("returned without data"), "{check}");
        printed(node, &["restore", file]);
        printed(node, &["accept-loss"]);
        assert!(printed(node, &["backup", file]).contains("10 tasks"));
    }
}

#[test]
fn nightly_a_stuck_hand_off_is_saved_and_counted_once() {
    let folder = tempfile::tempdir().unwrap();
    let (file, stored) = (folder.path().join("backup"), StoredMesh::start(1, &[]));
    let node = &stored.mesh.nodes[0];
    fill(node);
    (0..20).for_each(|it| _ = printed(node, &["push", &format!("r{it}"), "x", "--ack"]));
    // The first node becomes the replica of what it hands off, and cannot sync that.
    fs::rename(stored.folder(0), stored.folder(0).with_extension("old")).unwrap();
    let _other = Node::start(stored.mesh.next_options());
    let output = run(node, &["backup", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(output.stdout.starts_with(b"saved 30 tasks"), "{output:?}");
    assert_eq!(node.queues().len(), 30);
}

#[test]
fn a_group_without_messages_is_restored_and_can_be_deleted() {
    let (source, target) = (Mesh::start(1), Mesh::start(1));
    let (source, target) = (&source.nodes[0], &target.nodes[0]);
    let member = connect(&zmq::Context::new(), zmq::DEALER, &[source.endpoint()]);
    member
        .send_multipart(["$zmesh.subscribe", "A", "billing", "9"], 0)
        .unwrap();
    receive(&member, TIMEOUT).expect("its confirmation");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup").display().to_string();
    printed(source, &["backup", &file]);
    printed(target, &["restore", &file]);
    for code in [0, 1] {
        let output = run(target, &["queue", "delete", "$group.billing A"]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}
