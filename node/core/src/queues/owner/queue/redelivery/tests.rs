//! Tests of redelivery.

use std::sync::Arc;

use super::*;
use crate::command::Command;
use crate::mesh::{ClientId, Mesh, Peer, Time, Topology};
use crate::output::Grouped;
use crate::queues::{Limits, Queues};
use crate::wire::queues::{Attempts, Message, Registration};

fn message(queue: &Bytes) -> Grouped {
    Grouped {
        queue: queue.clone(),
        body: Bytes::from_static(b"\0\x01A"),
        receipt: None,
        publisher: None,
    }
}

/// Advances the time from second `from` to second `to`, and runs the timers of the queues every 100
/// ms.
fn pass(queues: &mut Queues, from: u64, to: u64) {
    (10 * from..=10 * to).for_each(|tenth| queues.handle_timeout(Time::from_millis(100 * tenth)));
}

#[test]
fn a_late_task_whose_worker_then_disconnects_counts_as_one_failure() {
    let mut queues = Queues::new(Instance(1), Limits::default());
    let (queue, client) = (Bytes::from_static(b"q"), ClientId(7));
    let second = Time::from_secs;
    let (name, credit) = (queue.clone(), 1);
    queues.handle_command(
        client,
        Command::Work {
            queue: name,
            credit,
        },
        second(0),
    );
    queues.handle_grouped(&[message(&queue)], second(0));
    let attempts = |queues: &Queues| {
        let tasks = queues.owner.queues.all()[&queue].store().iter();
        tasks.map(|(_, task)| task.attempt).collect::<Vec<_>>()
    };
    assert_eq!(attempts(&queues), [Attempts::new(0)]);
    pass(&mut queues, 0, 31);
    assert_eq!(attempts(&queues), [Attempts::new(1)]);
    queues.handle_client_closed(client, second(32));
    assert_eq!(attempts(&queues), [Attempts::new(1)]);
}

#[test]
fn a_silent_worker_that_returns_does_not_keep_tasks_that_it_never_got() {
    let mut queues = Queues::new(Instance(1), Limits::default());
    let (queue, node, client) = (Bytes::from_static(b"$group.g A"), Instance(2), ClientId(7));
    let mut mesh = Mesh::new(Instance(1));
    let peer = Peer {
        instance: node,
        record: Bytes::new(),
    };
    let topology = Topology {
        record: Bytes::new(),
        peers: vec![peer],
        dead: Default::default(),
        left: Default::default(),
        ring: Arc::clone(mesh.ring()),
    };
    mesh.handle_topology(&topology, Time::ZERO);
    queues.handle_mesh(&mesh, Time::ZERO);
    let busy = |queues: &Queues| {
        let workers = queues.owner.queues.all()[&queue].workers();
        workers.get(&(node, client)).map(|it| it.busy())
    };
    let register = |queues: &mut Queues, now| {
        let registration = Registration {
            credit: 9,
            silent: true,
            ..Registration::end(queue.clone(), client, Vec::new(), 0)
        };
        queues.handle_message(node, Message::Registration(registration), now);
        busy(queues)
    };
    let second = Time::from_secs;
    assert_eq!(register(&mut queues, second(0)), Some(0));
    queues.handle_grouped(&[message(&queue)], second(0));
    // Let time pass, because a new owner waits for hand-offs before it delivers.
    pass(&mut queues, 0, 10);
    assert_eq!(busy(&queues), Some(1));
    // Let the worker's node report that it cannot pass tasks to the worker (`Unseen`), but list no
    // task. This simulates the loss of an earlier report, which returned the task to the owner.
    let unseen = Message::Failed {
        queue: queue.clone(),
        worker: (node, client),
        tasks: Vec::new(),
        why: FailureKind::Unseen,
        reason: Bytes::new(),
    };
    queues.handle_message(node, unseen, second(10));
    assert_eq!(register(&mut queues, second(10)), Some(0));
    pass(&mut queues, 10, 50);
    assert_eq!(busy(&queues), Some(1));
}
