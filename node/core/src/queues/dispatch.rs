//! Passes each message about work queues to the role of this node that handles it: pusher, owner,
//! replica or worker.

use bincode::serde::Compat;
use bytes::Bytes;

use super::Queues;
use super::context::PeerQueue;
use super::failure::Failure;
use super::owner::{Asker, PushedTasks};
use super::pusher::Outcome;
use super::sequences::{ChangeSeq, DeliverySeq, PieceSeq, Ticket};
use super::worker::WorkerKey;
use crate::mesh::Instance;
use crate::wire::queues::{Addition, FinishedIds, Inquiry, Job, Message, Verdict};

impl Queues {
    /// Handles the messages that this node has sent to itself, such as from its pusher role to its
    /// owner role. Also lets waiting queues send pieces of their copies, while the send windows
    /// have room.
    pub(super) fn dispatch_local(&mut self) {
        let me = self.context.me;
        loop {
            if let Some(message) = self.take_message(me) {
                self.dispatch(me, message);
            } else if let Some(queue) = self.context.interleaved.pop_first() {
                self.owner.interleave(&mut self.context, &queue);
            } else if let Some(queue) = self.context.windows.next_turn() {
                self.owner.send_pieces(&mut self.context, &queue);
            } else {
                return;
            }
        }
    }

    /// Passes a message from node `from`, which may be this node, to the role that handles it.
    pub(super) fn dispatch(&mut self, from: Instance, message: Message) {
        let context = &mut self.context;
        let owner = &mut self.owner;
        let pushes = &mut self.pushes;
        let workers = &mut self.workers;
        match message {
            Message::Tasks {
                queue,
                after,
                tasks,
                acked,
            } => {
                let pushed = PushedTasks {
                    from,
                    after,
                    tasks,
                    acked: &acked,
                };
                owner.handle_push(context, &queue, pushed)
            }
            Message::PushAgain { queue } => pushes.handle_missing(context, from, &queue),
            Message::Committed { queue, full, .. } if !full.is_empty() => {
                pushes.handle_full(context, from, &queue);
            }
            Message::Committed { queue, number, .. } => self.handle_committed(&queue, number),
            Message::Unreplicated { queue, number } => self.handle_unreplicated(&queue, number),
            Message::LastTasks { queue, number } => self.handle_last_tasks(from, &queue, number),
            Message::Registrations(all) => owner.handle_registrations(context, from, all.0),
            Message::Registration(one) => owner.handle_registration(context, from, one),
            Message::TellRegistrations => self.handle_linked_back(from),
            Message::Give {
                queue,
                worker,
                seq,
                tasks,
                age_ms,
            } => {
                workers.note_age(worker, &tasks, age_ms.first().copied(), context.now);
                workers.handle_give(context, from, queue, worker, DeliverySeq(seq), tasks);
            }
            Message::Done {
                queue,
                worker,
                tasks,
            } => owner.handle_done(context, from, &queue, worker, tasks),
            Message::Failed {
                queue,
                worker,
                tasks,
                why,
                reason,
            } => {
                let failure = Failure { why, reason };
                owner.handle_failed(context, from, &queue, worker, tasks, &failure);
            }
            Message::Relayed(relayed) => workers.handle_relayed(context, from, relayed),
            Message::Job(job) => self.dispatch_job(from, job),
            Message::Inquire {
                queue,
                ticket,
                inquiry,
                mut additions,
            } => match (Asker::new(from, ticket), additions.pop()) {
                (asker, Some(Addition::Notice(ids))) => self.handle_notice(asker, &queue, ids),
                (asker, addition) => self.handle_inquiry(asker, &queue, inquiry, addition),
            },
            Message::Verdict { ticket, verdict } => self.handle_verdict(from, ticket, verdict),
            Message::Replicate { .. }
            | Message::Replicated { .. }
            | Message::Replicas(_)
            | Message::Handoff { .. }
            | Message::Moved { .. }
            | Message::AskFinished { .. }
            | Message::FinishedIds { .. }
            | Message::Park
            | Message::Announce { .. }
            | Message::Has { .. }
            | Message::AskPieces { .. } => self.dispatch_copy(from, message),
        }
    }

    fn handle_last_tasks(&mut self, from: Instance, queue: &Bytes, number: u64) {
        self.owner
            .handle_last(&mut self.context, from, queue, number);
    }

    /// Passes a message about the replication, hand-off or parking of a queue to its handler.
    fn dispatch_copy(&mut self, from: Instance, message: Message) {
        let context = &mut self.context;
        let owner = &mut self.owner;
        match message {
            Message::Replicate {
                queue,
                after,
                seq,
                change,
            } => {
                let key = PeerQueue::new(from, queue);
                self.handle_change(key, ChangeSeq(after), ChangeSeq(seq), change);
            }
            Message::Replicated { queue, seq } => {
                owner.handle_ack(context, from, &queue, ChangeSeq(seq))
            }
            Message::Replicas(queues) => self.handle_replicas(from, &queues),
            Message::Handoff {
                queue,
                seq,
                last,
                piece,
            } => self.handle_piece(from, PieceSeq(seq), &queue, last, piece),
            Message::Moved { queue, seq } => {
                owner.handle_moved(context, from, &queue, PieceSeq(seq))
            }
            Message::AskFinished { queue } => owner.send_finished(context, from, &queue),
            Message::FinishedIds { queue, ids } => self.handle_finished(&queue, ids),
            Message::Park => context.parked.require(),
            Message::Announce {
                queue,
                tasks,
                bytes,
                has_sent_due,
            } => {
                self.handle_announce(from, &queue, tasks, bytes);
                self.handle_due(from, &queue, !has_sent_due.is_empty());
            }
            Message::Has { queue, ids } => owner.handle_has(from, &queue, ids),
            Message::AskPieces { queue } => owner.handle_ask(context, from, &queue),
            _ => {}
        }
    }

    fn handle_unreplicated(&mut self, queue: &Bytes, number: u64) {
        self.pushes
            .release(&mut self.context, queue, number, Outcome::Unreplicated);
    }

    /// Handles a new session from peer `from` to this node. Messages may have been lost with the
    /// previous session. So this node resends its workers' registrations, and whatever the peer has
    /// yet to ack or answer.
    fn handle_linked_back(&mut self, from: Instance) {
        let context = &mut self.context;
        self.workers.send_registrations(context, from);
        self.owner.handle_linked_back(context, from);
        self.pushes.handle_linked_back(context, from);
        self.inquiries.handle_session(from);
        context.repeat_notices(from);
    }

    fn handle_verdict(&mut self, from: Instance, ticket: u64, verdict: Verdict) {
        let context = &mut self.context;
        let ticket = Ticket(ticket);
        match context.handle_notice_answer(from, ticket) {
            Some(queue) => self.owner.advance(context, &queue),
            None => self
                .inquiries
                .handle_verdict(context, from, ticket, verdict),
        }
    }

    fn handle_inquiry(
        &mut self,
        asker: Asker,
        queue: &Bytes,
        inquiry: Inquiry,
        addition: Option<Addition>,
    ) {
        let context = &mut self.context;
        if let Some(Addition::Find(task)) = addition
            && let Some(verdict) = self.owner.find_leftover(context, queue, task)
        {
            return asker.answer(context, verdict);
        }
        if inquiry == Inquiry::Leftovers && self.replicas.has_former(context, queue) {
            return asker.answer(context, Verdict::Later);
        }
        let found = match addition {
            Some(Addition::Found(verdict @ (Verdict::Cancelled | Verdict::Removed))) => {
                Some(verdict)
            }
            _ => None,
        };
        self.owner
            .handle_inquiry(context, asker, queue, inquiry, found);
    }

    fn handle_committed(&mut self, queue: &Bytes, number: u64) {
        let context = &mut self.context;
        let pushes = &mut self.pushes;
        pushes.request_task_ids(context, &mut self.inquiries, queue, number);
        pushes.release(context, queue, number, Outcome::Committed);
    }

    fn handle_replicas(&mut self, from: Instance, queues: &[Compat<Bytes>]) {
        self.replicas.handle_list(&mut self.context, from, queues);
        self.advance_spares();
    }

    fn handle_finished(&mut self, queue: &Bytes, ids: Vec<FinishedIds>) {
        let parked = &mut self.context.parked;
        let now = self.context.now;
        if let Some(journal) = &mut self.context.journal {
            parked.handle_finished(journal, queue, &ids, now);
        }
        if self.context.witnessed.update_pause(queue, &ids, now) {
            self.context.note_dropped(queue);
        }
        self.owner.handle_finished(&mut self.context, queue, ids);
    }

    /// Passes a message about running tasks to the queue's owner or to this node's workers.
    fn dispatch_job(&mut self, from: Instance, job: Job) {
        let context = &mut self.context;
        let owner = &mut self.owner;
        let workers = &mut self.workers;
        match job {
            Job::Working {
                queue,
                worker,
                reported,
                waiting,
            } => owner.handle_working(context, &queue, (from, worker), &reported, &waiting),
            Job::Find {
                worker,
                scope,
                done,
                reclaimed,
            } => {
                self.replicas
                    .note_reclaims(context, scope.as_deref(), &reclaimed);
                owner.handle_find(context, (from, worker), scope, done, reclaimed);
            }
            Job::Found {
                queue,
                worker,
                tasks,
            } => workers.handle_found(context, WorkerKey::new(from, queue, worker), tasks),
            Job::Holding {
                queue,
                worker,
                tasks,
            } => owner.handle_holding(context, from, queue, worker, tasks),
            Job::Recall { queue, worker } => {
                workers.handle_recall(context, WorkerKey::new(from, queue, worker))
            }
            Job::Expired { worker, task } => workers.handle_expired(context, worker, task),
            Job::Applied { worker, tasks } => workers.handle_applied(worker, &tasks),
        }
    }
}
