//! What nodes report while their data lacks a copy.

use zmesh_core::core::{Core, Move};

use super::{Stored, Table};

const WRITES: [[&str; 4]; 2] = [
    ["$zmesh.push", "1", "jobs", "task"],
    ["$zmesh.publish", "2", "v", "value"],
];

fn moves(stored: &mut Stored) -> Vec<Move> {
    let nodes = stored.mesh.ids().into_iter();
    nodes
        .filter_map(|it| stored.mesh.at(it, Core::review_move))
        .collect()
}

#[test]
fn a_move_lasts_until_the_disk_of_a_replaced_host_has_the_task() {
    for lost in [1, 2] {
        let mut stored = Stored::new(2);
        stored.send(1, &WRITES[0]);
        stored.kill(lost);
        stored.stalled = Some(3);
        assert_eq!(stored.start(Table::new()), 3);
        let has_data = |it: &Move| it.tasks == 1 && it.bytes > 0;
        assert!(moves(&mut stored).iter().any(has_data), "{lost}");
        stored.pass(5);
        assert_eq!(moves(&mut stored)[0].stalled_seconds, 5);
        stored.stalled = None;
        stored.pass(5);
        assert_eq!(moves(&mut stored), []);
    }
}

#[test]
fn a_first_write_that_waits_for_its_ack_is_no_move() {
    for (write, stalled) in WRITES.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let mut stored = Stored::new(2);
        stored.stalled = Some(stalled);
        assert!(stored.send(1, &write).is_empty());
        assert_eq!(moves(&mut stored), [], "{write:?} {stalled}");
    }
}
