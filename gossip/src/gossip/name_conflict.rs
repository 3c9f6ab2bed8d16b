//! Resolves conflicts between two live processes with the same name: the one that has run for less
//! time stops.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::context::Context;
use crate::member::Member;
use crate::output::{Event, Output};
use crate::packet::{Body, Header};

/// Shortest time between two answers to the other process.
const ANSWER_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between two increases of the epoch against the other process. Two processes
/// that cannot reach each other must not flood the mesh with their conflict.
const CONTEST_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct NameConflict {
    /// This process is the younger one, and sends nothing any more.
    pub(super) lost: bool,
    next_answer: Duration,
    next_contest: Duration,
}

impl NameConflict {
    /// Handles a packet with this node's own id. It is an echo, or comes from another process with
    /// its name.
    ///
    /// Only the process with the smaller nonce decides, so that the two never disagree. The running
    /// time decides, not the epoch, because the clocks of two hosts may differ by more.
    pub(super) fn receive(&mut self, context: &mut Context, header: &Header, body: &Body) {
        if header.nonce == context.nonce {
            return;
        }
        match body {
            Body::Stop { nonce, client } if *nonce == context.nonce => {
                self.lose(context, header, client);
            }
            Body::Twin {
                uptime_ms,
                established,
                client,
            } if context.nonce < header.nonce => {
                if (is_established(context), uptime(context)) < (*established, *uptime_ms) {
                    self.lose(context, header, client);
                } else {
                    let (nonce, client) = (header.nonce, context.me().client.clone());
                    context.emit(&header.address, Body::Stop { nonce, client }, Vec::new());
                }
            }
            Body::Twin { .. } => self.answer(context, header),
            // A node of another mesh can have this name, too.
            _ => {}
        }
    }

    pub(super) fn answer(&mut self, context: &mut Context, header: &Header) {
        if context.now >= self.next_answer {
            self.next_answer = context.now + ANSWER_INTERVAL;
            ask(context, &header.address);
        }
    }

    /// The record of another process would replace this one's. This node keeps the name with a
    /// higher epoch. If the other process is alive, it asks which of the two is younger.
    pub(super) fn contest(&mut self, context: &mut Context, other: &Member) {
        if context.now < self.next_contest {
            return;
        }
        self.next_contest = context.now + CONTEST_INTERVAL;
        context.amend(|me| me.epoch = other.epoch + 1);
        if other.is_live() {
            let address = other.gossip.clone();
            context.event(Event::NameContested { address });
            ask(context, &other.gossip);
        }
    }

    fn lose(&mut self, context: &mut Context, other: &Header, client: &str) {
        self.lost = true;
        context.output(Output::NameConflict {
            gossip: other.address.clone(),
            client: String::from(client),
        });
    }
}

/// The record of a live process elsewhere with the name of this node, if this node has already
/// announced itself.
pub(super) fn rival_in<'a>(context: &Context, records: &'a [Member]) -> Option<&'a Member> {
    let me = context.me();
    let own = records.iter().find(|it| it.id == me.id);
    own.filter(|it| context.announced && it.is_live() && it.gossip != me.gossip)
}

/// Asks another process with this node's name which of the two is younger.
pub(super) fn ask(context: &mut Context, to: &str) {
    let body = Body::Twin {
        uptime_ms: uptime(context),
        established: is_established(context),
        client: context.me().client.clone(),
    };
    context.emit(to, body, Vec::new());
}

/// A node that has never found its mesh must not replace one that works there.
fn is_established(context: &Context) -> bool {
    context.announced && (context.table.has_others() || !context.lacks_seed)
}

/// The running time of this process, in milliseconds.
fn uptime(context: &Context) -> u64 {
    let uptime = context.now.saturating_sub(context.started_at);
    u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX)
}
