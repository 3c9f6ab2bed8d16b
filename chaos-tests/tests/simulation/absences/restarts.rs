//! After a restart of the whole mesh, a get fails only if an absent member may have last copies.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use zmesh_core::core::Input;
use zmesh_core::mesh::Coverage;

use super::{FIRST, HostId, Mesh, NAMES, ProcessId, await_status, coverages, crash, get, start};

const THIRD: ProcessId = ProcessId(3);

fn stored(nodes: usize, min_copies: u8) -> Mesh {
    let mut mesh = Mesh::start_with(nodes, |plan| {
        (plan.disks, plan.min_copies) = (DiskPlan::everywhere(plan.hosts), min_copies);
    });
    mesh.send_to_all("$zmesh.publish", "value");
    mesh
}

fn reload(mesh: &mut Mesh, id: ProcessId, min_copies: u8) {
    mesh.0.with_data(id, |data, now, _| {
        data.core.handle(Input::MinCopies(min_copies), now)
    });
    mesh.run(1.0);
}

/// Returns as soon as these nodes have ended.
fn drain(mesh: &mut Mesh, ids: &[u32]) {
    ids.iter().for_each(|it| _ = mesh.0.leave(ProcessId(*it)));
    while mesh.0.ids().iter().any(|it| ids.contains(&it.0)) {
        mesh.run(0.01);
    }
}

#[track_caller]
fn assert_complete(mesh: &mut Mesh) {
    for id in mesh.0.ids() {
        let absences = mesh.node(id).core.absences();
        let named = Vec::from_iter(absences.awaited().union(absences.disks()));
        assert!(named.is_empty(), "{id:?} names {named:?}");
    }
    assert_eq!(get(mesh), Ok(NAMES));
}

#[track_caller]
fn assert_partial(mesh: &mut Mesh) {
    assert!(coverages(mesh).iter().all(|it| *it == Coverage::Partial));
    assert!(get(mesh).is_err());
}

#[test]
fn two_of_three_disks_are_enough_after_each_power_failure() {
    let mut mesh = stored(3, 2);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0]);
    assert_partial(&mut mesh);
    start(&mut mesh, &[1]);
    assert_complete(&mut mesh);
    crash(&mut mesh, 0, &[2]);
    start(&mut mesh, &[0, 1]);
    assert_complete(&mut mesh);
    let unreturned = |mesh: &Mesh| {
        mesh.node(mesh.0.ids()[0])
            .core
            .absences()
            .unreturned()
            .len()
    };
    assert_eq!(unreturned(&mesh), 1);
    start(&mut mesh, &[2]);
    assert_complete(&mut mesh);
    assert_eq!(unreturned(&mesh), 0);
}

#[test]
fn one_empty_folder_is_no_loss_but_two_are() {
    for emptied in [&[2][..], &[1, 2]] {
        let mut mesh = stored(3, 2);
        crash(&mut mesh, 0, emptied);
        start(&mut mesh, &[0, 1, 2]);
        [assert_complete, assert_partial][emptied.len() - 1](&mut mesh);
    }
}

#[test]
fn a_member_whose_end_nobody_has_seen_is_named_if_its_folder_is_new() {
    for (emptied, is_late) in [(&[][..], true), (&[2], true), (&[2], false)] {
        let mut mesh = stored(3, 2);
        crash(&mut mesh, 0, emptied);
        if is_late {
            start(&mut mesh, &[0, 1]);
            start(&mut mesh, &[2]);
        } else {
            start(&mut mesh, &[0, 1, 2]);
        }
        let first = mesh.0.ids()[0];
        assert_eq!(
            mesh.node(first).core.absences().replaced().len(),
            emptied.len()
        );
        mesh.0
            .with_data(first, |data, now, _| data.core.accept_loss(now));
        mesh.run(1.0);
        assert!(mesh.node(first).core.absences().replaced().is_empty());
    }
}

#[test]
fn a_folder_that_has_missed_a_run_of_its_node_covers_no_absent_member() {
    for order in [[0, 1], [1, 0]] {
        let mut mesh = stored(3, 2);
        crash(&mut mesh, 0, &[]);
        let unmounted = mesh.0.disks.remove(&HostId(1)).unwrap();
        start(&mut mesh, &[0, 1, 2]);
        crash(&mut mesh, 0, &[]);
        mesh.0.disks.insert(HostId(1), unmounted);
        for _ in 0..2 {
            start(&mut mesh, &order);
            assert_partial(&mut mesh);
            crash(&mut mesh, 0, &[]);
        }
    }
}

#[test]
fn two_disks_are_enough_if_one_host_has_kept_running() {
    let mut mesh = stored(3, 2);
    crash(&mut mesh, 1, &[]);
    assert_partial(&mut mesh);
    start(&mut mesh, &[1]);
    assert_complete(&mut mesh);
}

#[test]
fn two_disks_are_enough_after_all_nodes_have_stopped_together() {
    let mut mesh = stored(3, 2);
    drain(&mut mesh, &[1, 2, 3]);
    start(&mut mesh, &[0, 1]);
    assert_complete(&mut mesh);
}

#[test]
fn a_member_that_was_left_alone_is_awaited() {
    let mut mesh = stored(3, 2);
    (1..=3).for_each(|it| drain(&mut mesh, &[it]));
    start(&mut mesh, &[0, 1]);
    assert_partial(&mut mesh);
}

#[test]
fn two_absent_disks_are_awaited_and_so_is_an_only_partner() {
    for (nodes, hosts) in [(4, &[0, 1][..]), (2, &[0])] {
        let mut mesh = stored(nodes, 2);
        crash(&mut mesh, 0, &[]);
        start(&mut mesh, hosts);
        assert_partial(&mut mesh);
    }
}

#[test]
fn a_replaced_disk_vouches_for_no_absent_member() {
    let mut mesh = stored(3, 2);
    for emptied in [&[1][..], &[]] {
        crash(&mut mesh, 0, emptied);
        start(&mut mesh, &[0, 1]);
        assert_partial(&mut mesh);
    }
}

#[test]
fn a_member_without_a_disk_may_have_had_the_second_copies() {
    let mut mesh = stored(3, 2);
    mesh.0.plan.disks = DiskPlan::everywhere(3);
    start(&mut mesh, &[3]);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0, 1, 3]);
    assert_partial(&mut mesh);
}

#[test]
fn the_setting_of_the_earlier_run_counts() {
    let mut mesh = stored(3, 1);
    crash(&mut mesh, 0, &[]);
    mesh.0.plan.min_copies = 2;
    start(&mut mesh, &[0, 1]);
    assert_partial(&mut mesh);
}

#[test]
fn one_disk_that_has_seen_a_lower_setting_keeps_the_mesh_waiting() {
    let mut mesh = stored(4, 2);
    for id in [FIRST, ProcessId(2)] {
        mesh.0.kill(id);
        mesh.run(5.0);
    }
    reload(&mut mesh, THIRD, 1);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0, 1]);
    start(&mut mesh, &[3]);
    assert_partial(&mut mesh);
    let last = mesh.0.ids()[2];
    drain(&mut mesh, &[last.0]);
    mesh.run(5.0);
    assert_partial(&mut mesh);
}

#[test]
fn new_nodes_do_not_vouch_before_they_have_the_replicas() {
    let after = |seconds| {
        let mut mesh = stored(1, 1);
        reload(&mut mesh, FIRST, 2);
        mesh.0.plan.min_copies = 2;
        let [_, new] = [1, 2].map(HostId).map(|host| {
            mesh.0.net.path(HostId(0), host).latency = Duration::from_millis(100);
            mesh.0.start(host, false)
        });
        await_status(&mut mesh, new, FIRST);
        mesh.run(seconds);
        crash(&mut mesh, 0, &[]);
        (mesh.0.plan.seeds, mesh.0.plan.nodes) = (3, 3);
        start(&mut mesh, &[1, 2]);
        get(&mut mesh)
    };
    assert!(after(0.2).is_err());
    for seconds in [0.5, 0.8] {
        assert_eq!(after(seconds).unwrap_or(NAMES), NAMES, "{seconds}");
    }
    assert_eq!(after(5.0), Ok(NAMES));
}

#[test]
fn a_differing_setting_is_named() {
    let mut mesh = stored(3, 2);
    for (copies, expected) in [
        (1, &["min-copies differs: 2 at n0 n1, 1 at n2"][..]),
        (2, &[]),
    ] {
        reload(&mut mesh, THIRD, copies);
        let found = mesh
            .node(FIRST)
            .core
            .rules()
            .differences(Default::default());
        assert_eq!(Vec::from_iter(found.iter().map(|it| &it.text)), expected);
    }
}

#[test]
fn after_a_stop_one_by_one_only_the_last_node_is_needed() {
    for groups in [&[&[2][..], &[0]][..], &[&[0], &[2]], &[&[0, 2]]] {
        let mut mesh = stored(3, 1);
        (1..=3).for_each(|it| drain(&mut mesh, &[it]));
        let mut has_last = false;
        for hosts in groups {
            start(&mut mesh, hosts);
            has_last |= hosts.contains(&2);
            [assert_partial, assert_complete][usize::from(has_last)](&mut mesh);
        }
        crash(&mut mesh, 0, &[]);
        start(&mut mesh, &[0, 2]);
        assert_complete(&mut mesh);
    }
}

#[test]
fn a_removed_node_is_not_awaited_after_a_crash_unless_it_has_returned() {
    let mut mesh = stored(3, 1);
    drain(&mut mesh, &[3]);
    mesh.run(0.1);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0, 1]);
    assert_complete(&mut mesh);
    start(&mut mesh, &[2]);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0, 1]);
    assert_partial(&mut mesh);
}

#[test]
fn drained_nodes_that_meet_each_other_first_do_not_assume_a_restart_of_the_mesh() {
    let mut mesh = stored(4, 2);
    for id in [1, 2] {
        drain(&mut mesh, &[id]);
        mesh.run(1.0);
    }
    for id in mesh.0.ids() {
        mesh.0.stall(id, Duration::from_millis(500));
    }
    let restarted = [0, 1].map(|it| mesh.0.start(HostId(it), false));
    mesh.run(0.4);
    // The links of the running nodes now arrive before gossip lists them.
    for id in restarted {
        let lag = Duration::from_secs(1);
        mesh.0.with_data(id, |data, _, _| data.view_lag = lag);
    }
    mesh.run(0.9);
    for id in restarted {
        let core = &mesh.node(id).core;
        assert_eq!(core.mesh().live().len(), 1);
        assert!(core.is_restoring(), "{id:?}");
    }
    mesh.run(15.0);
    assert_complete(&mut mesh);
}

#[test]
fn a_drained_node_withdraws_only_its_own_doubts() {
    let mut mesh = stored(3, 1);
    drain(&mut mesh, &[1]);
    mesh.run(1.0);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0]);
    start(&mut mesh, &[1]);
    assert_partial(&mut mesh);
    start(&mut mesh, &[2]);
    assert_complete(&mut mesh);
}

#[test]
fn a_drained_node_does_not_rely_on_a_disk_from_before_its_drain() {
    let mut mesh = stored(2, 1);
    crash(&mut mesh, 1, &[]);
    start(&mut mesh, &[2]);
    drain(&mut mesh, &[1]);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[1]);
    start(&mut mesh, &[0]);
    assert_partial(&mut mesh);
}

#[test]
fn two_outdated_folders_are_named_but_one_is_not() {
    for (hosts, named) in [(&[][..], 0), (&[1], 0), (&[1, 2], 2)] {
        let mut mesh = stored(3, 2);
        crash(&mut mesh, 0, &[]);
        let older = hosts
            .iter()
            .map(|it| mesh.0.disks.remove_entry(&HostId(*it)).unwrap());
        let older = Vec::from_iter(older);
        start(&mut mesh, &[0, 1, 2]);
        let first = mesh.0.ids()[0];
        let accept_loss = |mesh: &mut Mesh| {
            (mesh.0).with_data(first, |data, now, _| data.core.accept_loss(now));
        };
        accept_loss(&mut mesh);

        crash(&mut mesh, 1, &[]);
        mesh.0.disks.extend(older);
        start(&mut mesh, &[1, 2]);
        assert_eq!(mesh.node(first).core.absences().outdated().len(), named);
        accept_loss(&mut mesh);
        mesh.run(1.0);
        assert!(mesh.node(first).core.absences().outdated().is_empty());
    }
}

#[test]
fn outdated_folders_are_named_until_the_disk_has_the_accepted_loss() {
    let mut mesh = stored(3, 2);
    crash(&mut mesh, 0, &[]);
    let older = [1, 2].map(|it| mesh.0.disks.remove_entry(&HostId(it)).unwrap());
    start(&mut mesh, &[0, 1, 2]);
    crash(&mut mesh, 1, &[]);
    mesh.0.disks.extend(older);
    start(&mut mesh, &[1, 2]);

    let restart_all = |mesh: &mut Mesh| {
        crash(mesh, 0, &[]);
        start(mesh, &[0, 1, 2]);
        mesh.0.process_at(HostId(0)).unwrap()
    };
    drain(&mut mesh, &[1]);
    drain(&mut mesh, &[2]);
    crash(&mut mesh, 0, &[]);
    start(&mut mesh, &[0]);
    for _ in 0..10 {
        restart_all(&mut mesh);
    }
    let first = restart_all(&mut mesh);
    assert_eq!(mesh.node(first).core.absences().outdated().len(), 2);

    (mesh.0).with_data(first, |data, now, _| data.core.accept_loss(now));
    assert!(mesh.node(first).core.is_forgetting());
    mesh.run(1.0);
    assert!(!mesh.node(first).core.is_forgetting());
    let first = restart_all(&mut mesh);
    assert_eq!(mesh.node(first).core.absences().outdated(), [""; 0]);
}

#[test]
fn a_node_that_has_missed_many_restarts_names_no_outdated_folder() {
    let mut mesh = stored(3, 2);
    mesh.0.kill(FIRST);
    for host in [1, 2].repeat(9) {
        mesh.run(5.0);
        mesh.0.kill(mesh.0.process_at(HostId(host)).unwrap());
        start(&mut mesh, &[host]);
    }

    start(&mut mesh, &[0]);
    let returned = mesh.0.process_at(HostId(0)).unwrap();
    assert_eq!(mesh.node(returned).core.absences().outdated(), [""; 0]);
}
