//! Handles requests that are addressed to all workers of a service, at a worker's node. They bypass
//! the service's owner, which normally queues requests. So they wait here until the worker has free
//! credit.

use super::{Queued, Workers};
use crate::memory::compact;
use crate::services::context::Context;
use crate::wire::services::{Code, Message, RequestId};

/// If this many requests already wait for one worker's credit, a request addressed to all workers
/// fails for that worker with `busy`.
const MAX_WAITING: usize = 1000;

impl Workers {
    /// Handles one worker's copy of a request that is addressed to all workers of a service. Queues
    /// it until that worker has free credit, or fails it if the worker has gone or its queue is
    /// full.
    pub(in crate::services) fn handle_work_for(&mut self, context: &mut Context, message: Message) {
        let Message::WorkFor {
            id,
            worker,
            patience,
            service,
            body,
            margin,
        } = message
        else {
            return;
        };
        let Some(served) = self.service(worker, &service) else {
            return fail_gone(context, id);
        };

        let queue = &mut served.queue;
        let now = context.now;
        queue.retain(|it| !it.is_pinned || now < it.until);
        let bytes: usize = queue.iter().map(|it| it.body.len()).sum();
        if queue.len() >= MAX_WAITING || bytes >= context.limits.bytes {
            let text = "too many requests wait for this worker: ask later".into();
            return context.fail(id, Code::Busy, text);
        }

        queue.push_back(Queued {
            id,
            caller: None,
            until: now + patience.0,
            margin,
            body: compact(&body).into(),
            is_pinned: true,
        });
        self.hand_over(context, worker, &service);
    }
}

pub(super) fn fail_gone(context: &mut Context, id: RequestId) {
    let text = "the worker has gone before it got the request".into();
    context.fail(id, Code::NoWorker, text);
}
