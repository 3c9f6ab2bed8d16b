//! Answers requests to the built-in `mmi.` services of the Majordomo management interface (ZeroMQ
//! RFC 8). With `mmi.service`, a client asks whether a service has a worker.

use bytes::Bytes;
use zmesh_zmtp::frames::{frames, last_frame};

use super::context::Context;
use super::pools::Pools;
use super::timers::{OWNER_TICK, REGISTRATION_GRACE};
use crate::mesh::Instance;
use crate::wire::services::{Margin, Message, OVERHEAD_BYTES, Patience, RequestId};

/// The name of the built-in service that tells a client whether another service has a worker.
pub(super) const IS_SERVED: &[u8] = b"mmi.service";

/// The service name that decides which owner gets a request. This is usually `service` itself. A
/// request to `mmi.service` asks about the service named in its body, so it goes to that service's
/// owner.
pub(super) fn subject<'a>(service: &'a [u8], body: &'a [u8]) -> &'a [u8] {
    if service != IS_SERVED {
        return service;
    }
    let first = frames(body, 0..body.len()).next();
    first
        .and_then(|(_, range)| body.get(range))
        .unwrap_or_default()
}

fn answer(context: &mut Context, id: RequestId, code: &str) {
    let message = Message::Answer {
        number: id.number,
        body: last_frame(code.as_bytes()).into(),
    };
    context.send(Instance(id.requester), message);
}

impl Pools {
    /// Answers a request to a built-in Majordomo management service. Only `mmi.service` is
    /// implemented, which asks whether a service has a worker. The answer "no" is delayed while
    /// workers may still register here.
    pub(super) fn answer_management(
        &mut self,
        context: &mut Context,
        id: RequestId,
        service: &[u8],
        body: &Bytes,
    ) {
        let asked = subject(service, body);
        match service {
            IS_SERVED if self.is_served(asked) => answer(context, id, "200"),
            // Answer "no worker" (404) at once only if this node owns the service, and all workers
            // have had time to register here. A node that learns of a new ring first can ask before
            // that, and would get a wrong answer.
            IS_SERVED
                if context.owner_of(asked) == context.me
                    && !Self::may_miss_registrations(context) =>
            {
                answer(context, id, "404");
            }
            IS_SERVED => {
                if self.admit(context, id) {
                    self.bytes += OVERHEAD_BYTES + asked.len();
                    self.next_tick.get_or_insert(context.now + OWNER_TICK);
                    self.questions.push((id, Bytes::copy_from_slice(asked)));
                }
            }
            _ => answer(context, id, "501"),
        }
    }

    /// Answers the waiting `mmi.service` requests, which ask whether a service has a worker. A
    /// request keeps waiting if its service has none, but workers may still register here.
    pub(super) fn answer_questions(&mut self, context: &mut Context) {
        for (id, service) in std::mem::take(&mut self.questions) {
            let is_served = self.is_served(&service);
            if !is_served && Self::may_miss_registrations(context) {
                self.questions.push((id, service));
                continue;
            }
            answer(context, id, if is_served { "200" } else { "404" });
            self.bytes -= OVERHEAD_BYTES + service.len();
        }
    }

    /// Forwards each waiting `mmi.service` request to the owner of the service that it asks about,
    /// unless this node is that owner.
    pub(super) fn pass_on_questions(&mut self, context: &mut Context) {
        for (id, service) in std::mem::take(&mut self.questions) {
            let owner = context.owner_of(&service);
            if owner == context.me {
                self.questions.push((id, service));
                continue;
            }
            self.bytes -= OVERHEAD_BYTES + service.len();
            let question = Bytes::from_static(IS_SERVED);
            let body = last_frame(&service);
            let patience = Patience(REGISTRATION_GRACE);
            let message = Message::passed_on(id, patience, Margin::NONE, question, body.into());
            context.send(owner, message);
        }
    }
}
