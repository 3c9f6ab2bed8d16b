//! Passes the messages of other nodes to the parts of [`LastValues`].

use super::LastValues;
use super::pieces::ReceivedCopy;
use super::timers::OFFER_DELAY;
use crate::mesh::{Instance, Time};
use crate::output::Inner;
use crate::wire::values::{Basis, Message, Part};
use crate::wire::{OfferSeq, PartitionId, PartitionSet, ReplicationSeq, StreamId, Term};

impl LastValues {
    /// A message has arrived over the link from a node.
    pub fn handle_message(&mut self, from: Instance, message: Message, now: Time) {
        self.context.now = now;
        self.activate();
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        let owner = &mut self.owner;
        let offers = &mut self.offers;
        let claims = &mut self.claims;
        match message {
            Message::Begin { stream } => self.handle_begin(from, stream),
            Message::Append(records) => {
                replicas.handle_append(context, copies, offers, from, records);
            }
            Message::Merge(piece) => self.handle_piece(from, None, piece),
            Message::Delta(basis, piece) => self.handle_piece(from, Some(basis), *piece),
            Message::Compared {
                partition,
                offer,
                is_equal,
            } => self.handle_compared(from, partition, offer, is_equal),
            Message::Merged(receipts) if receipts.is_empty() => self.progress_reports += 1,
            Message::Merged(receipts) => {
                offers.handle_receipts(context, copies, from, receipts);
                offers.forget_spare(context, copies, &mut self.background_budget);
            }
            Message::Dismissed(partitions) => self.handle_dismissed(from, &partitions),
            Message::Finished(records) => copies.forget_finished(from, records),
            Message::Replicated { stream, count } => self.handle_ack(from, stream, count),
            Message::Incomplete(partition) => {
                owner.handle_incomplete(context, copies, replicas, from, partition);
            }
            Message::Superseded(partitions) => self.handle_superseded(from, partitions),
            Message::Claim { term, partitions } => self.handle_claim(from, term, partitions),
            Message::Granted(term, granted) => {
                claims.handle_granted(context, from, term, &granted);
                self.check_claims();
            }
            Message::Hurry(wanted) => self.handle_hurry(from, &wanted),
            Message::Search(term, prefix) => self
                .answers
                .handle_search(context, copies, from, term, prefix),
            Message::Searched(term, prefix, without_matches) => {
                claims.handle_searched(from, term, prefix, without_matches);
                self.fetches.retry(context, copies, claims);
            }
            Message::Claimed { term, refused } => {
                claims.handle_answer(context, from, term, &refused);
                self.check_claims();
            }
            Message::Elsewhere(partition) => {
                context.output(Inner::Elsewhere(StreamId::values(partition)))
            }
            Message::Fetch(fetch) => self.fetches.handle(context, copies, claims, from, fetch),
            Message::Sync(request) => replicas.handle_sync(context, from, request),
            Message::Synced(number) => self.handle_peer_synced(from, number, Default::default()),
            Message::SyncedExcept(number, rest) => self.handle_peer_synced(from, number, rest),
            Message::AskFinished(asked) => self.endings.handle_question(from, &asked),
            Message::Clock(stamp) => copies.values_mut().clock_mut().handle_reading(stamp, now),
            Message::Overwritten(partition, topics) => {
                let is_new = copies.values_mut().merge_known(partition, topics, now);
                if is_new && !offers.parked().contains(partition) {
                    self.propagate_copy(partition);
                }
            }
            Message::AskOffered(number, asked) => self.handle_ask_offered(from, number, &asked),
            Message::Offered(number) => claims.handle_offered(from, number),
            Message::Park => offers.require_parking(),
            Message::Read(read) => self.handle_read(from, read),
            Message::Found(id, found) => context.output(Inner::Found(id, found)),
        }
    }

    fn handle_begin(&mut self, from: Instance, stream: ReplicationSeq) {
        self.replicas.handle_begin(from, stream);
        // The owner `from` restarts its replication, so stop being its replica. Wait before handing
        // the copies back to it, because it will probably make this node their replica again.
        let ended = self.copies.end_replicas(from, &PartitionSet::all());
        self.offers
            .check_all_at(ended.iter(), self.context.now + OFFER_DELAY);
    }

    fn handle_dismissed(&mut self, from: Instance, partitions: &PartitionSet) {
        self.incoming.forget_replicas(from, partitions);
        let ended = self.copies.end_replicas(from, partitions);
        self.offers.check_all_at(ended.iter(), self.context.now);
        self.offers.send_due(&mut self.context, &self.copies);
    }

    /// Answers a peer that claims partitions as their new owner, and asks for this node's copies.
    pub(super) fn handle_claim(&mut self, from: Instance, term: Term, claimed: PartitionSet) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let offers = &mut self.offers;
        // Put the claim aside until this node has loaded its disk, because the new owner also needs
        // the values from that disk.
        if self.is_restoring {
            return self.answers.defer(context, from, term, claimed);
        }
        self.claims.note_term(term);
        self.answers
            .handle_claim(context, copies, offers, from, term, &claimed);
        self.owner.syncs_mut().check_acks(context, copies);
    }

    fn handle_hurry(&mut self, from: Instance, wanted: &PartitionSet) {
        self.answers.prioritize(&mut self.context, from, wanted);
        for partition in wanted.iter() {
            self.copies.values_mut().hurry_rows(partition);
        }
    }

    fn handle_ask_offered(&mut self, from: Instance, number: Term, asked: &PartitionSet) {
        if self.is_restoring {
            return;
        }
        if self
            .offers
            .are_sent(&self.context, &self.copies, from, asked)
        {
            self.context.send(from, Message::Offered(number));
        }
    }

    /// Collects a piece of a peer's copy of a partition. After the last piece, merges or refuses
    /// the copy.
    fn handle_piece(&mut self, from: Instance, basis: Option<Basis>, mut piece: Part) {
        let partition = piece.partition;
        let offer = piece.offer;
        let end = piece.end.take();
        let now = self.context.now;
        self.claims.note_piece(&self.context, from, offer.is_some());

        // The first write to a partition begins its replica with an empty copy. That is no sign of
        // a move, and a stream of new topics must not keep this node from handing back its copies.
        let is_empty = basis.is_none() && piece.contents.topics.is_empty();
        if offer.is_none() && !is_empty {
            self.offers.note_piece(from, now);
        }
        self.incoming.add(from, basis, piece, now);
        let Some(end) = end else { return };

        let received = self.incoming.finish(from, partition, end, offer, now);
        let is_delta = received.as_ref().is_some_and(|it| it.basis.is_some());
        let received = received.filter(|it| self.has_basis(it));
        if is_delta && let Some(offer) = offer {
            let is_equal = received.is_some();
            self.context.reply(
                from,
                Message::Compared {
                    partition,
                    offer,
                    is_equal,
                },
            );
        }

        if let Some(received) = received {
            self.handle_copy(received, offer);
        } else if offer.is_none() {
            self.replicas
                .handle_broken_copy(&mut self.context, from, partition);
        }
    }

    /// Whether this node already has the data that the sender has left out of a partition's copy,
    /// and has the memory for the rest.
    fn has_basis(&self, received: &ReceivedCopy) -> bool {
        let copies = &self.copies;
        let now = self.context.now;
        let has_omitted_data = match received.basis {
            None => return true,
            Some(Basis::Digest(digest)) => {
                copies.values().has_digest(received.partition, digest, now)
            }
            Some(Basis::Replica) => {
                received.is_replica && self.replicas.is_current(copies, received)
            }
            Some(Basis::Piece) => false,
        };
        has_omitted_data && self.room.takes_delta(copies, received)
    }

    fn handle_copy(&mut self, mut received: ReceivedCopy, offer: Option<OfferSeq>) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        let owner = &mut self.owner;
        let offers = &mut self.offers;
        let partition = received.partition;
        self.claims.note_term(received.end.term);
        self.merges.count(context, &received);

        let is_claimed = self.claims.contains(partition);
        let wanted = offer.filter(|_| context.mine.contains(partition));
        let is_skipped =
            self.room
                .discard_if_too_large(copies, &mut received, wanted, context.awake_time());
        match offer {
            Some(offer) => {
                let offer = (!is_skipped).then_some(offer);
                owner.handle_offer(context, copies, replicas, offers, received, offer);
            }
            None => replicas.handle_copy(context, copies, offers, received, is_claimed),
        }
    }

    fn handle_ack(&mut self, from: Instance, stream: ReplicationSeq, count: u64) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let has_waiting_fetches =
            !self.fetches.is_empty() && !copies.ownership().withheld().is_empty();
        self.owner.handle_ack(context, copies, from, stream, count);
        if has_waiting_fetches {
            self.check_claims();
        }
    }

    fn handle_superseded(&mut self, from: Instance, partitions: Vec<(PartitionId, Term)>) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        let owner = &mut self.owner;
        let offers = &mut self.offers;
        for (_, term) in &partitions {
            self.claims.note_term(*term);
        }
        owner.handle_superseded(context, copies, replicas, offers, from, partitions);
        self.review();
        self.offers.send_due(&mut self.context, &self.copies);
    }
}
