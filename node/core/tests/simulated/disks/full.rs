//! A full disk writes what ends, and holds back what is new.

use super::Stored;

/// A task and a value end while newer ones do not fit.
fn filled() -> Stored {
    let mut stored = Stored::new(1);
    for id in ["1", "2"] {
        stored.send(1, &["$zmesh.push", id, "jobs", "task"]);
    }
    stored.send(1, &["$zmesh.publish", "3", "v1", "old"]);
    stored.send(1, &["$zmesh.publish", "4", "v2", "old"]);
    stored.is_full = true;
    assert!(
        stored
            .send(1, &["$zmesh.push", "5", "jobs", "new"])
            .is_empty()
    );
    stored.finish(1);
    stored.send(1, &["$zmesh.publish", "7", "v1", ""]);
    stored.send(1, &["$zmesh.publish", "8", "v2", "new"]);
    assert!(
        stored
            .send(1, &["$zmesh.publish", "6", "v2", "newer"])
            .is_empty()
    );
    stored
}

#[test]
fn what_ends_on_a_full_disk_does_not_return() {
    let mut stored = filled();
    let node = stored.restart(1);
    assert_eq!(
        stored.state(node),
        ([1, 0], vec!["$zmesh.value v2 old".into()])
    );
}

#[test]
fn what_has_waited_for_room_is_acked_and_survives() {
    let mut stored = filled();
    stored.is_full = false;
    let acks = stored.read(1);
    assert_eq!(acks.len(), 4);
    assert!(acks.iter().all(|it| !it.starts_with("$zmesh.error")));
    let node = stored.restart(1);
    assert_eq!(
        stored.state(node),
        ([2, 0], vec!["$zmesh.value v2 newer".into()])
    );
}
