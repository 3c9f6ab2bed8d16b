//! The hand-off of a queue while its tasks are in flight. Only the new owner is simulated, and the
//! test defines all messages to it.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance, Ring, Time};
use zmesh_core::queues::Limits;
use zmesh_core::wire::queues::{
    Affinity, Attempts, Carried, Entry, FailureKind, Message, NewEntry, Piece, Pushed,
    Registration, Standing, TaskId,
};
use zmesh_partition::Partition;

use super::net::{Node, start};
use crate::mesh::Machine;
use crate::support::{message, ring};

const OLD: Instance = Instance(1);
const ME: Instance = Instance(2);
const REPLICA: Instance = Instance(3);
const WORKER: ClientId = ClientId(1);
/// The node of the workers, unless a test says otherwise.
const WORKERS: Instance = OLD;
const NOW: Time = Duration::from_secs(10);

fn task(number: u64) -> TaskId {
    TaskId {
        origin: OLD.0,
        number,
    }
}

/// The name of a queue that this node owns.
fn name(ring: &Ring) -> Bytes {
    let names = (0..1000).map(|number| format!("jobs{number}"));
    let owner = |it: &String| ring.owners(Partition::of_topic(it.as_bytes())).next();
    let mut owned = names.filter(|it| owner(it) == Some(ME));
    owned.next().expect("every second is").into()
}

/// A whole hand-off.
fn handoff(queue: &Bytes, tasks: Vec<Carried>) -> Message {
    let entry = |task: Carried| Entry {
        previous: task.id.number - 1,
        task,
    };
    Message::Handoff {
        queue: queue.clone(),
        seq: 1,
        last: true,
        piece: Piece {
            tasks: tasks.into_iter().map(entry).collect(),
            ..Piece::default()
        },
    }
}

/// A node that becomes the owner of a queue with two tasks, which are in flight at a worker of the
/// old owner. The tasks follow with the message.
fn expecting() -> (Node, Bytes, Message) {
    let mut node = start(ME, Limits::default());
    let ring = ring(&BTreeSet::from([ME.0, REPLICA.0]));
    let queue = name(&ring);
    node.handle_members(HashSet::from([OLD, REPLICA]), ring, NOW);
    let carried = |number: u64| Carried {
        id: task(number),
        attempt: Attempts::NONE,
        standing: Standing::Given,
        body: message(&[b"body"]).into(),
    };
    let part = handoff(&queue, vec![carried(1), carried(2)]);
    (node, queue, part)
}

/// The same node, when it has received the tasks.
fn moving() -> (Node, Bytes) {
    let (mut node, queue, part) = expecting();
    node.handle_message(OLD, part, NOW);
    (node, queue)
}

/// Lets the replica ack everything, so that all tasks are committed.
fn commit_all(node: &mut Node, queue: &Bytes) -> (usize, usize, usize, u64) {
    let sent = std::iter::from_fn(|| node.take_message(REPLICA));
    let last = sent.filter_map(|it| match it {
        Message::Replicate { seq, .. } => Some(seq),
        _ => None,
    });
    let seq = last.last().expect("it makes a replica");
    let copied = Message::Replicated {
        queue: queue.clone(),
        seq,
    };
    node.handle_message(REPLICA, copied, NOW);
    let stats = node.queue(queue).expect("it is here");
    (
        stats.ready,
        stats.given,
        stats.uncommitted,
        stats.counts.done,
    )
}

/// The worker has failed its task.
fn failed(queue: &Bytes) -> Message {
    Message::Failed {
        queue: queue.clone(),
        worker: (WORKERS, WORKER),
        tasks: vec![task(1)],
        why: FailureKind::Stuck,
        reason: Bytes::new(),
    }
}

#[test]
fn a_task_acked_before_its_hand_off_is_committed_stays_done() {
    let (mut node, queue) = moving();
    let done = Message::Done {
        queue: queue.clone(),
        worker: (WORKERS, WORKER),
        tasks: vec![task(1)],
    };
    node.handle_message(OLD, done, NOW);
    assert_eq!(commit_all(&mut node, &queue), (0, 1, 0, 1));
}

#[test]
fn a_task_failed_before_its_hand_off_is_committed_is_redelivered() {
    let (mut node, queue) = moving();
    node.handle_message(OLD, failed(&queue), NOW);
    assert_eq!(commit_all(&mut node, &queue), (1, 1, 0, 0));
}

#[test]
fn a_task_failed_before_its_hand_off_arrives_is_redelivered() {
    let (mut node, queue, part) = expecting();
    node.handle_message(WORKERS, failed(&queue), NOW);
    node.handle_message(OLD, part, NOW);
    assert_eq!(commit_all(&mut node, &queue), (1, 1, 0, 0));
}

#[test]
fn a_task_rejected_before_its_hand_off_arrives_becomes_a_dead_letter() {
    let (mut node, queue, part) = expecting();
    let rejection = Message::Failed {
        queue: queue.clone(),
        worker: (WORKERS, WORKER),
        tasks: vec![task(1)],
        why: FailureKind::Rejected,
        reason: "invalid".into(),
    };
    node.handle_message(WORKERS, rejection, NOW);
    node.handle_message(OLD, part, NOW);

    assert_eq!(commit_all(&mut node, &queue), (0, 1, 0, 0));
    assert_eq!(node.queue(&queue).unwrap().counts.dead, 1);
    let letter = &node.dead_tasks(&queue, 1)[0];
    assert_eq!(letter.id, task(1));
    assert_eq!(letter.attempts, 1);
    assert_eq!(letter.reason, "invalid");
}

#[test]
fn a_worker_registered_before_the_hand_off_arrives_has_its_task() {
    let (mut node, queue, part) = expecting();
    let registration = Registration {
        queue: queue.clone(),
        worker: WORKER,
        credit: 1,
        affinity: Affinity::None,
        silent: false,
        leaves: false,
        holding: vec![task(1)],
        heard: 0,
    };
    node.handle_message(WORKERS, Message::Registration(registration), NOW);
    node.handle_message(OLD, part, NOW);
    assert_eq!(commit_all(&mut node, &queue), (0, 2, 0, 0));
    let ring = ring(&BTreeSet::from([ME.0, REPLICA.0]));
    node.handle_members(HashSet::from([REPLICA]), ring, NOW);
    let stats = node.queue(&queue).expect("it is here");
    assert_eq!((stats.ready, stats.given), (1, 1), "the worker's node died");
}

#[test]
fn new_tasks_wait_for_those_of_the_former_owner() {
    let mut node = start(ME, Limits::default());
    let here = HashSet::from([OLD, REPLICA]);
    let now = ring(&BTreeSet::from([ME.0, REPLICA.0]));
    let queue = name(&now);
    node.handle_members(here.clone(), ring(&BTreeSet::from([OLD.0])), Time::ZERO);
    node.handle_members(here, now, NOW);
    let registration = Registration {
        queue: queue.clone(),
        worker: WORKER,
        credit: 10,
        affinity: Affinity::None,
        silent: false,
        leaves: false,
        holding: Vec::new(),
        heard: 0,
    };
    node.handle_message(REPLICA, Message::Registration(registration), NOW);
    let pushed = Pushed {
        number: 1,
        again: false,
        body: message(&[b"later"]).into(),
    };
    let push = Message::Tasks {
        queue: queue.clone(),
        after: 0,
        tasks: vec![NewEntry {
            previous: 0,
            task: pushed,
        }],
        acked: Default::default(),
    };
    node.handle_message(REPLICA, push, NOW);
    assert_eq!(commit_all(&mut node, &queue), (1, 0, 0, 0));
    node.handle_timeout(NOW + Duration::from_millis(900));
    let earlier = Carried {
        id: task(1),
        attempt: Attempts::NONE,
        standing: Standing::Ready,
        body: message(&[b"earlier"]).into(),
    };
    let part = handoff(&queue, vec![earlier]);
    node.handle_message(OLD, part, NOW + Duration::from_secs(1));
    for peer in [OLD, REPLICA] {
        node.answer_barrier(peer, true, NOW + Duration::from_secs(1));
    }
    let sent = std::iter::from_fn(|| node.take_message(REPLICA));
    let given = sent.filter_map(|it| match it {
        Message::Give { tasks, .. } => Some(tasks),
        _ => None,
    });
    let given: Vec<u64> = given.flatten().map(|it| it.id.origin).collect();
    assert_eq!(given, [OLD.0, REPLICA.0]);
}

#[test]
fn a_failure_reported_by_the_old_owner_causes_a_redelivery() {
    let (mut node, queue) = moving();
    let registration = Message::Registration(Registration {
        queue: queue.clone(),
        worker: WORKER,
        credit: 1,
        affinity: Affinity::None,
        silent: false,
        leaves: false,
        holding: vec![task(1)],
        heard: 0,
    });
    commit_all(&mut node, &queue);
    node.handle_message(REPLICA, registration, NOW);
    let failed = Message::Failed {
        queue: queue.clone(),
        worker: (REPLICA, WORKER),
        tasks: vec![task(1)],
        why: FailureKind::Failed,
        reason: Bytes::from_static(b"no"),
    };
    node.handle_message(OLD, failed, NOW);
    let stats = node.queue(&queue).expect("it is here");
    assert_eq!((stats.ready, stats.given), (1, 1));
}

#[test]
fn acks_to_the_old_owner_reach_the_new_one() {
    let mut node = start(ME, Limits::default());
    let (worker, owner) = (OLD, REPLICA);
    let ring = ring(&BTreeSet::from([owner.0]));
    node.handle_members(HashSet::from([worker, owner]), ring, NOW);
    let queue = Bytes::from("jobs");
    let done = Message::Done {
        queue: queue.clone(),
        worker: (worker, WORKER),
        tasks: vec![task(1)],
    };
    let failed = Message::Failed {
        queue,
        worker: (worker, WORKER),
        tasks: vec![task(2)],
        why: FailureKind::Stuck,
        reason: Bytes::new(),
    };
    for outcome in [done, failed] {
        for (from, passed_on) in [(worker, true), (owner, false)] {
            node.handle_message(from, outcome.clone(), NOW);
            let mut sent = std::iter::from_fn(|| node.take_message(owner));
            assert_eq!(sent.any(|it| it == outcome), passed_on);
        }
    }
}

#[test]
fn an_outdated_copy_waits_for_the_finished_ids_of_each_former_owner() {
    for former_owners in [&[OLD][..], &[OLD, REPLICA]] {
        let (_, queue, mut part) = expecting();
        let (mut node, here) = (start(ME, Limits::default()), HashSet::from([OLD, REPLICA]));
        for owner in former_owners {
            node.handle_members(here.clone(), ring(&BTreeSet::from([owner.0])), NOW);
        }
        node.handle_members(here, ring(&BTreeSet::from([ME.0, REPLICA.0])), NOW);
        let registration = Registration {
            queue: queue.clone(),
            worker: WORKER,
            credit: 10,
            affinity: Affinity::None,
            silent: false,
            leaves: false,
            holding: Vec::new(),
            heard: 0,
        };
        node.handle_message(WORKERS, Message::Registration(registration), NOW);
        if let Message::Handoff { piece, .. } = &mut part {
            piece
                .tasks
                .iter_mut()
                .for_each(|it| it.task.standing = Standing::Ready);
        }
        for (from, given) in [(REPLICA, 0), (OLD, 2)] {
            let now = NOW + Duration::from_millis(900);
            node.handle_message(from, part.clone(), now);
            node.answer_barrier(from, true, now);
            assert_eq!(node.queue(&queue).expect("it is here").given, given);
        }
    }
}
