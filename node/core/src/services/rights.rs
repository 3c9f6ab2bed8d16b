//! Checks permissions. A client without the permission gets an error.

use bytes::Bytes;

use super::context::Context;
use super::majordomo::WorkerCommand;
use super::reply::Reply;
use super::verbs::{Request, Verb};
use crate::mesh::ClientId;
use crate::output::Output;
use crate::settings::{ClientRule, Right};
use crate::wire::services::Code;

impl Context {
    /// Returns the permitted part of a command, if any.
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
                // Majordomo has no errors for workers, so the worker is disconnected as for an
                // invalid command.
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

    /// Checks the permission for a request. A message through a proxy can have two readings, and
    /// only the permitted ones remain.
    fn permitted_request(
        &mut self,
        client: ClientId,
        rule: &ClientRule,
        mut request: Request,
    ) -> Option<Request> {
        let may = |request: &Request| rule.allows(Right::Request, &request.service);
        let otherwise = request.otherwise.take().filter(|it| may(it));
        if may(&request) {
            request.otherwise = otherwise;
            return Some(request);
        }
        if otherwise.is_none() {
            self.deny(client, &request.reply, Right::Request, &request.service);
        }
        otherwise.map(|it| *it)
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
