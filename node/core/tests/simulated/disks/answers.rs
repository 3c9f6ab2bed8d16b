//! Values get their acks although their owner changes, or is considered dead for a moment.

use zmesh_core::mesh::Time;
use zmesh_core::wire::values::Message;
use zmesh_core::wire::{Carried, SyncSeq};

use super::{CLIENT, Stored};

const PUBLISH: [&str; 4] = ["$zmesh.publish", "id", "v", "x"];

#[test]
fn a_sync_whose_answer_is_lost_is_repeated_while_values_keep_coming() {
    let mut it = Stored::new(2);
    it.mesh.intercept = |_, _, message| {
        if let Carried::Values(Message::Synced(request)) = message {
            *request = SyncSeq::ZERO;
        }
    };
    for is_acked in [false, true] {
        for _ in 0..30 {
            it.mesh.send_frames(1, CLIENT, &PUBLISH.map(str::as_bytes));
            it.pass_in_steps(1, Time::from_millis(100));
        }
        assert_eq!(!it.mesh.read(1, CLIENT).is_empty(), is_acked);
        it.mesh.intercept = |_, _, _| {};
    }
}

#[test]
fn a_replica_keeps_its_ack_for_an_owner_that_it_considers_dead() {
    for (one, other) in [(1, 2), (2, 1)] {
        let mut it = Stored::new(2);
        it.mesh.separated.insert((other, one));
        it.mesh
            .send_frames(one, CLIENT, &PUBLISH.map(str::as_bytes));
        it.mesh.carry_all();
        it.mesh.view_of(other, &[other][..], &[1, 2]);
        it.mesh.view_of(other, &[1, 2], &[1, 2]);
        it.mesh.separated.clear();
        assert_eq!(it.read(one), ["$zmesh.published id 0"]);
    }
}

#[test]
fn acks_wait_for_no_timer_when_their_owner_or_replica_changes() {
    const VALUES: usize = 30;
    for origin in [1, 2] {
        let mut it = Stored::new(3);
        it.stalled = Some(1);
        for topic in (0..VALUES).map(|it| format!("v{it}")) {
            let frames = ["$zmesh.publish", &topic, &topic, "x"];
            it.mesh
                .send_frames(origin, CLIENT, &frames.map(str::as_bytes));
        }
        let early = it.read(origin).len();
        assert!(early < VALUES);
        for node in [1, 2, 3] {
            it.mesh.view_of(node, &[1, 2, 3][..], &[2, 3]);
        }
        it.pass_in_steps(10, Time::from_millis(1));
        let acks = it.mesh.read(origin, CLIENT);
        assert!(acks.iter().all(|it| it[0] == b"$zmesh.published"));
        assert_eq!(early + acks.len(), VALUES, "from node {origin}");
    }
}

#[test]
fn a_topic_counts_as_undeleted_until_both_disks_have_its_deletion() {
    let undeleted = |it: &mut Stored| -> usize {
        let read = |node| {
            it.mesh
                .at(node, |it, now| it.read_undeleted(b"v", None, 9, now))
        };
        [1, 2].map(read).iter().map(|it| it.0.len()).sum()
    };
    for stalled in [1, 2] {
        let mut it = Stored::new(2);
        it.send(1, &PUBLISH);
        it.stalled = Some(stalled);
        assert_eq!(it.send(1, &["$zmesh.publish", "2", "v", ""]), [""; 0]);
        assert_eq!(undeleted(&mut it), 1);
        it.stalled = None;
        assert_eq!(it.read(1), ["$zmesh.published 2 0"]);
        assert_eq!(undeleted(&mut it), 0);
    }
}
