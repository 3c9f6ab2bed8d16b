//! Checks a restricted client's rights to send requests, serve a service or get last values. A
//! client that lacks the right gets the error `denied`.

use bytes::Bytes;

use super::context::Context;
use super::majordomo::WorkerCommand;
use super::verbs::{Request, Verb};
use crate::command::Reply;
use crate::mesh::ClientId;
use crate::output::Output;
use crate::settings::{ClientRule, Right};
use crate::wire::services::Code;

impl Context {
    /// Checks a client's message against the rights in its `rule`, and returns the message to
    /// execute. If it is forbidden, sends the client `denied` and returns `None`. A forbidden
    /// command of a Majordomo worker is returned as an invalid command instead.
    pub(super) fn permitted(
        &mut self,
        client: ClientId,
        rule: &ClientRule,
        verb: Verb,
    ) -> Option<Verb> {
        match verb {
            Verb::Request(request) => {
                let request = self.permitted_request(client, rule, request);
                request.map(Verb::Request)
            }
            Verb::RequestAll(request) => {
                let request = self.permitted_request(client, rule, request);
                request.map(Verb::RequestAll)
            }
            Verb::Get(get) if !rule.allows(Right::Subscribe, &get.prefix) => {
                self.deny(client, &get.reply, Right::Subscribe, &get.prefix);
                None
            }
            Verb::Read(read) if !rule.allows(Right::Subscribe, &read.topic) => {
                self.deny(client, &read.reply, Right::Subscribe, &read.topic);
                None
            }
            Verb::Storage(query) if !rule.allows(Right::Publish, &query.topic) => {
                self.deny(client, &query.reply, Right::Publish, &query.topic);
                None
            }
            Verb::Serve { service, .. } | Verb::Unserve { service }
                if !rule.allows(Right::Serve, &service) =>
            {
                self.deny(client, &Reply::PLAIN, Right::Serve, &service);
                None
            }
            Verb::Majordomo(format, WorkerCommand::Ready { service })
                if !rule.allows(Right::Serve, &service) =>
            {
                self.notify_denied(client, Right::Serve, &service);
                // Replace the forbidden READY by an invalid command, which disconnects the worker.
                // The Majordomo protocol has no error message for workers.
                Some(Verb::Majordomo(format, WorkerCommand::Unknown))
            }
            Verb::Answer { id, .. } | Verb::Fail { id, .. } if !rule.allows_some(Right::Serve) => {
                self.deny(client, &Reply::PLAIN, Right::Serve, &id);
                None
            }
            Verb::Majordomo(format, command)
                if !matches!(command, WorkerCommand::Ready { .. })
                    && !rule.allows_some(Right::Serve) =>
            {
                Some(Verb::Majordomo(format, WorkerCommand::Unknown))
            }
            verb => Some(verb),
        }
    }

    /// Returns the request if `rule` lets the client call its service, and otherwise sends the
    /// client `denied`. A message through a proxy can be ambiguous, and parse as a request to
    /// either of two services. Then only the permitted alternatives are returned.
    fn permitted_request(
        &mut self,
        client: ClientId,
        rule: &ClientRule,
        mut request: Request,
    ) -> Option<Request> {
        let is_allowed = |request: &Request| rule.allows(Right::Request, &request.service);
        let fallback = request.fallback.take().filter(|it| is_allowed(it));
        if is_allowed(&request) {
            request.fallback = fallback;
            return Some(request);
        }
        if fallback.is_none() {
            self.deny(client, &request.reply, Right::Request, &request.service);
        }
        fallback.map(|it| *it)
    }

    pub(super) fn deny(&mut self, client: ClientId, reply: &Reply, right: Right, service: &Bytes) {
        self.write_error(client, reply, Code::Denied, &right.denial(service), "");
        self.notify_denied(client, right, service);
    }

    fn notify_denied(&mut self, client: ClientId, right: Right, service: &Bytes) {
        let denied = Output::Denied(client, right, service.clone());
        self.outputs.push_back(denied);
    }
}
