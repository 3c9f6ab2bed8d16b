//! Inquiries, at the node of the client that makes them. An inquiry asks a queue's owner to cancel
//! a task, or to tell which task id a push has got.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::context::Context;
use super::sequences::Ticket;
use super::timers::INQUIRY_TIMEOUT;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::{Inner, InquiryError, Output, PushId};
use crate::wire::Trailing;
use crate::wire::queues::{Addition, Inquiry, Message, Verdict};

/// How many inquiries to queue owners may be unanswered at a node: cancellations, and lookups of a
/// pushed task's id. Only cancellations also have a limit for each client, because all pushes of a
/// client can need their lookups at the same moment.
const MAX_OPEN: usize = 100_000;
const MAX_CANCELLATIONS_OF_CLIENT: usize = 1000;

/// The unanswered inquiries of this node's clients. Each asks a queue's owner to cancel a task, or
/// for the id of a pushed task.
///
/// **Invariant:** each inquiry gets exactly one answer. If the owner does not know the task, it may
/// still be in a hand-off. So a client only gets "unknown" if the owner repeats that answer after
/// all other nodes have stated that they have nothing left of the queue.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    /// The unanswered inquiries, by the ticket number that their answers must name. An inquiry gets
    /// a new ticket each time that it is sent, so that late answers to an earlier attempt are
    /// ignored.
    open: BTreeMap<Ticket, OpenInquiry>,
    last_ticket: Ticket,
    client_counts: HashMap<ClientId, usize, FixedState>,
}

#[derive(Debug)]
struct OpenInquiry {
    client: ClientId,
    id: PushId,
    queue: Bytes,
    inquiry: Inquiry,
    since: Time,
    round: Round,
    /// The nodes that were asked and have not answered yet. If the set is empty, the next tick
    /// starts the inquiry over by asking the queue's owner.
    asked: BTreeSet<Instance>,
    /// A node of this round could not answer yet, so the inquiry must start over.
    is_postponed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    Owner,
    Others,
    OwnerAgain,
    /// The task to cancel waits at a former owner, which has given this verdict.
    Found(Verdict),
}

impl Inquiries {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.client_counts.contains_key(&client)
    }

    /// Opens a client's inquiry and sends it to the queue's owner. Fails it at once if the queue is
    /// at the hub, or if too many inquiries are open.
    pub(super) fn add(
        &mut self,
        context: &mut Context,
        client: ClientId,
        id: PushId,
        queue: Bytes,
        inquiry: Inquiry,
    ) {
        let count = self.client_counts.entry(client).or_default();
        *count += 1;
        let is_over_client_limit =
            matches!(inquiry, Inquiry::Cancel(_)) && *count > MAX_CANCELLATIONS_OF_CLIENT;
        let open = OpenInquiry {
            client,
            id,
            queue,
            inquiry,
            since: context.now,
            round: Round::Owner,
            asked: BTreeSet::new(),
            is_postponed: false,
        };
        if context.is_for_hub(&open.queue) {
            self.end(context, open, Err(InquiryError::AtEdge));
        } else if is_over_client_limit || self.open.len() >= MAX_OPEN {
            self.end(context, open, Err(InquiryError::Full));
        } else {
            context.start_ticking();
            self.start_round(context, open, Round::Owner);
        }
    }

    /// Handles a node's answer to an inquiry: ends the inquiry, starts its next round, or keeps
    /// waiting. Ignores answers that are not awaited.
    pub(super) fn handle_verdict(
        &mut self,
        context: &mut Context,
        from: Instance,
        ticket: Ticket,
        verdict: Verdict,
    ) {
        let Some(open) = self.open.get_mut(&ticket) else {
            return;
        };
        if !open.asked.remove(&from) {
            return;
        }

        let next = match (open.round, verdict) {
            // An older owner cannot cancel a task that has not arrived.
            (_, Verdict::Later) | (Round::Found(_), Verdict::Unknown) => {
                open.is_postponed = true;
                return;
            }
            (Round::Owner, Verdict::Unknown) => Some(Round::Others),
            (Round::Others, Verdict::Unknown) if open.is_postponed => return,
            (Round::Others, Verdict::Unknown) if !open.asked.is_empty() => return,
            (Round::Others, Verdict::Unknown) => Some(Round::OwnerAgain),
            (Round::Others, Verdict::Cancelled | Verdict::Removed) => Some(Round::Found(verdict)),
            _ => None,
        };
        if let Some(open) = self.open.remove(&ticket) {
            match next {
                Some(round) => self.start_round(context, open, round),
                None => self.end(context, open, Ok(verdict)),
            }
        }
    }

    /// Handles a new session to or from `peer`. The inquiries that wait for this peer start over at
    /// the next tick, because a question or its answer may be lost.
    pub(super) fn handle_session(&mut self, peer: Instance) {
        self.open
            .values_mut()
            .filter(|it| it.asked.contains(&peer))
            .for_each(|it| it.asked.clear());
    }

    /// Fails the inquiries that have timed out. Resends those that can expect no answer, for
    /// example because the asked node has died. If the queue has only moved, an inquiry keeps
    /// waiting for the former owner, because only that node knows whether it has cancelled the
    /// task.
    pub(super) fn check(&mut self, context: &mut Context) {
        invariant("each open inquiry counts for its client", || {
            self.client_counts.values().sum::<usize>() == self.open.len()
        });
        let now = context.now;
        let is_late = |it: &OpenInquiry| it.since + INQUIRY_TIMEOUT <= now;
        let is_gone = |node: &Instance| !context.mesh.is_live(*node);
        let is_due =
            |it: &OpenInquiry| is_late(it) || it.asked.is_empty() || it.asked.iter().any(is_gone);
        let due: Vec<_> = self
            .open
            .iter()
            .filter(|(_, open)| is_due(open))
            .map(|(ticket, _)| *ticket)
            .collect();
        for open in due
            .iter()
            .filter_map(|it| self.open.remove(it))
            .collect::<Vec<_>>()
        {
            if is_late(&open) {
                self.end(context, open, Err(InquiryError::Late))
            } else {
                self.start_round(context, open, Round::Owner)
            }
        }
    }

    /// Sends an inquiry, under a new ticket, to the nodes that `round` asks: the queue's owner, or
    /// all other nodes.
    fn start_round(&mut self, context: &mut Context, mut open: OpenInquiry, round: Round) {
        let mesh = &context.mesh;
        let owner = context.owner_of(&open.queue);

        let (inquiry, asked) = match round {
            Round::Owner | Round::OwnerAgain | Round::Found(_) => {
                (open.inquiry, BTreeSet::from([owner]))
            }
            Round::Others => {
                let others = mesh
                    .live()
                    .iter()
                    .copied()
                    .chain([context.me])
                    .filter(|it| *it != owner);
                (Inquiry::Leftovers, others.collect())
            }
        };
        if asked.is_empty() {
            return self.start_round(context, open, Round::OwnerAgain);
        }
        let addition = match (round, open.inquiry) {
            (Round::Others, Inquiry::Cancel(task)) => Some(Addition::Find(task)),
            (Round::Found(verdict), _) => Some(Addition::Found(verdict)),
            _ => None,
        };
        self.last_ticket = self.last_ticket.next();
        for node in &asked {
            let message = Message::Inquire {
                queue: open.queue.clone(),
                ticket: self.last_ticket.0,
                inquiry,
                additions: Trailing(Vec::from_iter(addition.clone())),
            };
            context.send(*node, message);
        }
        // Wait only for the answers of live nodes, because nothing was sent to a dead one. If a
        // dead owner stayed listed and came back before the next tick, the inquiry would wait for
        // its answer in vain.
        open.round = round;
        open.asked = asked;
        open.is_postponed = false;
        open.asked.retain(|it| context.mesh.is_live(*it));
        self.open.insert(self.last_ticket, open);
    }

    fn end(
        &mut self,
        context: &mut Context,
        open: OpenInquiry,
        result: Result<Verdict, InquiryError>,
    ) {
        let OpenInquiry { client, id, .. } = open;
        match self.client_counts.get_mut(&client) {
            Some(count @ 2..) => *count -= 1,
            _ => {
                self.client_counts.remove(&client);
            }
        }
        let answer = match open.inquiry {
            Inquiry::Cancel(_) => Inner::Cancelled(client, id, result),
            _ => Inner::Identified(client, id, result),
        };
        context.outputs.push_back(Output::Inner(answer));
    }
}
