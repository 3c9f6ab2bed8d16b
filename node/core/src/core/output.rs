//! Polls the parts of the core, and passes outputs from one part to another.

use super::Core;
use crate::clients::answers::{notify_published, notify_unpublished};
use crate::clients::cancelling::notify_cancelled;
use crate::clients::pushing::{notify_identified, notify_pushed};
use crate::mesh::Mesh;
use crate::output::{Inner, InquiryError, Output, PublishError, PushError};
use crate::patterns::Patterns;
use crate::pubsub::NOBODY;

/// The state that an output needs is loaded into the processor's caches this many outputs earlier.
const PREFETCH_DISTANCE: usize = 2;

impl Core {
    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        loop {
            let context = &mut self.base.context;
            context.protection.update(
                &mut self.base.patterns.router,
                &self.base.patterns.values,
                &context.mesh,
            );

            let output = self
                .base
                .context
                .outputs
                .pop_front()
                .or_else(|| self.base.patterns.poll_output())
                .or_else(|| self.base.clients.replies_mut().poll_output())
                .or_else(|| {
                    self.base
                        .disk
                        .poll_output(&self.base.patterns, self.base.context.now)
                });
            if output.is_none() && self.edges.advance(&mut self.base) {
                continue;
            }

            match output? {
                Output::Inner(inner) => {
                    self.prefetch();
                    self.route_inner(inner);
                }
                output => {
                    let Some(output) = self.edges.divert(&mut self.base, output) else {
                        continue;
                    };
                    if let Output::Grouped(messages) = &output {
                        let Patterns { router, queues, .. } = &mut self.base.patterns;
                        match messages.first().and_then(|it| it.receipt) {
                            Some(receipt) if router.in_flight().is_patient(receipt) => {
                                queues.handle_from_outbox(messages, self.base.context.now);
                            }
                            _ => queues.handle_grouped(messages, self.base.context.now),
                        }
                    }
                    return Some(output);
                }
            }
        }
    }

    /// Loads the state for a later output of the router into the processor's caches.
    fn prefetch(&mut self) {
        let Patterns { router, values, .. } = &mut self.base.patterns;
        if let Some(later) = router.outputs_mut().get(PREFETCH_DISTANCE) {
            values.prefetch(later);
        }
    }

    /// Delivers an output of one part of the core to the part or client that it is meant for.
    fn route_inner(&mut self, inner: Inner) {
        let Patterns {
            router,
            services,
            values,
            ..
        } = &mut self.base.patterns;

        let context = &mut self.base.context;
        let mesh = &context.mesh;
        let now = context.now;
        let replies = self.base.clients.replies_mut();
        match name_missing_replica(inner, mesh) {
            Inner::Began(peer) => {
                self.base.rules.handle_session(peer);
                self.begin_session(peer);
            }
            Inner::Published { client, id, .. } if client == NOBODY => {
                self.deletions.handle_answer(&id, true);
            }
            Inner::Unpublished { client, id, .. } if client == NOBODY => {
                self.deletions.handle_answer(&id, false);
            }
            // Answer with a timeout instead of an ack if this node is stopping with the only copy,
            // and cannot preserve it. The data can count as committed even so, because nodes commit
            // without a replica while a whole mesh stops.
            Inner::Pushed(client, id, None) | Inner::Identified(client, id, _)
                if mesh.withholds_acks() =>
            {
                notify_pushed(replies, client, &id, Some(PushError::Late));
            }
            Inner::Published { client, id, .. } if mesh.withholds_acks() => {
                notify_unpublished(replies, client, &id, PublishError::Late);
            }
            Inner::Cancelled(client, id, Ok(_)) if mesh.withholds_acks() => {
                notify_cancelled(replies, client, &id, Err(InquiryError::Late));
            }
            Inner::Cancelled(client, id, result) => notify_cancelled(replies, client, &id, result),
            Inner::Identified(client, id, task) => notify_identified(replies, client, &id, task),
            Inner::Pushed(client, id, why) => notify_pushed(replies, client, &id, why),
            Inner::Published {
                client,
                id,
                receivers,
            } => notify_published(replies, client, &id, receivers),
            Inner::Unpublished { client, id, why } => notify_unpublished(replies, client, &id, why),
            Inner::AskForAcks => context.sessions.ask_for_acks(&mut context.outputs),
            Inner::Joined(client, name, is_new) => self.confirm_join(client, &name, is_new),
            Inner::Missed(client, name) => self.report_gap(client, &name),
            Inner::Left(client, group) => router.handle_unsubscribe(client, &group),
            Inner::GroupHas(receipt, error) => router.handle_group_has(receipt, error),
            Inner::AppendToLog(record, stamp) => values.handle_record(record, stamp, now),
            Inner::SendToSubscribers {
                origin,
                header,
                body,
                stamp,
            } => router.handle_replicated(origin, header, &body, stamp, now),
            Inner::MarkDelivered(origin, record) => values.handle_finished(origin, record),
            Inner::MarkReached(origin, record) => values.handle_reached(origin, record),
            Inner::AckToOrigin(origin, record) => router.report_done(origin, record, now),
            Inner::Elsewhere(partition) => router.handle_elsewhere(partition, now),
            Inner::Merged(partition) => router.handle_merged(partition),
            Inner::Restored(it) => router.handle_restored(&it),
            Inner::Fetch(node, fetch) => values.fetch(node, fetch, now),
            Inner::Page(to, page) => router.handle_page(to, *page, now),
            Inner::Got(from, page, stale) => services.handle_page(from, &page, &stale, now),
            Inner::Read(node, read) => values.send_read(node, *read, now),
            Inner::Found(id, found) => services.handle_found(id, found, now),
        }
    }
}

/// Turns the timeout of a push or publish into the error `NoReplica` if this node lacks the second
/// node that `min-copies = 2` requires. So the client learns the cause.
fn name_missing_replica(mut inner: Inner, mesh: &Mesh) -> Inner {
    match &mut inner {
        Inner::Pushed(_, _, Some(why @ PushError::Late)) if mesh.awaits_replica() => {
            *why = PushError::NoReplica;
        }
        Inner::Unpublished { why, .. } if *why == PublishError::Late && mesh.awaits_replica() => {
            *why = PublishError::NoReplica;
        }
        _ => {}
    }
    inner
}
