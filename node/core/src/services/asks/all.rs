//! Requests to all workers of a service. The requester's node asks each node for its workers, and
//! then sends each worker a separate request. The service's owner is not involved, so no worker is
//! missed when the owner changes.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use super::{Ask, Asks, Outcome};
use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{ClientId, Instance};
use crate::services::context::Context;
use crate::wire::RequestSeq;
use crate::wire::services::{Code, Message, Patience};

/// The open requests that go to all workers of a service, by request number. Each is also stored as
/// an ordinary request ([`Ask`]), which tracks its deadline.
pub(super) type Surveys = HashMap<RequestSeq, Survey>;

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) body: Bytes,
    /// The nodes that have yet to answer which workers they have for the requested service.
    nodes: BTreeSet<Instance>,
    /// The number of workers to which the request was sent, whether or not they have answered.
    asked: u32,
    replied: u32,
    open: u32,
}

impl Asks {
    /// Starts a request to all workers of a service, by asking every node which workers it has for
    /// that service.
    pub(super) fn begin_survey(&mut self, context: &mut Context, number: RequestSeq, body: &Bytes) {
        if self.retry_bytes > 0 && self.retry_bytes + body.len() > context.limits.bytes {
            let text = "this node has too many bytes of open requests: ask later".into();
            return self.end(context, number, Err((Code::Busy, text)));
        }

        let survey = Survey {
            body: compact(body),
            nodes: context
                .mesh
                .live()
                .iter()
                .copied()
                .chain([context.me])
                .collect(),
            asked: 0,
            replied: 0,
            open: 0,
        };
        for node in &survey.nodes {
            let service = self.open[&number].service.clone();
            context.send(*node, Message::ListWorkers { number, service });
        }
        self.retry_bytes += body.len();
        self.surveys.insert(number, survey);
    }

    /// Sends request `number`, which is for all workers of a service, to each of the `workers` that
    /// `node` has listed.
    pub(in crate::services) fn handle_workers(
        &mut self,
        context: &mut Context,
        node: Instance,
        number: RequestSeq,
        workers: &[ClientId],
    ) {
        let survey = self.surveys.get_mut(&number);
        let Some(survey) = survey.filter(|it| it.nodes.contains(&node)) else {
            return;
        };

        survey.nodes.remove(&node);
        survey.asked += workers.len() as u32;
        survey.open += workers.len() as u32;
        let body = survey.body.clone();
        for worker in workers {
            self.last += 1;
            let ask = self.open[&number].for_worker(self.last, node);
            if let Some(client) = context.clients.get_mut(&ask.client) {
                client.begin_request(&ask.reply.address, Some(self.last));
            }

            let message = Message::WorkFor {
                id: ask.id,
                worker: *worker,
                patience: Patience(ask.until.saturating_sub(context.now)),
                service: ask.service.clone(),
                body: body.clone().into(),
                margin: ask.margin,
            };
            context.send(node, message);
            self.deadlines
                .push(std::cmp::Reverse((ask.until, self.last)));
            self.open.insert(self.last, ask);
        }

        self.end_if_complete(context, number);
    }

    /// Writes one worker's reply or error to the client that has sent a request to all workers.
    /// Ends the whole request if this was the last worker.
    pub(super) fn end_part(&mut self, context: &mut Context, ask: &Ask, outcome: Outcome) {
        let Some(number) = ask.survey else {
            return;
        };
        let Some(survey) = self.surveys.get_mut(&number) else {
            return;
        };

        survey.open -= 1;
        if outcome.is_ok() {
            survey.replied += 1;
        }
        invariant("each asked worker has one outcome at most", || {
            survey.replied + survey.open <= survey.asked
        });
        match outcome {
            Ok(body) => context.write(ask.client, &ask.reply.head(true), &body),
            Err((code, text)) => write_no_reply(context, ask, code, &text),
        }
        self.end_if_complete(context, number);
    }

    /// For a request to all workers: stops waiting for the nodes that `is_selected` selects to list
    /// their workers. The client gets the error `code` for each such node. Returns `false` if
    /// `number` is not an open request to all workers.
    pub(super) fn give_up_nodes(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        code: Code,
        is_selected: impl Fn(&Instance) -> bool,
    ) -> bool {
        let Some(survey) = self.surveys.get_mut(&number) else {
            return false;
        };
        let before = survey.nodes.len();
        survey.nodes.retain(|it| !is_selected(it));
        for _ in survey.nodes.len()..before {
            let text = "a node has not listed its workers, so any that it has were not asked";
            write_no_reply(context, &self.open[&number], code, text);
        }
        self.end_if_complete(context, number);
        true
    }

    fn end_if_complete(&mut self, context: &mut Context, number: RequestSeq) {
        let survey = self.surveys.get(&number);
        let Some(survey) = survey.filter(|it| it.nodes.is_empty() && it.open == 0) else {
            return;
        };
        let replied = survey.replied.to_string();
        let asked = survey.asked.to_string();
        if let Some(ask) = self.remove(context, number) {
            let frames = ask.reply.named(b"$zmesh.replied", replied.as_bytes());
            context.write(ask.client, &frames, &last_frame(asked.as_bytes()));
        }
    }
}

fn write_no_reply(context: &mut Context, ask: &Ask, code: Code, text: &str) {
    context.failed[code as usize] += 1;
    let frames = ask.reply.named(b"$zmesh.no-reply", code.name().as_bytes());
    context.write(ask.client, &frames, &last_frame(text.as_bytes()));
}

impl Ask {
    /// Derives the request for one worker at `node` from a request to all workers.
    fn for_worker(&self, number: RequestSeq, node: Instance) -> Self {
        Self {
            id: crate::wire::services::RequestId { number, ..self.id },
            reply: self.reply.clone(),
            service: self.service.clone(),
            retry_body: None,
            patient: None,
            fallback: None,
            worker: Some(node),
            share: None,
            survey: Some(self.id.number),
            ..*self
        }
    }
}
