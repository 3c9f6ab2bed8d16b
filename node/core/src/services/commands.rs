//! Parses and executes what clients send for request/reply: requests, replies and commands.

use bytes::Bytes;
use zmesh_zmtp::excess::Excess;
use zmesh_zmtp::frames::Span;

use super::Services;
use super::verbs::{self, Sender, Verb};
use crate::command::{Refusal, Reply};
use crate::mesh::{ClientId, Time};
use crate::settings::ClientRule;
use crate::wire::services::RequestId;

const NO_REQUEST: &str = "a reply is [request id, body…], with the id that came with the request";
const NO_FAILED_REQUEST: &str =
    "[$zmesh.fail-request, request id, reason] names a request by the id that came with it";
const NO_EXPIRED_REQUEST: &str =
    "[$zmesh.expired, request id] names a request by the id that came with it, without its times";

impl Services {
    /// A client has sent a message.
    pub fn handle_client_message(
        &mut self,
        client: ClientId,
        chunk: &Bytes,
        span: &Span,
        now: Time,
    ) {
        self.context.now = now;
        let sender = self.sender(client);
        let context = &mut self.context;
        let workers = &mut self.workers;
        let state = context.clients.get_mut(&client);
        let rule = state.as_ref().and_then(|it| it.rule.clone());
        if matches!(sender, Sender::Rep | Sender::Router) {
            let answer = verbs::behind_envelope(chunk, span);
            workers.finish_unchanged(context, client, span.topic(chunk), Ok(answer));
        } else if let Some(request) = state.as_ref().and_then(|it| it.request(chunk, span)) {
            self.handle_verb(client, rule.as_deref(), Verb::Request(request));
        } else if !state.is_some_and(|it| it.is_probe(chunk, span)) {
            match verbs::parse(chunk, span, sender) {
                Ok(verb) => self.handle_verb(client, rule.as_deref(), verb),
                Err(refusal) => context.refuse(client, &refusal),
            }
        }

        self.dispatch_local();
    }

    /// Executes a client's command, as far as the client has the permission.
    fn handle_verb(&mut self, client: ClientId, rule: Option<&ClientRule>, verb: Verb) {
        let context = &mut self.context;
        let workers = &mut self.workers;
        let permitted = match rule {
            Some(rule) => context.permitted(client, rule, verb),
            None => Some(verb),
        };
        match permitted {
            Some(Verb::Request(request)) => self.asks.handle_request(context, client, request),
            Some(Verb::RequestAll(request)) => self.asks.ask_all(context, client, request),
            Some(Verb::Fail { id, reason }) => match RequestId::parse(&id) {
                Some(id) => workers.fail(context, client, id, &reason),
                None if id == "$zmesh.error" => {}
                None => context.refuse(client, &Refusal::plain(NO_FAILED_REQUEST.into())),
            },
            Some(Verb::Get(get)) => self.gets.begin(context, client, get),
            Some(Verb::Read(read)) => {
                self.reads
                    .begin(context, &mut self.gets.orders, client, read)
            }
            Some(Verb::Storage(query)) => query.answer(context, &mut self.gets.orders, client),
            Some(Verb::Expired { id }) => match RequestId::parse(&id) {
                Some(id) => workers.expire(context, client, id),
                None => context.refuse(client, &Refusal::plain(NO_EXPIRED_REQUEST.into())),
            },
            Some(Verb::Timeout(timeout)) => {
                if let Some(state) = context.clients.get_mut(&client) {
                    state.timeout = timeout;
                }
            }
            Some(Verb::Withdraw(address)) => self.asks.withdraw(context, client, &address),
            Some(Verb::Serve {
                service,
                credit,
                gets_deadlines,
            }) => {
                if let Some(state) = context.clients.get_mut(&client) {
                    state.gets_deadlines = gets_deadlines;
                }
                workers.serve(context, client, service, credit);
            }
            Some(Verb::Unserve { service }) => workers.unserve(context, client, &service),
            Some(Verb::Answer { id, body }) => match RequestId::parse(&id) {
                Some(id) => workers.finish(context, client, id, Ok(body)),
                // The worker has replied to an error message as if that were a request. Ignore the
                // reply, because answering it with another error could cause an endless loop.
                None if id == "$zmesh.error" => {}
                None => context.refuse(client, &Refusal::plain(NO_REQUEST.into())),
            },
            Some(Verb::Majordomo(format, command)) => {
                self.majordomo
                    .handle(context, workers, client, format, command);
            }
            None => {}
        }
    }

    /// Refuses a client's message that exceeds the size limits, of which only the first frames were
    /// read. The client gets the error `text`. If the message was a worker's reply, the requester
    /// gets an error, too.
    pub fn handle_excess(&mut self, client: ClientId, excess: &Excess, text: String, now: Time) {
        self.context.now = now;
        let sender = self.sender(client);
        let context = &mut self.context;
        let workers = &mut self.workers;
        let lost = format!("the worker's answer was dropped: {text}");
        let head = &excess.head;
        let span = &excess.span;
        if matches!(sender, Sender::Rep | Sender::Router) {
            workers.finish_unchanged(context, client, span.topic(head), Err(lost));
            return self.dispatch_local();
        }

        let request = context
            .clients
            .get(&client)
            .and_then(|it| it.request(head, span));
        let verb = match request {
            Some(request) => Ok(Verb::Request(request)),
            None => verbs::parse(head, span, sender),
        };
        let reply = match verb {
            Ok(Verb::Majordomo(format, command)) => {
                let command = command.with_dropped_reply(lost);
                self.majordomo
                    .handle(context, workers, client, format, command);
                return self.dispatch_local();
            }
            Ok(Verb::Answer { id, .. } | Verb::Fail { id, .. }) => {
                if let Some(id) = RequestId::parse(&id) {
                    workers.finish(context, client, id, Err(lost));
                }
                Reply::PLAIN
            }
            Ok(Verb::Request(request) | Verb::RequestAll(request)) => request.reply,
            Err(refusal) => refusal.reply,
            Ok(Verb::Get(get)) => get.reply,
            Ok(Verb::Read(read)) => read.reply,
            Ok(Verb::Storage(query)) => query.reply,
            Ok(
                Verb::Serve { .. }
                | Verb::Unserve { .. }
                | Verb::Expired { .. }
                | Verb::Timeout(_)
                | Verb::Withdraw(_),
            ) => Reply::PLAIN,
        };
        context.refuse(client, &Refusal { reply, text });
        self.dispatch_local();
    }

    fn sender(&self, client: ClientId) -> Sender {
        let state = self.context.clients.get(&client);
        match state.map(|it| it.sender).unwrap_or_default() {
            sender @ (Sender::Rep | Sender::Router) => sender,
            _ if self.workers.contains(client) => Sender::Worker,
            sender => sender,
        }
    }
}
