//! Sends the requests of an edge's node, and is a worker for each of its services.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::MAX_NAME_BYTES;
use crate::core::ClientKind;
use crate::core::edges::Broken;
use crate::core::edges::context::{Context, Owner, answer_in, fits};
use crate::core::edges::stream::Stream;
use crate::mesh::ClientId;
use crate::wire::edges::{Failure, Frame};

/// As many as one client can serve.
const MAX_SERVICES: usize = 1000;

/// Invariant: a worker is registered only while the edge is connected, and stays open while it has
/// a credit or a request.
#[derive(Debug)]
pub(super) struct Requests {
    requester: ClientId,
    workers: BTreeMap<Bytes, (ClientId, u32)>,
    /// The worker of each request at the edge.
    given: BTreeMap<Bytes, ClientId>,
}

impl Requests {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            requester: context.open(ClientKind::Dealer, owner),
            workers: BTreeMap::new(),
            given: BTreeMap::new(),
        }
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = ClientId> {
        self.workers.values().map(|it| it.0).chain([self.requester])
    }

    pub(super) fn set_online(&mut self, context: &mut Context<'_>, is_online: bool) {
        for (service, (worker, credit)) in &self.workers {
            register(
                context,
                *worker,
                service,
                if is_online { *credit } else { 0 },
            );
        }
    }

    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        owner: &Owner,
    ) -> Result<(), Broken> {
        let limits = context.common.settings.limits;
        // As with any worker, others wait for its replies, so it is read at its limits.
        while stream.has_frame()
            && (!self.given.is_empty() || context.core.may_read(self.requester))
            && let Some(frame) = stream.take()?
        {
            match frame {
                Frame::Request { id, service, body }
                    if id.len() <= MAX_NAME_BYTES && fits(&body, limits) =>
                {
                    context.command(self.requester, &[b"$zmesh.request", &id, &service], &body);
                }
                Frame::Reply(id, reply) if reply.iter().all(|it| fits(it, limits)) => {
                    self.reply(context, &id, reply)
                }
                Frame::Serve(offers) => self.serve(context, owner, offers.into_iter().collect()),
                _ => return Err(Broken),
            }
        }
        if !stream.has_room() {
            return Ok(());
        }
        context.read(self.requester, |message| {
            let (id, reply) = answer_in(message);
            stream.send_by_length(&Frame::Reply(id, reply));
        });
        self.workers.retain(|service, (worker, credit)| {
            context.read(*worker, |message| {
                if message.first() != b"$zmesh.error" {
                    let id = Bytes::copy_from_slice(message.first());
                    self.given.insert(id.clone(), *worker);
                    let request = Frame::Request {
                        id,
                        service: service.clone(),
                        body: message.from(1),
                    };
                    stream.send_in(service, &request);
                }
            });
            let stays = *credit > 0 || context.core.services().in_flight_of(*worker) > 0;
            if !stays {
                self.given.retain(|_, it| it != worker);
                context.close(*worker);
            }
            stays
        });
        Ok(())
    }

    fn reply(&mut self, context: &mut Context<'_>, id: &[u8], reply: Result<Bytes, Failure>) {
        let Some(worker) = self.given.remove(id) else {
            return;
        };
        match reply {
            Ok(body) => context.command(worker, &[id], &body),
            Err((code, text)) if code == "failed" => {
                context.command(worker, &[b"$zmesh.fail-request", id, text.as_bytes()], b"")
            }
            Err((_, text)) => {
                let text = format!("at an edge: {}", String::from_iter(text.chars().take(1024)));
                context
                    .core
                    .patterns
                    .services
                    .handle_lost_at_edge(worker, id, text, context.now);
            }
        }
    }

    fn serve(&mut self, context: &mut Context<'_>, owner: &Owner, offers: BTreeMap<Bytes, u32>) {
        for service in offers.keys().filter(|it| it.len() <= MAX_NAME_BYTES) {
            let count = self.workers.len();
            if count < MAX_SERVICES && super::has_room(context, count) {
                self.workers
                    .entry(service.clone())
                    .or_insert_with(|| (context.open(ClientKind::Dealer, owner), 0));
            }
        }
        for (service, (worker, credit)) in &mut self.workers {
            let new = offers.get(service).copied().unwrap_or(0);
            if std::mem::replace(credit, new) != new {
                register(context, *worker, service, new);
            }
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        context.close(self.requester);
        self.workers
            .into_values()
            .for_each(|it| context.close(it.0));
    }
}

fn register(context: &mut Context<'_>, worker: ClientId, service: &[u8], credit: u32) {
    if credit > 0 {
        context.command(
            worker,
            &[b"$zmesh.serve", service, credit.to_string().as_bytes()],
            b"",
        );
    } else if context.core.services().serves(worker) {
        context.command(worker, &[b"$zmesh.unserve", service], b"");
    }
}
