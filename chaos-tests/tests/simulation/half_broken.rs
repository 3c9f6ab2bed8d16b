//! Paths and nodes that carry gossip, but not all data, or data but no gossip.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::network::{Firewall, HostId, Service};
use chaos_tests::sim::process::ProcessId;
use zmesh_core::mesh::Coverage;
use zmesh_gossip::Standby;

use super::scripts::{FIRST, Mesh, NAMES};

fn idle(nodes: usize) -> Mesh {
    Mesh::start_with(nodes, |_| {})
}

/// Full packets are dropped between the first hosts and the others, or pass again.
fn set_narrow(mesh: &mut Mesh, near: u16, is_narrow: bool) {
    for (one, other) in (0..near).flat_map(|one| (near..6).map(move |other| (one, other))) {
        if usize::from(other) < mesh.0.plan.hosts {
            mesh.0.net.path(HostId(one), HostId(other)).is_narrow = is_narrow;
            mesh.0.net.path(HostId(other), HostId(one)).is_narrow = is_narrow;
        }
    }
}

/// Lets the first node send one large task to another.
fn send_large(mesh: &mut Mesh, to: usize) {
    let to = mesh.0.ids()[to - 1];
    let mut queues = (0..).map(|it| format!("large{it}"));
    let queue = queues.find(|it| mesh.holders(it)[0] == to).unwrap();
    mesh.command(
        FIRST,
        &[b"$zmesh.push", b"id", queue.as_bytes(), &[1; 2000]],
    );
}

/// The size of each node's ring, and why that node is on standby.
fn states(mesh: &Mesh) -> Vec<(usize, Option<Standby>)> {
    let state = |id: ProcessId| {
        let gossiper = &mesh.0.processes[&id].gossiper;
        (gossiper.view().len(), gossiper.machine.me().standby())
    };
    mesh.0.ids().into_iter().map(state).collect()
}

/// The nodes have these states after 15 s, and keep them.
#[track_caller]
fn settles(mesh: &mut Mesh, expected: &[(usize, Option<Standby>)]) {
    mesh.run(15.0);
    for second in 0..80 {
        assert_eq!(states(mesh), expected, "after {second} more seconds");
        mesh.run(1.0);
    }
}

#[test]
fn sites_with_a_wrong_mtu_between_them_work_as_after_a_cut_and_meet_again() {
    for (nodes, near) in [(4, 2), (5, 3)] {
        let mut mesh = idle(nodes);
        set_narrow(&mut mesh, near as u16, true);
        send_large(&mut mesh, nodes);
        let side = |node| (if node < near { near } else { nodes - near }, None);
        settles(&mut mesh, &Vec::from_iter((0..nodes).map(side)));
        mesh.send_to_all("$zmesh.push", "task");
        set_narrow(&mut mesh, near as u16, false);
        settles(&mut mesh, &vec![(nodes, None); nodes]);
        assert_eq!(mesh.waiting_tasks(), NAMES + 1);
    }
}

#[test]
fn a_node_that_hears_gossip_without_any_link_stays_unreachable() {
    let unreachable = (2, Some(Standby::Unreachable));
    let mut mesh = idle(3);
    set_narrow(&mut mesh, 1, true);
    send_large(&mut mesh, 3);
    settles(&mut mesh, &[unreachable, (2, None), (2, None)]);

    let mut mesh = idle(4);
    set_narrow(&mut mesh, 2, true);
    send_large(&mut mesh, 4);
    settles(&mut mesh, &[(2, None); 4]);
    mesh.0.kill(ProcessId(2));
    settles(&mut mesh, &[unreachable, (2, None), (2, None)]);
}

#[test]
fn two_nodes_without_links_share_no_ring() {
    let mut mesh = idle(2);
    set_narrow(&mut mesh, 1, true);
    send_large(&mut mesh, 2);
    mesh.run(20.0);
    let apart = states(&mesh);
    assert!(apart.iter().all(|it| it.0 == 1), "{apart:?}");
    settles(&mut mesh, &apart);
    set_narrow(&mut mesh, 1, false);
    settles(&mut mesh, &[(2, None); 2]);
}

#[test]
fn a_restart_beside_an_unreachable_node_is_quick_and_misses_no_data() {
    let mut mesh = Mesh::start_with(3, |plan| plan.disks = DiskPlan::everywhere(3));
    mesh.send_to_all("$zmesh.publish", "value");
    set_narrow(&mut mesh, 2, true);
    send_large(&mut mesh, 3);
    let expected = [(2, None), (2, None), (2, Some(Standby::Unreachable))];
    settles(&mut mesh, &expected);
    mesh.0.leave(ProcessId(2));
    mesh.run(5.0);
    assert_eq!(mesh.0.ids().len(), 2);
    mesh.run(10.0);
    mesh.0.start(HostId(1), false);
    settles(&mut mesh, &[expected[0], expected[2], expected[1]]);
    assert_eq!(mesh.node(FIRST).core.mesh().coverage(), Coverage::Complete);
}

#[test]
fn an_unreachable_node_does_not_keep_two_sites_together() {
    let mut mesh = idle(5);
    set_narrow(&mut mesh, 4, true);
    send_large(&mut mesh, 5);
    mesh.run(15.0);
    set_narrow(&mut mesh, 2, true);
    send_large(&mut mesh, 4);
    mesh.run(10.0);
    let mut expected = [(2, None); 5];
    expected[4] = (4, Some(Standby::Unreachable));
    settles(&mut mesh, &expected);
}

#[test]
fn a_node_that_accepts_no_new_connections_withdraws_when_a_member_needs_one() {
    let mut mesh = idle(4);
    mesh.send_to_all("$zmesh.push", "first");
    mesh.0.net.drop_new(HostId(1), true);
    settles(&mut mesh, &[(4, None); 4]);
    mesh.0.leave(ProcessId(4));
    mesh.run(5.0);
    mesh.0.start(HostId(3), false);
    let mut expected = [(3, None); 4];
    expected[1].1 = Some(Standby::Unreachable);
    settles(&mut mesh, &expected);
    mesh.send_to_all("$zmesh.push", "second");
    mesh.0.net.drop_new(HostId(1), false);
    settles(&mut mesh, &[(4, None); 4]);
    assert_eq!(mesh.waiting_tasks(), 2 * NAMES);
}

#[test]
fn a_full_thin_line_is_not_broken() {
    let mut mesh = idle(2);
    mesh.0.net.window = 32 << 10;
    mesh.0.net.path(HostId(0), HostId(1)).bandwidth = 125_000;
    let client = mesh.command(FIRST, &[b"$zmesh.push", b"id", b"q", &vec![1; 6 << 20]]);
    for _ in 0..40 {
        mesh.run(1.0);
        assert_eq!(states(&mesh), [(2, None); 2]);
    }
    assert!(
        mesh.0
            .receive(client)
            .iter()
            .all(|it| it[0] != "$zmesh.pushed")
    );
}

#[test]
fn subscribers_do_not_wait_for_a_flapping_node_and_miss_nothing_that_it_acks() {
    let (mut mesh, flapping) = (idle(3), ProcessId(3));
    for _ in 0..3 {
        mesh.0.stall(flapping, Duration::from_secs(4));
        mesh.run(7.0);
    }
    assert_eq!(states(&mesh)[2], (2, Some(Standby::Flapping)));
    mesh.0.net.path(HostId(0), HostId(2)).latency = Duration::from_millis(1500);
    let subscriber = mesh.0.connect_subscriber(FIRST, &["$zmesh.ready", "a"]);
    mesh.run(0.9);
    assert!(mesh.0.receive(subscriber).iter().any(|it| it[1] == "a"));
    let publisher = mesh.command(flapping, &[b"$zmesh.publish", b"id", b"a", b"body"]);
    mesh.run(5.0);
    assert_eq!(mesh.0.receive(publisher)[0][0], "$zmesh.published");
    assert_eq!(mesh.0.receive(subscriber), [["a", "body"]]);
}

fn close(mesh: &mut Mesh, host: u16, service: Service, how: Firewall) {
    let world = &mut mesh.0;
    (world.net).close_service(HostId(host), service, how, world.now, &mut world.agenda);
}

#[test]
fn a_node_that_hears_no_gossip_withdraws_until_its_port_is_open() {
    for (nodes, how) in [
        (3, Firewall::Drop),
        (3, Firewall::Reject),
        (2, Firewall::Drop),
    ] {
        let (mut mesh, last) = (idle(nodes), nodes - 1);
        mesh.send_to_all("$zmesh.push", "before");
        close(&mut mesh, last as u16, Service::Gossip, how);
        mesh.run(10.0);
        for _ in 0..50 {
            mesh.run(1.0);
            assert_eq!(states(&mesh)[..last], vec![(last, None); last]);
            let members = mesh.0.processes[&FIRST].gossiper.machine.members();
            let live = members.map(|it| it.member).filter(|it| it.is_live());
            let reasons = Vec::from_iter(live.filter_map(|it| it.standby()));
            assert_eq!(reasons, [Standby::Unreachable], "{nodes} {how:?}");
        }
        mesh.send_to_all("$zmesh.push", "meanwhile");
        mesh.0.net.open_port(HostId(last as u16));
        mesh.run(60.0);
        assert_eq!(states(&mesh), vec![(nodes, None); nodes]);
        assert_eq!(mesh.waiting_tasks(), 2 * NAMES);
    }
}

#[test]
fn a_node_that_hears_no_gossip_stays_withdrawn_while_all_others_restart() {
    let mut mesh = Mesh::start_with(3, |plan| plan.disks = DiskPlan::everywhere(3));
    mesh.send_to_all("$zmesh.publish", "value");
    close(&mut mesh, 2, Service::Gossip, Firewall::Drop);
    for host in [0, 1] {
        mesh.run(15.0);
        mesh.0.leave(ProcessId(1 + u32::from(host)));
        mesh.run(5.0);
        assert_eq!(mesh.0.ids().len(), 2);
        mesh.0.start(HostId(host), false);
    }
    mesh.run(5.0);
    for _ in 0..60 {
        mesh.run(1.0);
        assert_eq!(states(&mesh)[1..], [(2, None); 2]);
    }
    let reader = mesh.command(ProcessId(4), &[b"$zmesh.get", b"v."]);
    let answer = mesh.0.receive(reader);
    assert_eq!(answer[NAMES][0], "$zmesh.end");
}

#[test]
fn a_mesh_in_which_no_node_hears_gossip_keeps_its_owners() {
    let mut mesh = idle(3);
    (0..3).for_each(|it| close(&mut mesh, it, Service::Gossip, Firewall::Drop));
    settles(&mut mesh, &[(3, None); 3]);
    mesh.send_to_all("$zmesh.push", "task");
}

#[test]
fn an_unreachable_node_stops_on_its_disk_and_acks_nothing() {
    for service in [Service::Link, Service::Gossip] {
        let mut mesh = Mesh::start_with(3, |plan| plan.disks = DiskPlan::everywhere(3));
        let (verbs, last) = (["$zmesh.push", "$zmesh.publish"], ProcessId(3));
        verbs.iter().for_each(|it| mesh.send_to_all(it, "before"));
        close(&mut mesh, 2, service, Firewall::Drop);
        mesh.run(15.0);
        let clients = verbs.map(|it| mesh.send_without_acks(last, it, "late"));
        mesh.run(1.0);
        // The others can still ack over a link that works.
        clients.iter().for_each(|it| _ = mesh.0.receive(*it));
        mesh.0.leave(last);
        let end = mesh.0.now + Duration::from_secs(10);
        while mesh.0.ids().contains(&last) {
            assert!(
                mesh.0.step(end),
                "{service:?}: {}",
                mesh.node(last).waits_for()
            );
            let mut answers = clients.iter().flat_map(|it| mesh.0.receive(*it));
            assert!(answers.all(|it| it[0] == "$zmesh.error"), "{service:?}");
        }
        mesh.0.net.open_port(HostId(2));
        mesh.0.start(HostId(2), false);
        mesh.run(15.0);
        assert_eq!(mesh.waiting_tasks(), 2 * NAMES);
    }
}

#[test]
fn a_drain_with_stalled_links_reports_that_the_mesh_runs_without_its_data() {
    let mut mesh = Mesh::start_with(3, |plan| plan.disks = DiskPlan::everywhere(3));
    mesh.send_to_all("$zmesh.publish", "value");
    set_narrow(&mut mesh, 2, true);
    send_large(&mut mesh, 3);
    mesh.run(15.0);
    assert_eq!(states(&mesh)[2], (2, Some(Standby::Unreachable)));

    let last = ProcessId(3);
    mesh.0.leave(last);
    let end = mesh.0.now + Duration::from_secs(40);
    let mut reported = (false, 0);
    while mesh.0.ids().contains(&last) {
        let node = mesh.node(last);
        let unmoved = node.life.unmoved(&node.core);
        reported = (unmoved.is_on_disk, unmoved.running_members);
        assert!(mesh.0.step(end));
    }
    assert_eq!(reported, (true, 2));
}
