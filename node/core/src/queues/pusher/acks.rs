//! The acked pushes among the uncommitted tasks: their refusals, acks and timeouts.

use super::acked::{Acked, AckedPush, TIMEOUT, Waiter};
use super::{Outgoing, Pushes, Source};
use crate::mesh::ClientId;
use crate::output::{Inner, Output, PushError, PushId};
use crate::queues::context::Context;

impl Pushes {
    pub(in crate::queues) fn handle_acked(
        &mut self,
        context: &mut Context,
        client: ClientId,
        all: Vec<AckedPush>,
    ) {
        let (mut queues, now) = (Vec::new(), context.now);
        // A pusher is not read at its limits, but what was read before still counts.
        let refusal = self.refusal(context, client);
        for push in all {
            if let Some(why) = refusal {
                fail(context, client, push.id, why);
                continue;
            }
            self.pushers.entry(client).or_default().awaited += 1;
            self.awaited += 1;
            let (id, since) = (push.id, now);
            let waiter = Waiter { client, id, since };
            let outgoing = self.queues.get_mut(&push.queue);
            // The owner would forget the id if the queue stayed full for long.
            if let Some(acked) = outgoing.and_then(|it| it.find(push.key)) {
                let earlier = acked.waiters.iter().position(|it| it.client == client);
                let earlier = earlier.map(|at| acked.waiters.remove(at));
                acked.waiters.push(waiter);
                earlier.into_iter().for_each(|it| self.end_wait(it.client));
                continue;
            }
            if queues.last() != Some(&push.queue) {
                queues.push(push.queue.clone());
            }
            let acked = Acked {
                waiters: [waiter].into(),
                key: push.key,
                due_at: now + push.delay,
            };
            let source = Source::Acked(client, Box::new(acked));
            self.add(context, source, push.queue, &push.body);
        }
        queues.iter().for_each(|queue| self.send(context, queue));
        context.start_ticking();
    }

    fn refusal(&self, context: &Context, client: ClientId) -> Option<PushError> {
        if !context.mesh.all_know_jobs() {
            Some(PushError::OlderNode)
        } else if self.is_withdrawn {
            Some(PushError::Leaving)
        } else {
            // A worker is read even at its limits, because it may report a task.
            let mut limits = context.limits;
            limits.pusher_tasks *= 2;
            limits.pusher_bytes *= 2;
            let is_full = self
                .pushers
                .get(&client)
                .is_some_and(|it| it.is_full(&limits));
            (is_full || self.fullness(&limits) == 2).then_some(PushError::Full)
        }
    }

    /// A client no longer waits for one of its acks.
    pub(super) fn end_wait(&mut self, client: ClientId) {
        self.awaited -= 1;
        if let Some(pusher) = self.pushers.get_mut(&client) {
            pusher.awaited -= 1;
        }
    }

    pub(in crate::queues) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.pushers.get(&client).is_some_and(|it| it.awaited > 0)
    }

    /// Whether a client waits for an ack.
    pub(in crate::queues) fn is_awaited(&self) -> bool {
        self.awaited > 0
    }

    /// Sends an error for each task that has waited too long.
    pub(in crate::queues) fn report_late(&mut self, context: &mut Context) {
        let (mut late, now) = (Vec::new(), context.now);
        for outgoing in self.queues.values_mut().filter(|_| self.awaited > 0) {
            for push in &mut outgoing.tasks {
                if let Source::Acked(_, acked) = &mut push.source {
                    // They are in the order of their arrival.
                    let old = acked
                        .waiters
                        .partition_point(|it| it.since + TIMEOUT <= now);
                    late.extend(acked.waiters.drain(..old));
                }
            }
        }
        for Waiter { client, id, .. } in late {
            self.end_wait(client);
            fail(context, client, id, PushError::Late);
        }
    }
}

impl Outgoing {
    /// The uncommitted task with this key.
    fn find(&mut self, key: u128) -> Option<&mut Acked> {
        let number = self.keys.get(&key)?;
        let at = self.tasks.binary_search_by_key(number, |it| it.task.number);
        match &mut self.tasks[at.ok()?].source {
            Source::Acked(_, acked) => Some(acked),
            _ => None,
        }
    }
}

fn fail(context: &mut Context, client: ClientId, id: PushId, why: PushError) {
    let answer = Inner::Pushed(client, id, Some(why));
    context.outputs.push_back(Output::Inner(answer));
}
