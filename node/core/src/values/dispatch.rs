//! Passes the messages of other nodes to the parts of [`LastValues`].

use super::offers::GRACE;
use super::{LastValues, parked};
use crate::mesh::{Instance, Time};
use crate::output::Inner;
use crate::wire::PartitionSet;
use crate::wire::values::{KEPT, Message, Part};

impl LastValues {
    /// A message has arrived over the link from a node.
    pub fn handle_message(&mut self, from: Instance, message: Message, now: Time) {
        self.context.now = now;
        self.activate();
        let (context, copies, replicas) = (&mut self.context, &mut self.copies, &mut self.replicas);
        let (owner, offers, claims) = (&mut self.owner, &mut self.offers, &mut self.claims);
        match message {
            Message::Begin { stream } => {
                replicas.handle_begin(from, stream);
                // The owner probably sends them again.
                let ended = copies.end_replicas(from, &PartitionSet::all());
                offers.check_all_at(ended.iter(), now + GRACE);
            }
            Message::Append(records) => {
                replicas.handle_append(context, copies, offers, from, records);
            }
            Message::Merge(piece) => self.handle_piece(from, piece),
            Message::Merged(receipts) => offers.handle_receipts(context, copies, from, receipts),
            Message::Dismissed(partitions) => {
                offers.check_all_at(copies.end_replicas(from, &partitions).iter(), now);
                offers.send_due(context, copies);
            }
            Message::Finished(records) => copies.forget_finished(from, records),
            Message::Replicated { stream, count } => self.handle_ack(from, stream, count),
            Message::Incomplete(partition) => {
                owner.handle_incomplete(context, copies, replicas, from, partition);
            }
            Message::Superseded(partitions) => self.handle_superseded(from, partitions),
            // The answer must include the copies on the disk.
            Message::Claim { term, partitions } if self.is_restoring => {
                claims.defer(context, from, term, partitions);
            }
            Message::Claim { term, partitions } => {
                claims.handle_claim(context, copies, offers, from, term, &partitions);
                owner.syncs_mut().check_acks(context, copies);
            }
            Message::Claimed { term, refused } => {
                claims.handle_answer(context, from, term, &refused);
                self.check_claims();
            }
            Message::Elsewhere(partition) => context.output(Inner::Elsewhere(partition | KEPT)),
            Message::Fetch(fetch) => self.fetches.handle(context, copies, from, &fetch),
            Message::Sync(request) => replicas.handle_sync(context, from, request),
            Message::Synced(request) => {
                let syncs = owner.syncs_mut();
                syncs.handle_replica_synced(context, copies, from, request);
            }
            Message::AskFinished(asked) => parked::tell_ended(context, copies, from, &asked),
            Message::FinishedIds(..)
            | Message::Locate { .. }
            | Message::Located { .. }
            | Message::Poll { .. }
            | Message::Held { .. } => {}
            Message::Clock(stamp) => copies.values_mut().clock_mut().handle_reading(stamp, now),
            Message::Overwritten(partition, topics) => {
                let is_new = copies.values_mut().merge_known(partition, topics, now);
                if is_new && !offers.parked().contains(partition) {
                    self.spread(partition);
                }
            }
            Message::AskOffered(number, asked) => self.handle_ask_offered(from, number, &asked),
            Message::Offered(number) => claims.handle_offered(from, number),
            Message::Park => offers.require_parking(),
        }
    }

    fn handle_ask_offered(&mut self, from: Instance, number: u64, asked: &PartitionSet) {
        if !self.is_restoring
            && self
                .offers
                .are_sent(&self.context, &self.copies, from, asked)
        {
            self.context.send(from, Message::Offered(number));
        }
    }

    /// A node sends a piece of a copy.
    fn handle_piece(&mut self, from: Instance, mut piece: Part) {
        let (context, copies, replicas) = (&mut self.context, &mut self.copies, &mut self.replicas);
        let (owner, offers, incoming) = (&mut self.owner, &mut self.offers, &mut self.incoming);
        let (partition, offer, end) = (piece.partition, piece.offer, piece.end.take());
        self.claims.note_piece(context, from, offer.is_some());
        if offer.is_none() {
            offers.note_piece(from, context.now);
        }
        incoming.add(from, piece);
        let Some(end) = end else { return };
        let Some(mut whole) = incoming.finish(from, partition, end, offer) else {
            if offer.is_none() {
                replicas.handle_broken_copy(context, from, partition);
            }
            return;
        };
        self.claims.note_term(whole.end.term);
        let is_claimed = self.claims.contains(partition);
        let is_skipped = self.room.skip(copies, &mut whole, context.awake_time());
        match offer {
            Some(offer) => {
                let offer = (!is_skipped).then_some(offer);
                owner.handle_offer(context, copies, replicas, offers, whole, offer);
            }
            None => replicas.handle_copy(context, copies, offers, whole, is_claimed),
        }
    }

    fn handle_ack(&mut self, from: Instance, stream: u64, count: u64) {
        let (context, copies) = (&mut self.context, &mut self.copies);
        let are_waiting = !self.fetches.is_empty() && !copies.ownership().withheld().is_empty();
        self.owner.handle_ack(context, copies, from, stream, count);
        if are_waiting {
            self.check_claims();
        }
    }

    fn handle_superseded(&mut self, from: Instance, partitions: Vec<(u16, u64)>) {
        let (context, copies, replicas) = (&mut self.context, &mut self.copies, &mut self.replicas);
        let (owner, offers) = (&mut self.owner, &mut self.offers);
        partitions.iter().for_each(|it| self.claims.note_term(it.1));
        owner.handle_superseded(context, copies, replicas, offers, from, partitions);
        self.review();
        self.offers.send_due(&mut self.context, &self.copies);
    }
}
