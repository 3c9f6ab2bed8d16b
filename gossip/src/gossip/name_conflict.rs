//! Resolves conflicts between two live processes with the same name: the one that has run for less
//! time stops. It first challenges the other one, because its packets may be recorded ones.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use rand::RngExt;

use super::context::Context;
use crate::member::Member;
use crate::output::{Event, Output};
use crate::packet::{Body, Header};
use crate::timers::{CHALLENGE_TIMEOUT, CONFLICT_ANSWER_INTERVAL, CONTEST_INTERVAL};

#[derive(Debug, Default)]
pub(super) struct NameConflict {
    /// This process is the younger one, and sends nothing any more.
    pub(super) lost: bool,
    next_answer: Duration,
    next_contest: Duration,
    challenge: Option<Challenge>,
}

/// A random nonce, which the process `rival` can only repeat if it runs now.
#[derive(Clone, Copy, Debug)]
struct Challenge {
    rival: u64,
    nonce: u64,
    until: Duration,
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
        let open = self.open_challenge(context, header);
        match body {
            Body::Stop { nonce, client } if open.is_some_and(|it| it.nonce == *nonce) => {
                self.lose(context, header, client);
            }
            // The nonce of a process that is just starting is as new as a challenge.
            Body::Stop { nonce, client } if *nonce == context.nonce => {
                if context.announced {
                    self.challenge(context, header)
                } else {
                    self.lose(context, header, client)
                }
            }
            Body::Twin {
                uptime_ms,
                established,
                ..
            } if context.nonce < header.nonce => {
                // An established process ranks higher. Otherwise, the longer uptime decides.
                let own_rank = (is_established(context), uptime(context));
                let rival_rank = (*established, *uptime_ms);
                if own_rank < rival_rank {
                    self.challenge(context, header);
                } else {
                    let nonce = header.nonce;
                    let client = context.me().client.clone();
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
            self.next_answer = context.now + CONFLICT_ANSWER_INTERVAL;
            ask_which_is_younger(context, &header.address);
        }
    }

    /// The record of another process would replace this one's. This node keeps the name with a
    /// higher epoch. If the other process is alive, it asks which of the two is younger.
    pub(super) fn contest(&mut self, context: &mut Context, other: &Member) {
        if context.now < self.next_contest {
            return;
        }
        self.next_contest = context.now + CONTEST_INTERVAL;
        context.amend_own_record(|me| me.epoch = other.epoch + 1);
        if other.is_live() {
            let address = other.gossip.clone();
            context.event(Event::NameContested { address });
            ask_which_is_younger(context, &other.gossip);
        }
    }

    fn open_challenge(&self, context: &Context, other: &Header) -> Option<Challenge> {
        self.challenge
            .filter(|it| it.rival == other.nonce && context.now < it.until)
    }

    /// Checks that the other process runs now. This node poses as a process that has just started,
    /// with a greater nonce than the other one's. So the other process decides, wins, and repeats
    /// that nonce in its `Stop`, whichever version it has.
    fn challenge(&mut self, context: &mut Context, other: &Header) {
        let challenge = self
            .open_challenge(context, other)
            .unwrap_or_else(|| Challenge {
                rival: other.nonce,
                nonce: context
                    .rng
                    .random_range(other.nonce.saturating_add(1)..=u64::MAX),
                until: context.now + CHALLENGE_TIMEOUT,
            });
        self.challenge = Some(challenge);

        let header = Header {
            nonce: challenge.nonce,
            ..context.header()
        };
        let body = Body::Twin {
            uptime_ms: 0,
            established: false,
            client: context.me().client.clone(),
        };
        context.emit_as(header, &other.address, body, Vec::new());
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
    let own = records
        .iter()
        .find(|it| it.id == me.id && it.nonce != me.nonce);
    own.filter(|it| context.announced && it.is_live() && it.gossip != me.gossip)
}

/// Asks another process with this node's name which of the two is younger.
pub(super) fn ask_which_is_younger(context: &mut Context, to: &str) {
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
