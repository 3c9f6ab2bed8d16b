//! Requests whose requesters give up before the deadline of the service.

use zmesh_zmtp::address::Address;

use super::Asks;
use crate::mesh::ClientId;
use crate::services::context::Context;
use crate::wire::RequestSeq;
use crate::wire::services::{Code, Margin, Waiting};

impl Asks {
    /// Keeps the last request of the socket at `address` from beginning.
    pub(in crate::services) fn withdraw(
        &mut self,
        context: &mut Context,
        client: ClientId,
        address: &Address,
    ) {
        let state = context.clients.get(&client);
        let last = state.and_then(|it| it.last_request_of(address));
        let Some(last) = last.and_then(|it| self.open.get(&it)) else {
            return;
        };
        let numbers = match last.survey {
            Some(survey) => self.attempts(|it| it.survey == Some(survey) || it.id.number == survey),
            None => [last.id].into(),
        };
        for id in numbers {
            self.withdraw_one(context, id.number);
        }
    }

    fn withdraw_one(&mut self, context: &mut Context, number: RequestSeq) {
        let ask = self.open.get_mut(&number).expect("the request is open");
        if ask.patient.is_some() || ask.margin == Margin::ALL {
            return;
        }
        ask.margin = Margin::ALL;

        let owner = ask.owner.filter(|it| Some(*it) != ask.worker);
        for node in owner.into_iter().chain(ask.worker) {
            context.tell(node, Waiting::Abandoned(vec![ask.id.of_all_attempts()]));
        }
    }

    /// Another node has ended an attempt. A timeout also ends all others.
    pub(in crate::services) fn handle_fail(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        attempt: u8,
        code: Code,
        text: String,
    ) {
        match code {
            Code::Timeout => self.handle_expired(context, number, text),
            _ => self.fail_attempt(context, number, attempt, code, text),
        }
    }

    /// A worker or its node has given a request up, because the requester no longer waits.
    pub(in crate::services) fn handle_expired(
        &mut self,
        context: &mut Context,
        number: RequestSeq,
        text: String,
    ) {
        // Without a margin, the deadline is about to end the request, and counts its timeout.
        let ask = self.open.get_mut(&number);
        let Some(ask) = ask.filter(|it| it.margin != Margin::NONE) else {
            return;
        };

        // The request might have succeeded by the deadline. But workers that give up early must not
        // hide a service that hangs. So the request counts as a fraction of a timeout, by how long
        // its requester has waited.
        let waited = ask.margin.before(ask.until).saturating_sub(ask.since);
        let deadline = context.rule(&ask.service).deadline;
        let is_counted = ask.survey.is_none()
            && self
                .by_service
                .add_wasted_time(&ask.service, waited, deadline);
        ask.has_short_deadline = !is_counted;
        if is_counted {
            let service = ask.service.clone();
            self.count_failure(context, &service, number, context.now);
        }
        self.end(context, number, Err((Code::Timeout, text)));
    }

    pub(in crate::services) fn has_margin(&self, number: RequestSeq) -> bool {
        let ask = self.open.get(&number);
        ask.is_some_and(|it| it.margin != Margin::NONE)
    }
}
