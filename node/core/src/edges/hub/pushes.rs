//! Pushes the tasks from an edge's outboxes into the hub's queues.
//!
//! A task's id at the hub is derived from its id at the edge. So a queue that has the task, or has
//! finished it, ignores a resend, even one that comes through another node of the hub.

use bytes::Bytes;

use crate::clients::ClientKind;
use crate::command::{MAX_DELAY, wrong_queue_name};
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, answer_in, fits};
use crate::edges::stream::Stream;
use crate::mesh::{ClientId, Time};
use crate::output::PushId;
use crate::queues::AckedPush;
use crate::settings::Right;
use crate::wire::edges::{Frame, MAX_ITEMS, OutboxTask, encode};
use crate::wire::queues::TaskId;

/// The hub's end of the uplink session for an edge's tasks.
///
/// Invariant: no task is pushed after an earlier one was refused, which ends the session.
#[derive(Debug)]
pub(super) struct Pushes {
    client: ClientId,
}

impl Pushes {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            client: context.open(ClientKind::Dealer, owner),
        }
    }

    /// Acks the tasks that the hub's queues have accepted, and pushes the edge's next tasks. Fails
    /// if a queue has refused a task.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        owner: &Owner,
    ) -> Result<(), Broken> {
        let mut answers = Vec::new();
        context.read(self.client, |message| answers.push(answer_in(message)));
        for part in answers.chunks(MAX_ITEMS) {
            let ids = part
                .iter()
                .map(|(id, answer)| postcard::from_bytes(id).ok().filter(|_| answer.is_ok()));
            stream.send(&Frame::Pushed(ids.collect::<Option<_>>().ok_or(Broken)?));
        }

        while stream.has_frame()
            && context.base.may_read(self.client)
            && let Some(frame) = stream.take()?
        {
            let (queue, tasks, transit) = match frame {
                Frame::Push(queue, tasks) => (queue, tasks, Time::ZERO),
                Frame::AgedPush(queue, sent, tasks) => {
                    let aged = |(task, age_ms)| OutboxTask { age_ms, ..task };
                    let tasks = tasks.into_iter().map(aged).collect();
                    (queue, tasks, context.since(sent))
                }
                _ => return Err(Broken),
            };

            // End the uplink session if a task violates the edge's rights or the hub's limits. The
            // edge was told both, so such a task is a protocol error.
            let is_allowed = owner
                .rule
                .as_ref()
                .is_none_or(|it| it.allows(Right::Push, &queue));
            let is_sound = |task: &OutboxTask| {
                let (_, number) = task.id;
                task.previous < number
                    && number < u64::MAX / 2
                    && fits(&task.body, context.common.settings.limits)
            };
            if !is_allowed || wrong_queue_name(&queue).is_some() || !tasks.iter().all(is_sound) {
                return Err(Broken);
            }

            let pushes = tasks
                .into_iter()
                .map(|it| push(&queue, it, transit))
                .collect();
            context
                .base
                .patterns
                .queues
                .handle_acked_pushes(self.client, pushes, context.now);
        }

        Ok(())
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        context.close(self.client);
    }
}

/// Converts a task from an edge into a push at the hub. `transit` is the time that the task took to
/// cross the uplink. It is subtracted from the task's delay, and any excess is added to the task's
/// age.
fn push(queue: &Bytes, task: OutboxTask, transit: Time) -> AckedPush {
    let delay = Time::from_millis(task.delay_ms).min(MAX_DELAY);
    AckedPush {
        id: PushId {
            envelope: Bytes::new(),
            id: encode(&task.id).into(),
        },
        key: TaskId::of_edge(task.id).as_key(),
        queue: queue.clone(),
        delay: delay.saturating_sub(transit),
        age: Time::from_millis(task.age_ms) + transit.saturating_sub(delay),
        body: task.body,
        previous: Some(task.previous),
        is_tracked: false,
    }
}
