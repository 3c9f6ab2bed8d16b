//! What a node can say about the data of dead members, and what forgetting them ends.

use chaos_tests::sim::faults::Absence;
use zmesh_core::mesh::{Copies, Instance};

use super::{Duration, FIRST, HostId, Mesh, NAMES, accept_loss, get, start, survivor, with_values};

/// The processes of all nodes but the first.
fn others(mesh: &Mesh) -> Vec<Instance> {
    let ids = mesh.0.ids().into_iter().skip(1);
    ids.map(|it| mesh.node(it).core.mesh().me()).collect()
}

fn copies(mesh: &Mesh, processes: &[Instance]) -> Vec<Copies> {
    let core = &mesh.node(FIRST).core;
    processes.iter().map(|it| core.copies_of(*it)).collect()
}

#[test]
fn members_that_die_in_turn_are_replaced() {
    for disks in [0, 3] {
        let mut mesh = with_values(3, disks);
        let processes = others(&mesh);
        mesh.0.kill(mesh.0.ids()[1]);
        assert_eq!(copies(&mesh, &processes[..1]), [Copies::Undecided]);
        mesh.run(10.0);
        mesh.kill_all_but_first();
        assert_eq!(copies(&mesh, &processes), [Copies::Replaced; 2]);
        assert_eq!(get(&mut mesh), Ok(NAMES));
    }
}

#[test]
fn members_that_die_together_are_missing_also_without_disks() {
    for (disks, accepted) in [(0, Copies::Replaced), (3, Copies::Missing)] {
        let mut mesh = with_values(3, disks);
        let processes = others(&mesh);
        mesh.kill_all_but_first();
        assert_eq!(copies(&mesh, &processes), [Copies::Missing; 2]);
        accept_loss(&mut mesh);
        assert_eq!(copies(&mesh, &processes), [accepted; 2]);
    }
}

#[test]
fn a_node_that_has_lost_its_last_peer_to_silence_may_be_cut_off() {
    let mut mesh = with_values(2, 0);
    let processes = others(&mesh);
    (mesh.0).take_away(HostId(1), Absence::Cut, Duration::from_secs(60));
    mesh.0.enter_script();
    mesh.run(20.0);
    assert_eq!(copies(&mesh, &processes), [Copies::Unknown]);
}

#[test]
fn a_silent_zone_may_take_writes_although_its_replicas_are_here() {
    let mut mesh = Mesh::start_with(4, |plan| plan.site.zones = 2);
    let processes = others(&mesh);
    for host in [1, 3] {
        (mesh.0).take_away(HostId(host), Absence::Cut, Duration::from_secs(60));
    }
    mesh.0.enter_script();
    mesh.run(20.0);
    assert_eq!(get(&mut mesh), Ok(0));
    let zone = [processes[0], processes[2]];
    assert_eq!(copies(&mesh, &zone), [Copies::Unknown; 2]);
}

#[test]
fn a_disk_waits_for_no_forgotten_member() {
    let (mut mesh, found) = survivor();
    let names = mesh.node(FIRST).core.absences().disks().clone();
    let is_open = |mesh: &Mesh| {
        names
            .iter()
            .any(|it| mesh.node(FIRST).core.is_loss_open(it))
    };
    assert!(is_open(&mesh));
    accept_loss(&mut mesh);
    assert!(!is_open(&mesh));
    for name in &names {
        (mesh.0).with_data(FIRST, |data, now, _| data.core.forget_member(name, now));
    }
    assert!(mesh.node(FIRST).core.is_forgetting());
    mesh.run(1.0);
    assert!(!mesh.node(FIRST).core.is_forgetting());
    assert!(mesh.node(FIRST).core.absences().disks().is_empty());
    mesh.0.kill(FIRST);
    start(&mut mesh, &[0]);
    let node = mesh.0.ids()[0];
    assert!(!names.iter().any(|it| mesh.node(node).core.remembers(it)));
    start(&mut mesh, &[1, 2, 3]);
    assert!(get(&mut mesh).unwrap() > found);
}
