//! Followers get a gap when data is lost, and none when nodes merely restart.

use std::collections::BTreeSet;

use super::*;

/// Reads all topics from their cursors, and advances those. Returns the kinds of the answers.
fn follow(mesh: &mut Mesh, cursors: &mut [Bytes; NAMES]) -> Vec<Bytes> {
    let client = mesh
        .0
        .connect(mesh.0.ids()[0], chaos_tests::sim::patterns::Socket::Dealer);
    for (at, cursor) in (0_u8..).zip(&*cursors) {
        let topic = format!("v.{at}");
        mesh.0.send(
            client,
            &[&b"$zmesh.read"[..], &[at], topic.as_bytes(), cursor],
        );
    }
    mesh.run(5.0);
    let (answers, mut kinds) = (mesh.0.receive(client), BTreeSet::new());
    assert_eq!(answers.len(), NAMES);
    for answer in answers {
        let is_error = answer[0] == "$zmesh.error";
        kinds.insert(answer[if is_error { 1 } else { 2 }].clone());
        if !is_error {
            cursors[usize::from(answer[1][0])] = answer[3].clone();
        }
    }
    kinds.into_iter().collect()
}

fn followed(nodes: usize, disks: usize) -> (Mesh, [Bytes; NAMES]) {
    let (mut mesh, mut cursors) = (with_values(nodes, disks), Default::default());
    assert_eq!(follow(&mut mesh, &mut cursors), ["ok"]);
    (mesh, cursors)
}

fn end(mesh: &mut Mesh, ids: &[ProcessId], is_kill: bool) {
    for id in ids {
        match is_kill {
            true => mesh.0.kill(*id),
            false => mesh.0.leave(*id).unwrap(),
        }
    }
    mesh.run(15.0);
}

#[test]
fn an_old_disk_does_not_hide_the_loss_of_newer_messages() {
    let (mut mesh, mut cursors) = followed(2, 2);
    end(&mut mesh, &[ProcessId(2)], true);
    mesh.send_to_all("$zmesh.publish", "lost");
    end(&mut mesh, &[FIRST], true);
    start(&mut mesh, &[1]);
    assert_eq!(follow(&mut mesh, &mut cursors), ["timeout"]);
    (mesh.0).with_data(mesh.0.ids()[0], |data, now, _| data.core.accept_loss(now));
    assert_eq!(follow(&mut mesh, &mut cursors), ["gap"]);
    assert_eq!(follow(&mut mesh, &mut cursors), ["ok"]);
}

#[test]
fn a_restart_of_the_whole_mesh_causes_no_gap() {
    for (nodes, is_kill) in [(1, false), (1, true), (3, false), (3, true)] {
        let (mut mesh, mut cursors) = followed(nodes, nodes);
        mesh.send_to_all("$zmesh.publish", "unread");
        let ids = mesh.0.ids();
        end(&mut mesh, &ids, is_kill);
        (0..nodes as u16).for_each(|host| start(&mut mesh, &[host]));
        mesh.run(700.0);
        assert_eq!(follow(&mut mesh, &mut cursors), ["ok"], "{nodes} {is_kill}");
    }
}

#[test]
fn rolling_restarts_and_single_deaths_cause_no_gap() {
    for (nodes, disks) in [(2, 0), (3, 0), (2, 2), (3, 3), (3, 1)] {
        let (mut mesh, mut cursors) = followed(nodes, disks);
        for turn in 0..2 * nodes {
            let oldest = mesh.0.ids()[0];
            end(&mut mesh, &[oldest], turn >= nodes);
            assert_eq!(
                follow(&mut mesh, &mut cursors),
                ["ok"],
                "{nodes} {disks} {turn}"
            );
            start(&mut mesh, &[(turn % nodes) as u16]);
        }
        assert_eq!(follow(&mut mesh, &mut cursors), ["ok"], "{nodes} {disks}");
    }
}

#[test]
fn two_nodes_that_crash_and_return_with_their_disks_cause_no_gap() {
    let (mut mesh, mut cursors) = followed(3, 3);
    mesh.kill_all_but_first();
    start(&mut mesh, &[1, 2]);
    assert_eq!(follow(&mut mesh, &mut cursors), ["ok"]);
}

#[test]
fn a_host_that_returns_empty_behind_a_cut_causes_one_gap_in_every_topic() {
    for (nodes, disks) in [(2, 2), (3, 3), (2, 0)] {
        let (mut mesh, mut cursors) = followed(nodes, disks);
        (mesh.0).take_away(HostId(0), Absence::Cut, Duration::from_secs(45));
        mesh.0.enter_script();
        mesh.run(15.0);
        mesh.send_to_all("$zmesh.publish", "lost");
        mesh.0.lose_host(FIRST);
        mesh.0.disks.remove(&HostId(0));

        // The new process has a ring of its own, so it owns partitions as soon as the cut ends.
        start(&mut mesh, &[0]);
        mesh.run(30.0);
        assert_eq!(follow(&mut mesh, &mut cursors), ["gap"], "{nodes} {disks}");
        assert_eq!(follow(&mut mesh, &mut cursors), ["ok"], "{nodes} {disks}");
    }
}

#[test]
fn a_second_power_failure_does_not_hide_a_lost_disk() {
    let (mut mesh, mut cursors) = followed(3, 3);
    mesh.kill_all_but_first();
    mesh.send_to_all("$zmesh.publish", "lost");
    crash(&mut mesh, 0, &[0]);
    start(&mut mesh, &[0, 1, 2]);
    assert_eq!(follow(&mut mesh, &mut cursors), ["timeout"]);

    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0, 1, 2]);
    assert_eq!(follow(&mut mesh, &mut cursors), ["gap"]);
    assert_eq!(follow(&mut mesh, &mut cursors), ["ok"]);
}

#[test]
fn a_disk_does_not_hide_what_a_node_without_one_has_lost_in_a_power_failure() {
    for gets_disk in [false, true] {
        let (mut mesh, mut cursors) = followed(2, 1);
        end(&mut mesh, &[FIRST], true);
        let publisher = mesh.send_without_acks(ProcessId(2), "$zmesh.publish", "lost");
        mesh.run(3.0);
        let answers = mesh.0.receive(publisher).into_iter();
        assert_eq!(
            answers.filter(|it| it[0] == "$zmesh.published").count(),
            NAMES
        );
        crash(&mut mesh, 0, &[]);

        mesh.0.plan.disks = DiskPlan::everywhere(1 + usize::from(gets_disk));
        start(&mut mesh, &[0, 1]);
        assert_eq!(follow(&mut mesh, &mut cursors), ["gap"], "{gets_disk}");
        assert_eq!(follow(&mut mesh, &mut cursors), ["ok"], "{gets_disk}");
    }
}

#[test]
fn with_two_copies_a_power_failure_causes_a_gap_only_if_two_nodes_lack_disks() {
    for (disks, answer) in [(2, "ok"), (1, "gap")] {
        let mut mesh = Mesh::start_with(3, |plan| {
            (plan.disks, plan.min_copies) = (DiskPlan::everywhere(disks), 2);
        });
        let mut cursors = Default::default();
        mesh.send_to_all("$zmesh.publish", "value");
        assert_eq!(follow(&mut mesh, &mut cursors), ["ok"]);

        crash(&mut mesh, 0, &[]);
        start(&mut mesh, &[0, 1, 2]);
        assert_eq!(follow(&mut mesh, &mut cursors), [answer], "{disks}");
    }
}

#[test]
fn rolling_restarts_do_not_repeat_the_gap_of_an_old_loss() {
    let (mut mesh, mut cursors) = followed(3, 3);
    crash(&mut mesh, 1, &[1, 2]);
    start(&mut mesh, &[1, 2]);
    mesh.run(610.0);
    assert_eq!(follow(&mut mesh, &mut cursors), ["gap"]);

    mesh.run(3700.0);
    for host in 0..3 {
        let oldest = mesh.0.ids()[0];
        end(&mut mesh, &[oldest], false);
        start(&mut mesh, &[host]);
        assert_eq!(follow(&mut mesh, &mut cursors), ["ok"], "{host}");
    }
}
