//! A backlog moves between slow disks.

use std::time::Duration;

use chaos_tests::sim::backlog::{Backlog, QUEUE};
use chaos_tests::sim::process::ProcessId;

use super::scripts::{Mesh, NAMES};

/// A mesh with the owner of the backlog, its replica, and the third node.
fn filled(backlog: Backlog) -> (Mesh, [ProcessId; 3]) {
    let mut mesh = Mesh::start_with(3, |plan| {
        plan.set_backlog(backlog);
        (plan.min_copies, plan.keeps_promise) = (2, true);
    });
    mesh.0.has_programs = false;
    mesh.0.fill_backlog();
    let [owner, replica] = mesh.holders(QUEUE);
    let mut ids = mesh.0.ids().into_iter();
    let third = ids.find(|it| ![owner, replica].contains(it)).unwrap();
    (mesh, [owner, replica, third])
}

/// Checks for five seconds that other queues ack, and that no node withdraws.
#[track_caller]
fn stays_calm(mesh: &mut Mesh, at: ProcessId) {
    let body = mesh.0.fresh().to_string();
    let client = mesh.send_without_acks(at, "$zmesh.push", &body);
    mesh.0.run_until(Duration::from_secs(5), |world| {
        for it in world.processes.values() {
            assert_eq!(it.gossiper.machine.me().standby(), None, "{}", it.name);
        }
        false
    });
    let answers = mesh.0.receive(client);
    let acks = answers.iter().filter(|it| it[0] == "$zmesh.pushed");
    assert_eq!(acks.count(), NAMES, "at {:?}", mesh.0.now);
}

#[test]
fn a_restart_of_the_owner_moves_its_backlog_twice_and_disturbs_no_other_queue() {
    let backlog = Backlog::of_seconds(20, 0);
    let (mut mesh, [owner, _, third]) = filled(backlog);
    let (before, host) = (mesh.0.sent_bytes(), mesh.0.processes[&owner].host);
    mesh.0.leave(owner);
    mesh.0.undo.clear();
    while mesh.0.processes.contains_key(&owner) {
        stays_calm(&mut mesh, third);
    }
    let restarted = mesh.0.start(host, false);
    (0..6).for_each(|_| stays_calm(&mut mesh, third));
    mesh.0.await_move();
    assert_eq!(mesh.0.watch.verdict.violations, []);
    assert!(
        mesh.node(restarted)
            .core
            .queues()
            .stored_tasks(&QUEUE.into())
            .len()
            > 500
    );
    let times = (mesh.0.sent_bytes() - before) as f64 / backlog.bytes() as f64;
    assert!(times <= 2.5, "the links have carried it {times:.1} times");
}

/// The owner loses its disk, so the backlog moves to the third node, and back to a new owner.
#[test]
fn a_crash_at_any_point_of_a_move_loses_nothing() {
    for point in 0..12 {
        let (mut mesh, [owner, replica, third]) = filled(Backlog::of_seconds(6, 2));
        let host = mesh.0.processes[&owner].host;
        mesh.0.kill(owner);
        mesh.0.disks.remove(&host);
        let mut receiver = third;
        if point % 2 == 1 {
            mesh.0.await_move();
            receiver = mesh.0.start(host, false);
        }
        mesh.run(1.0 + 0.7 * point as f64);
        let victims = [vec![replica], vec![receiver], mesh.0.ids()];
        victims[point % 3].iter().for_each(|it| mesh.0.kill(*it));
        mesh.0.repair().and_then(|_| mesh.0.finish());
        assert_eq!(mesh.0.watch.verdict.violations, [], "point {point}");
        assert_eq!(mesh.0.watch.counts.promised_runs, 1, "point {point}");
    }
}
