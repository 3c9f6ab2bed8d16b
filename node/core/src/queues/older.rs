//! Converts messages from and for older nodes. Those that do not merge copies know no finished ids,
//! so their tasks are only ever forgotten.

use bytes::Bytes;

use super::owner::queue::UNACKED;
use crate::wire::queues::{
    Carried, Change, Entry, FailureKind, FirstTask, Message, MessageId, NewEntry, Piece, Pushed,
};

/// The message that says the same as one from an older node.
pub(super) fn upgrade(message: Message) -> Message {
    match message {
        Message::Push {
            queue,
            after,
            tasks,
        } => {
            let entry = |task: Pushed| NewEntry {
                previous: task.number.saturating_sub(1),
                task,
            };
            let tasks = tasks.into_iter().map(entry).collect();
            Message::Tasks {
                queue,
                after,
                tasks,
                acked: Default::default(),
            }
        }
        Message::Move {
            queue,
            seq,
            last,
            tasks,
            ..
        } => Message::Handoff {
            queue,
            seq,
            last,
            piece: piece_of(tasks),
        },
        Message::Ids {
            queue,
            moves: true,
            tasks,
        } => Message::Handoff {
            queue,
            seq: UNACKED,
            last: false,
            piece: message_ids(tasks),
        },
        Message::Replicate {
            queue,
            after,
            seq,
            change: Change::Add(tasks),
        } => Message::Replicate {
            queue,
            after,
            seq,
            change: Change::Merge(piece_of(tasks)),
        },
        other => other,
    }
}

fn piece_of(tasks: Vec<Carried>) -> Piece {
    Piece::of_tasks(tasks.into_iter().map(Entry::alone).collect())
}

/// The message ids that an older owner has accepted.
pub(super) fn message_ids(tasks: Vec<FirstTask>) -> Piece {
    let closed = |(key, task)| MessageId {
        is_closed: true,
        ..MessageId::new(key, task)
    };
    Piece::of_message_ids(tasks.into_iter().map(closed).collect())
}

/// The messages for a node that knows no progress, rejections, crashes and disks.
pub(super) fn without_jobs(mut message: Message) -> Vec<Message> {
    if let Message::Replicate { change, .. } = &mut message
        && let Change::HandedOff(tasks) = change
    {
        *change = Change::Gone(std::mem::take(tasks));
    }
    let Message::Failed {
        queue,
        worker,
        mut tasks,
        why,
        reason,
    } = message
    else {
        let is_new = matches!(message, Message::Job(_) | Message::AskFinished { .. });
        return Vec::from_iter((!is_new).then_some(message));
    };
    let parts = match why {
        FailureKind::Crashed | FailureKind::CrashedAlone => {
            let others = tasks.split_off(tasks.len().min(1));
            vec![(FailureKind::Stuck, tasks), (FailureKind::Unlucky, others)]
        }
        FailureKind::Rejected => vec![(FailureKind::Failed, tasks)],
        why => vec![(why, tasks)],
    };
    let failed = |(why, tasks)| Message::Failed {
        queue: queue.clone(),
        worker,
        tasks,
        why,
        reason: reason.clone(),
    };
    let parts = parts.into_iter().enumerate();
    let parts = parts.filter(|(index, (_, tasks))| *index == 0 || !tasks.is_empty());
    parts.map(|(_, part)| failed(part)).collect()
}

/// The messages that tell a node that does not merge copies as much of a message as it understands.
pub(super) fn downgrade(message: Message) -> impl Iterator<Item = Message> {
    let (ids, message) = match message {
        Message::Tasks {
            queue,
            after,
            tasks,
            ..
        } => {
            let tasks = tasks.into_iter().map(|it| it.task).collect();
            let push = Message::Push {
                queue,
                after,
                tasks,
            };
            (None, push)
        }
        Message::Handoff {
            queue,
            seq,
            last,
            piece,
        } => {
            let (ids, tasks) = split(&queue, true, piece);
            let piece = Message::Move {
                queue,
                seq,
                last,
                seen: Vec::new(),
                tasks,
            };
            (ids, piece)
        }
        Message::Replicate {
            queue,
            after,
            seq,
            change,
        } => {
            let (ids, change) = downgrade_change(&queue, change);
            let change = Message::Replicate {
                queue,
                after,
                seq,
                change,
            };
            (ids, change)
        }
        other => (None, other),
    };
    ids.into_iter().chain([message])
}

fn downgrade_change(queue: &Bytes, change: Change) -> (Option<Message>, Change) {
    match change {
        Change::Merge(piece) => {
            let (ids, tasks) = split(queue, false, piece);
            (ids, Change::Add(tasks))
        }
        Change::Done(tasks) => (None, Change::Gone(tasks)),
        other => (None, other),
    }
}

/// The message ids of a piece as a message of their own, and its tasks.
fn split(queue: &Bytes, moves: bool, piece: Piece) -> (Option<Message>, Vec<Carried>) {
    let ids = piece.message_ids.iter();
    let ids = ids.filter_map(|it| Some((it.key, *it.tasks.first()?)));
    let ids: Vec<FirstTask> = ids.collect();
    let ids = (!ids.is_empty()).then(|| Message::Ids {
        queue: queue.clone(),
        moves,
        tasks: ids,
    });
    (ids, piece.tasks.into_iter().map(|it| it.task).collect())
}
