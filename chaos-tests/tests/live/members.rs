//! Members that are gone for good: `zmesh forget`, backups without them, and retired seeds.

use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::{Mesh, Node, wait};
use zmesh_node::report::current::{Members, Overview};

use crate::disks::{fill, wait_for};
use crate::jobs::{printed, run};

fn expect(node: &Node, command: &[&str], code: i32, part: &str) {
    let output = run(node, command);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {text}");
    assert!(text.contains(part), "{command:?}: {text}");
}

fn dead(node: &Node) -> Vec<String> {
    let members = node.ask::<Members>("/api/v1/members").unwrap().members;
    let dead = members.into_iter().filter(|it| it.state == "dead");
    dead.map(|it| it.name).collect()
}

fn kill(mesh: &mut Mesh, nodes: &[usize]) {
    nodes.iter().for_each(|it| mesh.nodes[*it].kill());
    let is_dead = |it: &usize| dead(&mesh.nodes[0]).contains(&mesh.nodes[*it].options.name);
    wait::until_true("the deaths", || nodes.iter().all(is_dead));
}

#[test]
fn a_forgotten_member_is_listed_nowhere_and_can_return() {
    let mut mesh = Mesh::start(3);
    expect(&mesh.nodes[0], &["forget", "n3"], 1, "zmesh drain");
    kill(&mut mesh, &[2]);
    expect(&mesh.nodes[0], &["forget", "n4"], 1, "These are dead: n3");
    wait::until_true("both to list it", || dead(&mesh.nodes[1]) == ["n3"]);
    // It may have died before its first copies had replicas.
    printed(&mesh.nodes[0], &["accept-loss"]);
    let answer = r#"{"name":"n3","silent":[]}"#;
    for node in &mesh.nodes[..2] {
        expect(node, &["forget", "n3", "--json"], 0, answer);
        assert!(mesh.nodes[..2].iter().all(|it| dead(it).is_empty()));
    }
    mesh.nodes[2].restart();
    mesh.settle();
}

#[test]
fn members_with_last_copies_are_forgotten_only_after_their_loss_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let backup = ["backup", file.to_str().unwrap()];
    let (mut in_memory, mut stored) = (Mesh::start(3), StoredMesh::start(3, &[]));
    for mesh in [&mut in_memory, &mut stored.mesh] {
        kill(mesh, &[1, 2]);
        let node = &mesh.nodes[0];
        expect(node, &backup, 1, "n2, n3");
        expect(node, &["forget", "n2"], 1, "zmesh accept-loss");
        printed(node, &["accept-loss"]);
        expect(node, &["forget", "n2"], 0, "n2 is forgotten");
        expect(node, &["forget", "n3"], 0, "n3 is forgotten");
        printed(node, &backup);
    }
    stored.mesh.nodes[0].restart();
    printed(&stored.mesh.nodes[0], &backup);
}

#[test]
fn a_host_that_misses_the_power_up_is_only_dead() {
    let mut stored = StoredMesh::start(3, &["--min-copies=2"]);
    wait::until_true("a healthy mesh", || {
        run(&stored.mesh.nodes[0], &["check"]).status.success()
    });
    fill(&stored.mesh.nodes[0]);
    stored.kill_all();
    stored.mesh.nodes.truncate(2);
    stored.start_all([0, 1]);
    let node = &stored.mesh.nodes[0];
    wait_for(node, 10, 10);
    expect(
        node,
        &["check"],
        2,
        "n3 has not returned since the mesh restarted",
    );
    expect(node, &["forget", "n3"], 0, "n3 is forgotten");
    let check = String::from_utf8(run(node, &["check"]).stdout).unwrap();
    assert!(
        !check.contains("n3") && !check.contains("CRITICAL"),
        "{check}"
    );
}

#[test]
fn two_sleeping_members_without_data_fail_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let mesh = Mesh::start(2);
    let laptop = |name: &str| {
        let mut options = mesh.next_options().flags(&["--weight", "0"]);
        options.name = name.into();
        Node::start(options)
    };
    let (laptops, node) = (["l1", "l2"].map(laptop), &mesh.nodes[0]);
    printed(node, &["push", "jobs", "task", "--ack"]);
    // A node judges only members that it has known for 3 s.
    wait::until_true("the laptops to settle", || {
        laptops[1].status().uptime_seconds > 5.0
    });
    laptops.iter().for_each(|it| it.signal("STOP"));
    wait::until_true("the deaths", || dead(node).len() == 2);
    expect(node, &["backup", file.to_str().unwrap()], 0, "1 task");
}

#[test]
fn nodes_with_disks_find_each_other_without_their_retired_seed() {
    let mut stored = StoredMesh::start(3, &[]);
    fill(&stored.mesh.nodes[1]);
    let gone = |node: &Node| node.ask::<Overview>("/api/v1/overview").unwrap().gone_seeds;
    assert!(stored.mesh.nodes.iter().all(|it| gone(it).is_empty()));
    let mut seed = stored.mesh.nodes.remove(0);
    seed.signal("TERM");
    assert_eq!(seed.wait_end(), Some(0));
    let node = &stored.mesh.nodes[0];
    wait::until_true("the seed to be gone", || gone(node) == [&*seed.gossip]);
    let is_named =
        || String::from_utf8_lossy(&run(node, &["check", "--json"]).stdout).contains("seeds_gone");
    wait::until_true("the finding", is_named);
    stored.kill_all();
    stored.start_all(0..2);
    // The disks may still expect the seed.
    run(&stored.mesh.nodes[0], &["accept-loss"]);
    wait_for(&stored.mesh.nodes[0], 10, 10);
}
