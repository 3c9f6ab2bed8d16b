//! Nodes with `--data-dir`: kills, stops, damage, and folders that they refuse.

use std::fs;
use std::path::Path;

use chaos_tests::live::options::{Options, zmesh};
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::{Node, wait};
use chaos_tests::power::{self, PowerArgs};

use crate::full_disks::push_large;
use crate::jobs::{printed, run};

/// Pushes a task to each of ten queues, and publishes ten values.
pub(crate) fn fill(node: &Node) {
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    for it in 0..10 {
        for (verb, name) in [("$zmesh.push", "q"), ("$zmesh.publish", "STATE.")] {
            let name = format!("{name}{it}");
            client.send_multipart([verb, &name, &name, "x"], 0).unwrap();
        }
    }
    for _ in 0..20 {
        assert_ne!(receive(&client, wait::TIMEOUT).unwrap()[0], b"$zmesh.error");
    }
}

/// Waits until the mesh has this many ready tasks and values.
pub(crate) fn wait_for(node: &Node, tasks: u64, values: usize) {
    wait::until_true(&format!("{tasks} tasks and {values} values"), || {
        let found = String::from_utf8(run(node, &["get", "STATE."]).stdout).unwrap();
        let ready: u64 = node.queues().iter().map(|it| it.ready).sum();
        (ready, found.lines().count()) == (tasks, values)
    });
}

/// The error of a node that must not start.
fn refusal(options: Options) -> String {
    let mut node = Node::spawn(options);
    assert_eq!(node.wait_end(), Some(2));
    node.log()
}

fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

fn flip_bits(bytes: &mut [u8]) {
    bytes
        .iter_mut()
        .skip(4100)
        .step_by(4096)
        .for_each(|it| *it ^= 4);
}

#[test]
fn kills_of_all_nodes_under_load_lose_nothing() {
    for (nodes, rounds) in [(3, 3), (1, 5)] {
        power::run(&PowerArgs { nodes, rounds }).unwrap();
    }
}

#[test]
fn a_mesh_stops_as_a_whole_and_returns_with_its_groups_and_dead_letters() {
    let mut stored = StoredMesh::start(3, &[]);
    let node = &stored.mesh.nodes[0];
    fill(node);
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let ask = |frames: &[&str]| {
        client.send_multipart(frames, 0).unwrap();
        receive(&client, wait::TIMEOUT).unwrap()
    };
    let id = String::from_utf8(ask(&["$zmesh.work", "q0", "1"]).remove(0)).unwrap();
    client
        .send_multipart(["$zmesh.reject", &id, "why"], 0)
        .unwrap();
    ask(&["$zmesh.subscribe", "news", "desk", "1"]);
    // The drains would wait for a member that has the message.
    printed(node, &["queue", "pause", "$group.desk news"]);
    printed(node, &["pub", "news", "before", "--ack"]);
    assert!(printed(node, &["queues"]).contains("2 of 2"));
    wait::until_true("the dead letter", || {
        node.queues().iter().any(|it| it.dead == 1)
    });
    stored.mesh.nodes.iter().for_each(|it| it.signal("TERM"));
    for node in &mut stored.mesh.nodes {
        assert_eq!(node.wait_end(), Some(0), "{}", node.log());
        assert!(!node.log().contains("still draining"), "{}", node.log());
    }
    drop(client);
    stored.start_all([2, 1, 0]);
    let node = &stored.mesh.nodes[1];
    printed(node, &["pub", "news", "after", "--ack"]);
    wait_for(node, 11, 10);
    assert!(printed(node, &["queue", "dead", "q0"]).contains("why"));
}

#[test]
fn after_a_stop_any_one_disk_can_be_lost() {
    for (count, is_together) in [(2, false), (3, true)] {
        let mut stored = StoredMesh::start(count, &[]);
        fill(&stored.mesh.nodes[0]);
        for lost in (0..count).rev() {
            let nodes = &mut stored.mesh.nodes;
            let together = nodes.iter().filter(|_| is_together);
            together.for_each(|it| it.signal("TERM"));
            for node in nodes {
                if !is_together {
                    node.signal("TERM");
                }
                assert_eq!(node.wait_end(), Some(0));
            }
            fs::remove_file(stored.folder(lost).join("zmesh.redb")).unwrap();
            stored.start_all(0..count);
            stored.mesh.nodes[lost].logged("the data file is gone");
            wait_for(&stored.mesh.nodes[0], 10, 10);
            fill_again(&stored.mesh.nodes[0]);
        }
    }
}

#[test]
fn a_node_waits_for_the_members_that_know_what_has_ended() {
    let mut stored = StoredMesh::start(2, &[]);
    fill(&stored.mesh.nodes[0]);
    stored.mesh.nodes[0].kill();
    let survivor = &stored.mesh.nodes[1];
    wait_for(survivor, 10, 10);
    printed(survivor, &["queue", "purge", "q0"]);
    printed(survivor, &["delete", "STATE.0"]);
    stored.mesh.nodes[1].kill();
    stored.mesh.nodes[0].spawn_again();
    let context = zmq::Context::new();
    let worker = connect(&context, zmq::DEALER, &[stored.mesh.nodes[0].endpoint()]);
    worker
        .send_multipart(["$zmesh.work", "q0", "1"], 0)
        .unwrap();
    stored.start_all([1]);
    printed(&stored.mesh.nodes[1], &["push", "q0", "new", "--ack"]);
    assert_eq!(receive(&worker, wait::TIMEOUT).unwrap()[1], b"new");
    wait_for(&stored.mesh.nodes[0], 9, 9);
}

#[test]
fn damage_at_one_of_three_nodes_loses_nothing() {
    let mut stored = StoredMesh::start(3, &[]);
    fill(&stored.mesh.nodes[0]);
    let damages: [fn(&mut Vec<u8>); 3] = [
        |it| flip_bits(it),
        |it| it.truncate(it.len() / 2),
        Vec::clear,
    ];
    for (node, damage) in damages.into_iter().enumerate() {
        stored.kill_all();
        change(&stored.folder(node).join("zmesh.redb"), damage);
        stored.start_all(0..3);
        stored.mesh.nodes[node].logged("was set aside");
        assert!(stored.folder(node).join("damaged-1.redb").exists());
        wait_for(&stored.mesh.nodes[node], 10, 10);
        // These acks follow the new replicas.
        fill_again(&stored.mesh.nodes[node]);
    }
    let check = run(&stored.mesh.nodes[0], &["check"]).stdout;
    assert!(
        String::from_utf8(check)
            .unwrap()
            .contains("damaged or stale")
    );
}

/// Changes all values, and waits until each queue has a complete replica.
fn fill_again(node: &Node) {
    for it in 0..10 {
        printed(node, &["pub", &format!("STATE.{it}"), "y", "--ack"]);
    }
    wait::until_true("the replicas", || node.queues().iter().all(|it| it.copied));
}

#[test]
fn a_single_node_refuses_a_damaged_file_and_leaves_it() {
    // Its former peer has nothing of what it acks alone.
    let mut stored = StoredMesh::start(2, &[]);
    stored.mesh.nodes.pop().unwrap().kill();
    fill(&stored.mesh.nodes[0]);
    stored.kill_all();
    let (file, options) = (
        stored.folder(0).join("zmesh.redb"),
        &stored.mesh.nodes[0].options,
    );
    let intact = fs::read(&file).unwrap();
    change(&file, |it| flip_bits(it));
    assert!(refusal(options.clone()).contains("zmesh restore"));
    // This bit selects the last commit or the one before it.
    change(&file, |it| (*it, it[9]) = (intact.clone(), intact[9] ^ 1));
    assert!(refusal(options.clone()).contains("lacks its last"));
}

#[test]
fn a_folder_in_use_or_of_another_node_is_refused() {
    let mut stored = StoredMesh::start(1, &[]);
    let options = stored.mesh.nodes[0].options.clone().at("127.0.0.1", [0; 3]);
    assert!(refusal(options.clone()).contains("another process uses it"));
    stored.kill_all();
    let (mut renamed, mut moved) = (options.clone(), options);
    (renamed.name, moved.cluster) = ("other".into(), "other".into());
    for options in [renamed, moved] {
        assert!(refusal(options).contains("belongs to the node n1"));
    }
}

#[test]
fn a_disk_keeps_what_it_hands_to_a_node_without_one() {
    let mut stored = StoredMesh::start(1, &[]);
    fill(&stored.mesh.nodes[0]);
    let mut other = Node::start(stored.mesh.next_options());
    let check = run(&other, &["check"]).stdout;
    assert!(
        String::from_utf8(check)
            .unwrap()
            .contains("n2 has no data-dir")
    );
    stored.mesh.nodes[0].signal("TERM");
    assert_eq!(stored.mesh.nodes[0].wait_end(), Some(0));
    wait_for(&other, 10, 10);
    other.kill();
    stored.mesh.nodes[0].spawn_again();
    other.restart();
    wait_for(&other, 10, 10);
}

#[test]
fn a_backlog_needs_its_memory_and_gives_its_space_back() {
    let mut stored = StoredMesh::start(1, &[]);
    assert_eq!(push_large(&stored.mesh.nodes[0], 400), 400);
    // These rows are at the end of the file.
    fill(&stored.mesh.nodes[0]);
    stored.kill_all();
    let options = stored.mesh.nodes[0].options.clone();
    let limited = options.wrapped(&["prlimit", "--data=70000000"]);
    assert!(refusal(limited).contains("raise `ulimit -d`"));
    stored.start_all([0]);
    let node = &stored.mesh.nodes[0];
    printed(node, &["queue", "purge", "jobs"]);
    wait::until_true("a small file", || {
        node.metric("zmesh_disk_file_bytes", "") < 5 << 20
    });
    wait_for(node, 10, 10);
}

#[test]
fn a_node_starts_again_with_the_limit_that_it_has_run_with() {
    // The budgets exceed the limit, so that the estimate of the data does too.
    let flags = ["--memory-limit=64MiB", "--tasks-budget=100MiB"];
    let mut stored = StoredMesh::start(1, &flags);
    assert_eq!(push_large(&stored.mesh.nodes[0], 400), 400);
    stored.kill_all();
    stored.start_all([0]);
    assert_eq!(stored.mesh.nodes[0].queues()[0].ready, 400);
}

#[test]
fn without_a_name_a_node_takes_that_of_its_folder() {
    let mut stored = StoredMesh::start(1, &[]);
    let folder = stored.folder(0);
    let check = || {
        let mut show = zmesh();
        let output = show
            .args(["node", "--print-config", "--data-dir"])
            .arg(&folder)
            .output()
            .unwrap();
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("name = \"n1\""),
            "{output:?}"
        );
    };
    check();
    stored.kill_all();
    // Format 1 has the name only in the database.
    fs::remove_file(folder.join("name")).unwrap();
    check();
}

#[test]
fn the_space_of_finished_tasks_is_reused() {
    let stored = StoredMesh::start(1, &[]);
    let (node, body) = (&stored.mesh.nodes[0], "x".repeat(1_000_000));
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    for id in 0..30 {
        let push = ["$zmesh.push", &id.to_string(), "jobs", &body];
        client.send_multipart(push, 0).unwrap();
        assert_eq!(
            receive(&client, wait::TIMEOUT).unwrap()[0],
            b"$zmesh.pushed"
        );
        printed(node, &["queue", "purge", "jobs"]);
    }
    let bytes = node.metric("zmesh_disk_file_bytes", "");
    assert!((1..10 << 20).contains(&bytes), "{bytes} bytes after 30 MB");
}

#[test]
fn the_benchmark_measures_both_meshes_and_leaves_no_file() {
    let (folder, mut bench) = (tempfile::tempdir().unwrap(), zmesh());
    bench.args(["bench", "disk", "--count=2000", "--runs=1", "--json"]);
    let output = bench.current_dir(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let result: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    for mesh in ["memory", "disk"] {
        assert!(result["acks_per_second"][mesh]["median"].as_f64() > Some(0.0));
        let single = |figure: &str| result["one_at_a_time"][mesh][figure]["median"].as_f64();
        assert!(single("p99_us") >= single("p50_us") && single("p50_us") > Some(0.0));
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn a_running_node_writes_a_removed_or_replaced_file_again() {
    let mut stored = StoredMesh::start(1, &[]);
    let [file, older] = ["zmesh.redb", "older"].map(|it| stored.folder(0).join(it));
    let node = &stored.mesh.nodes[0];
    fs::copy(&file, &older).unwrap();
    fill(node);
    fs::remove_file(&file).unwrap();
    node.logged("was written again");
    printed(node, &["push", "q0", "second", "--ack"]);
    fs::rename(older, file).unwrap();
    printed(node, &["push", "q0", "third", "--ack"]);
    stored.kill_all();
    stored.start_all([0]);
    wait_for(&stored.mesh.nodes[0], 12, 10);
    assert!(stored.folder(0).join("stale-1.redb").exists());
}

#[test]
fn a_node_without_its_folder_advises_a_backup_and_confirms_no_retry() {
    let stored = StoredMesh::start(1, &[]);
    let node = &stored.mesh.nodes[0];
    let reject = || {
        run(
            node,
            &["pull", "jobs", "--command", "exit 65", "--count", "1"],
        );
        wait::until_true("the dead letter", || node.queues()[0].dead == 1);
    };
    printed(node, &["push", "jobs", "task", "--ack"]);
    reject();
    printed(node, &["queue", "retry", "jobs"]);
    reject();
    fs::rename(stored.folder(0), stored.folder(0).with_extension("old")).unwrap();
    node.logged("save the data with `zmesh backup`");
    assert!(!run(node, &["queue", "retry", "jobs"]).status.success());
}

#[test]
fn the_drain_of_a_last_node_reports_what_its_disk_has_lost() {
    for fault in ["removed", "truncated", "overwritten"] {
        let mut stored = StoredMesh::start(1, &[]);
        let folder = stored.folder(0);
        let file = folder.join("zmesh.redb");
        stored.kill_all();
        // A start commits to the database, so this copy gets outdated. Small writes do not.
        let older = fs::read(&file).unwrap();
        stored.start_all([0]);
        let node = &mut stored.mesh.nodes[0];
        fill(node);
        match fault {
            "removed" => fs::rename(&folder, folder.with_extension("old")).unwrap(),
            "truncated" => fs::write(file, []).unwrap(),
            _ => {
                fs::write(file, older).unwrap();
                node.logged("save the data with `zmesh backup`");
                assert_eq!(run(node, &["check"]).status.code(), Some(2));
            }
        }
        assert_eq!(run(node, &["drain"]).status.code(), Some(1), "{fault}");
        assert_eq!(node.wait_end(), Some(2), "{fault}");
        node.logged("10 tasks and the last values of 10 topics are lost");
    }
}
