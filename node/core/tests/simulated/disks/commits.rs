//! Counts the batches that the disks write for one change.

use super::*;

/// Carries messages between two nodes whose disks are faster than their link. Returns the nodes of
/// the batches in the next second.
fn batches_in_a_second(stored: &mut Stored) -> Vec<u64> {
    let mut nodes = Vec::new();
    for _ in 0..1000 {
        for (from, to) in [(1, 2), (2, 1)] {
            stored.mesh.carry(from, to);
            let outputs = &mut stored.mesh.outputs;
            for (node, _) in Vec::from_iter(outputs.extract_if(.., |it| it.1 == Output::Disk)) {
                let batch = stored.mesh.at(node, |it, now| it.take_batch(now));
                stored.sync(node, batch.unwrap());
                nodes.push(node);
            }
        }
        stored.mesh.now += Time::from_millis(1);
        for node in [1, 2] {
            stored.mesh.input(node, Input::Timeout);
        }
    }
    nodes
}

#[test]
fn an_acked_value_or_task_is_one_commit_at_each_node() {
    for verb in ["$zmesh.publish", "$zmesh.push"] {
        let stored = &mut Stored::new(2);
        stored.send(1, &[verb, "first", "v", "a"]);
        stored.pass(2);
        for node in [1, 2] {
            let frames = [verb.as_bytes(), &[node as u8], b"v", b"b"];
            stored.mesh.send_frames(node, CLIENT, &frames);

            let mut nodes = batches_in_a_second(stored);
            nodes.sort_unstable();
            assert_eq!(nodes, [1, 2], "{verb} at {node}");
            assert!(stored.read(node)[0].starts_with(&format!("{verb}ed")));
        }
    }
}

#[test]
fn owner_and_replica_sync_at_the_same_time() {
    for verb in ["$zmesh.publish", "$zmesh.push"] {
        let stored = &mut Stored::new(2);
        stored.send(1, &[verb, "first", "v", "a"]);
        stored.pass(2);

        let frames = [verb.as_bytes(), b"second", b"v", b"b"];
        stored.mesh.send_frames(1, CLIENT, &frames);
        stored.mesh.carry_all();
        let due = stored.mesh.outputs.iter().filter(|it| it.1 == Output::Disk);
        assert_eq!(due.count(), 2, "{verb}");
    }
}
