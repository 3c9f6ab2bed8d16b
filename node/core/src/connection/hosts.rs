//! Ends a connection whose host is gone, if others wait for that. TCP's keepalive only finds this
//! out while no data wait.

use super::context::Context;
use super::timers::{BLOCKING_HOST_TIMEOUT, DIALED_HOST_TIMEOUT};
use super::{Opening, Output, Reason};
use crate::core::{ClientKind, Input};
use crate::mesh::Time;

#[derive(Debug, Default)]
pub(super) struct HostCheck {
    /// The endpoint has dialed again, and this connection stays only for its open request.
    is_replaced: bool,
}

impl HostCheck {
    pub(super) fn check(&mut self, context: &mut Context) {
        if blocks_in_vain(context) || !self.keeps_dialed_connection(context) {
            context.output(Output::Close(Reason::HostUnreachable));
        }
    }

    /// Replaces the connection of an endpoint if the program's host is gone. Returns whether the
    /// old connection stays.
    fn keeps_dialed_connection(&mut self, context: &mut Context) -> bool {
        let id = context.client.id;
        let opening = context.client.profile.opening;
        if opening == Opening::Accepted {
            return true;
        }
        let has_request = context.core.services().in_flight_of(id) > 0;
        if !is_silent_for(context, DIALED_HOST_TIMEOUT) {
            return has_request || !self.is_replaced;
        } else if opening == Opening::Contested {
            return false;
        }

        // The host may return. Then it sends the reply, or reads the tasks that count as done.
        if has_request {
            self.is_replaced = matches!(context.client.kind(), ClientKind::Rep(_));
            context.tell_core(Input::ClientRetired(id));
            context.output(Output::DialAgain);
        }
        has_request || context.client.kind().pulls()
    }
}

/// Whether publishers wait for this subscriber although its host is gone.
fn blocks_in_vain(context: &Context) -> bool {
    context.client.is_subscriber()
        && context.socket.unwritten > 0
        && context.core.router().holds_back(context.client.id)
        && is_silent_for(context, BLOCKING_HOST_TIMEOUT)
}

fn is_silent_for(context: &Context, time: Time) -> bool {
    context.host().silence.is_some_and(|it| it >= time)
}
