//! Converts messages from and for older nodes. These know no finished ids, so their tasks are only
//! ever forgotten. They know no progress, rejections, crashes and disks either.

use bytes::Bytes;

use crate::wire::queues::{
    Carried, Change, Entry, FailureKind, FirstTask, Job, Message, MessageId, NewEntry, Note,
    Outcome, Piece, Pushed, TaskId,
};

/// The number of a piece that needs no ack: an older node's message ids.
pub(super) const UNACKED: u64 = 0;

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

/// A message without what version 13 has added, if anything is left.
pub(super) fn before_13(mut message: Message) -> Option<Message> {
    match &mut message {
        Message::Job(Job::Expired { .. }) => return None,
        Message::Failed { why, .. } => match why {
            FailureKind::Deferred(_) => *why = FailureKind::Failed,
            FailureKind::Expired => *why = FailureKind::Unlucky,
            _ => {}
        },
        Message::Handoff { piece, .. }
        | Message::Replicate {
            change: Change::Merge(piece),
            ..
        } => {
            let is_new = |note: &Note| matches!(note, Note::Running(_) | Note::ExpiredBelow(_));
            piece.notes.retain(|(_, note)| !is_new(note));
        }
        _ => {}
    }
    Some(message)
}

/// Drops the delay of a failure, which versions before 13 do not know.
pub(super) fn drop_delay(outcome: &mut Outcome) {
    if let Outcome::Deferred(_, reason) = outcome {
        *outcome = Outcome::Failed(reason.clone());
    }
}

/// The messages that tell an older node as much of a message as it understands.
pub(super) fn downgrade(message: Message) -> Vec<Message> {
    match message {
        Message::Job(_) | Message::AskFinished { .. } => Vec::new(),
        Message::Failed {
            queue,
            worker,
            tasks,
            why,
            reason,
        } => {
            let failed = |(why, tasks)| Message::Failed {
                queue: queue.clone(),
                worker,
                tasks,
                why,
                reason: reason.clone(),
            };
            downgrade_failure(why, tasks).map(failed).collect()
        }
        other => downgrade_tasks(other).collect(),
    }
}

/// Older nodes blame a crash on the worker's first task, and take a rejection for a failure.
fn downgrade_failure(
    why: FailureKind,
    mut tasks: Vec<TaskId>,
) -> impl Iterator<Item = (FailureKind, Vec<TaskId>)> {
    let (why, others) = match why {
        FailureKind::Crashed | FailureKind::CrashedAlone => {
            (FailureKind::Stuck, tasks.split_off(tasks.len().min(1)))
        }
        FailureKind::Rejected => (FailureKind::Failed, Vec::new()),
        why => (why, Vec::new()),
    };
    let others = (!others.is_empty()).then_some((FailureKind::Unlucky, others));
    [(why, tasks)].into_iter().chain(others)
}

/// Converts pushes, hand-offs and changes. Their message ids go before them.
fn downgrade_tasks(message: Message) -> impl Iterator<Item = Message> {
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
        Change::Done(tasks) | Change::HandedOff(tasks) => (None, Change::Gone(tasks)),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_nodes_get_only_failures_that_they_know() {
        use FailureKind::{Crashed, CrashedAlone, Failed, Rejected, Stuck, Unlucky, Unseen};
        let [a, b, c] = [1, 2, 3].map(|number| TaskId { origin: 1, number });
        let parts = |why, tasks| Vec::from_iter(downgrade_failure(why, tasks));
        let blamed = [(Stuck, vec![a]), (Unlucky, vec![b, c])];
        assert_eq!(parts(Crashed, vec![a, b, c]), blamed);
        assert_eq!(parts(CrashedAlone, vec![a]), [(Stuck, vec![a])]);
        assert_eq!(parts(Rejected, vec![a, b]), [(Failed, vec![a, b])]);
        assert_eq!(parts(Unseen, vec![]), [(Unseen, vec![])]);
    }
}
