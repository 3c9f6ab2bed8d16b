//! A new owner asks all peers for their copies of its partitions, before it accepts messages for
//! those partitions. So it does not matter whether the former owner has died, left or lost its
//! role.

use std::collections::{BTreeMap, BTreeSet};

use super::LastValues;
use super::context::Context;
use super::copies::Copies;
use super::timers::{
    BUSY_CLAIM_RETRY_AFTER, CLAIM_RETRY_AFTER, CLAIM_TIMEOUT, REFUSED_CLAIM_RETRY_AFTER,
};
use crate::decisions::Wait;
use crate::invariants::invariant;
use crate::mesh::{Awake, Instance, Time};
use crate::wire::values::Message;
use crate::wire::{PartitionId, PartitionSet, Term};

/// A new owner asks peers whether their copies have topics with a reader's prefix. It remembers
/// this many such prefixes for each peer.
const MAX_SEARCHES: usize = 1024;

/// How often the wait before a refused claim is repeated may double: to about 3 s.
const MAX_DOUBLINGS: u32 = 6;

/// The partitions that this node is about to own. A *claim* asks all peers to give them up and to
/// send their copies.
///
/// Invariant: at most one claim is in progress, and its term is above all terms that were known
/// when it began. A partition is taken over only when each peer has agreed, has gone or is cut off.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The highest known term. Each claim takes a higher term, so that the newer owner prevails.
    term: Term,
    /// The term of the current claim.
    current: Term,
    /// The partitions that this node has claimed and not yet taken over.
    partitions: PartitionSet,
    /// The peers that have not completely answered this node's current claim.
    waiting: BTreeMap<Instance, PendingAnswer>,
    /// The partitions whose copies peers should send first, because reads or writes wait for them.
    hurried: PartitionSet,
    asked_at: Time,
    /// When a peer last sent a part of its answer to the current claim. The claim is repeated after
    /// a long silence.
    received_at: Time,
    /// When a peer that has yet to finish answering the claim last sent a part of its answer, or a
    /// piece of any copy. The claim's timeout counts from this time.
    heard_at: Awake,
    busy_retry_after: Time,
    refused: PartitionSet,
    /// When to claim again the partitions that a peer has refused to give up.
    retry_at: Option<Time>,
    /// How many claims in a row have been given up early because of a refusal.
    early_retries: u32,
    /// The partitions that this node has taken over although a live peer did not answer the claim
    /// in time. The key is that peer and the claim's term.
    unanswered: BTreeMap<(Instance, Term), PartitionSet>,
    remind_at: Time,
}

/// The part of a node's answer to a claim that is still missing.
#[derive(Debug, Default)]
struct PendingAnswer {
    partitions: PartitionSet,
    /// Whether the peer has sent a partial answer to the claim. Only then can it be asked to send
    /// some copies first (`Hurry`), or to search them for a prefix (`Search`).
    has_begun: bool,
    /// For each topic prefix that this node has asked the peer about: the claimed partitions in
    /// which the peer has no matching topic, or `None` until it replies.
    without_matches: BTreeMap<Vec<u8>, Option<PartitionSet>>,
}

impl LastValues {
    /// The live peers that did not answer in time when this node took partitions over. They may
    /// still have values of those partitions.
    pub(crate) fn overdue(&self) -> BTreeSet<Instance> {
        self.claims
            .unanswered
            .keys()
            .map(|(node, _)| *node)
            .collect()
    }
}

impl Claims {
    pub(super) fn is_open(&self) -> bool {
        !self.partitions.is_empty()
    }

    pub(super) fn contains(&self, partition: PartitionId) -> bool {
        self.partitions.contains(partition)
    }

    /// Notes a term that another node has used, so that the next claim exceeds it.
    pub(super) fn note_term(&mut self, term: Term) {
        self.term = self.term.max(term);
    }

    /// Gives up the open claim, so that the next one asks all nodes again.
    pub(super) fn cancel(&mut self) {
        self.partitions = PartitionSet::default();
    }

    /// Stops claiming the partitions that the ring now assigns to other nodes. This node ignores
    /// arriving copies of them, so it needs a new claim if the ring assigns them to it again.
    pub(super) fn retain_assigned(&mut self, context: &Context) {
        self.partitions = self.partitions.and(&context.mine);
    }

    /// Begins a claim if the ring assigns partitions to this node that it neither owns nor claims.
    pub(super) fn claim_missing(&mut self, context: &mut Context, owned: &PartitionSet) {
        let mut missing = context.mine.clone();
        missing.subtract(owned);
        if !missing.is_subset(&self.partitions) {
            self.begin(context, missing);
        }
    }

    /// Claims `partitions` in a new term, and asks all live peers for their copies. This replaces
    /// the current claim.
    fn begin(&mut self, context: &mut Context, partitions: PartitionSet) {
        self.term = self.term.saturating_add(1);
        self.current = self.term;
        for earlier in self.unanswered.values_mut() {
            earlier.subtract(&partitions);
        }

        let pending = || PendingAnswer {
            partitions: partitions.clone(),
            ..PendingAnswer::default()
        };
        self.waiting = (context.mesh.live().iter())
            .map(|it| (*it, pending()))
            .collect();
        self.hurried = self.hurried.and(&partitions);
        self.partitions = partitions;
        self.refused = PartitionSet::default();
        self.received_at = context.now;
        self.busy_retry_after = BUSY_CLAIM_RETRY_AFTER;
        self.heard_at = context.awake_time();

        context.decisions.note(|| {
            let count = self.partitions.len();
            let peers = self.waiting.len();
            let term = self.current;
            format!("values: claims {count} partitions from {peers} peers, in term {term}")
        });
        self.ask(context);
    }

    /// Sends the open claim to all nodes that have not answered.
    fn ask(&mut self, context: &mut Context) {
        self.asked_at = context.now;
        for node in self.waiting.keys() {
            self.ask_one(context, *node);
        }
    }

    /// Sends the open claim to a node, if its answer is missing.
    pub(super) fn ask_one(&self, context: &mut Context, node: Instance) {
        if self.is_open()
            && let Some(pending) = self.waiting.get(&node)
        {
            let term = self.current;
            let partitions = pending.partitions.and(&self.partitions);
            context.send(node, Message::Claim { term, partitions });
        }
    }

    /// Repeats the open claim if its answers are overdue.
    pub(super) fn ask_again(&mut self, context: &mut Context) {
        for pending in self.waiting.values_mut() {
            pending.without_matches.retain(|_, it| it.is_some());
        }
        let last = self.asked_at.max(self.received_at);
        if context.now.saturating_sub(last) >= CLAIM_RETRY_AFTER {
            self.ask(context);
        } else if context.now.saturating_sub(self.asked_at) >= self.busy_retry_after {
            self.busy_retry_after = self.busy_retry_after.saturating_mul(2);
            self.ask(context);
        }
    }

    /// Stops waiting for peers that have not answered this node's claim in time, but keeps asking
    /// them for their copies. The partitions are taken over on a later input, so that readers first
    /// learn that data may be missing.
    pub(super) fn check_overdue(&mut self, context: &mut Context, owned: &PartitionSet) {
        self.unanswered.retain(|(node, _), partitions| {
            *partitions = partitions.and(owned);
            context.mesh.live().contains(node) && !partitions.is_empty()
        });
        if self.remind_at <= context.now {
            self.resend_unanswered(context);
        }
        if self.is_open() && context.awake_time() >= self.heard_at + CLAIM_TIMEOUT {
            for (node, pending) in std::mem::take(&mut self.waiting) {
                context.decisions.note(|| {
                    let name = context.mesh.describe(node);
                    format!("values: goes on without the answer of {name} to the claim")
                });
                self.unanswered
                    .insert((node, self.current), pending.partitions);
            }
        }
    }

    fn resend_unanswered(&mut self, context: &mut Context) {
        for ((node, term), partitions) in self.unanswered.clone() {
            if context.mesh.is_answering(node) {
                self.remind_at = self.remind_at.max(context.now + CLAIM_RETRY_AFTER);
                context.send(node, Message::AskOffered(term, partitions));
            }
        }
    }

    /// Stops expecting copies from a peer that did not answer the claim with this term in time. The
    /// peer has now confirmed that it has sent them all.
    pub(super) fn handle_offered(&mut self, from: Instance, term: Term) {
        self.unanswered.remove(&(from, term));
    }

    /// Extends the wait for a peer's answer to this node's claim, because the peer has sent a piece
    /// of a copy. A piece that this node gets as a replica counts, too, because the answer is
    /// queued behind it.
    pub(super) fn note_piece(&mut self, context: &Context, from: Instance, is_offer: bool) {
        if self.waiting.contains_key(&from) {
            self.heard_at = context.awake_time();
            if is_offer {
                self.received_at = context.now;
            }
        }
    }

    /// A peer lets this node take over the `granted` partitions: it has sent its copies of them, or
    /// has none.
    pub(super) fn handle_granted(
        &mut self,
        context: &mut Context,
        from: Instance,
        term: Term,
        granted: &PartitionSet,
    ) {
        if term != self.current {
            return;
        }
        let Some(pending) = self.waiting.get_mut(&from) else {
            return;
        };
        self.received_at = context.now;
        self.heard_at = context.awake_time();
        pending.partitions.subtract(granted);
        if !pending.has_begun {
            pending.has_begun = true;
            pending.prioritize(context, from, &self.hurried);
        }
    }

    /// Asks the peers to send their copies of these partitions first, because reads or writes wait
    /// for them.
    pub(super) fn prioritize(
        &mut self,
        context: &mut Context,
        partitions: impl Iterator<Item = PartitionId>,
    ) {
        let mut new = PartitionSet::default();
        for partition in partitions {
            if self.hurried.insert(partition) {
                new.insert(partition);
            }
        }

        for (node, pending) in &self.waiting {
            if pending.has_begun {
                pending.prioritize(context, *node, &new);
            }
        }
    }

    /// Returns the claimed partitions in `among` for which no peer will still send a topic with
    /// `prefix`, so that a read need not wait for them. Asks the peers with outstanding copies
    /// about the prefix, unless they were asked before.
    pub(super) fn partitions_without(
        &mut self,
        context: &mut Context,
        prefix: &[u8],
        among: &PartitionSet,
    ) -> PartitionSet {
        let claimed = among.and(&self.partitions).without(&self.refused);
        let mut without_matches = claimed.clone();
        for (node, pending) in &mut self.waiting {
            let mut unknown = pending.partitions.and(&claimed);
            match pending.without_matches.get(prefix) {
                Some(Some(known)) => unknown.subtract(known),
                None if pending.has_begun && !unknown.is_empty() => {
                    if pending.without_matches.len() >= MAX_SEARCHES {
                        pending.without_matches.clear();
                    }
                    pending.without_matches.insert(prefix.to_vec(), None);
                    context.send(*node, Message::Search(self.current, prefix.to_vec()));
                }
                _ => {}
            }
            without_matches.subtract(&unknown);
        }

        // Keep the read waiting for partitions whose claim a peer has not answered in time. That
        // peer may have matching topics, and the warning about missing data may not be in effect
        // yet.
        for partitions in self.unanswered.values() {
            without_matches.subtract(partitions);
        }
        without_matches
    }

    /// Notes a peer's reply that its copies of the partitions `without_matches` have no topic with
    /// `prefix`. A read of that prefix need not wait for those copies.
    pub(super) fn handle_searched(
        &mut self,
        from: Instance,
        term: Term,
        prefix: Vec<u8>,
        without_matches: PartitionSet,
    ) {
        if term == self.current
            && let Some(pending) = self.waiting.get_mut(&from)
            && pending.without_matches.len() <= MAX_SEARCHES
        {
            pending
                .without_matches
                .insert(prefix, Some(without_matches));
        }
    }

    /// Notes a peer's final answer to a claim. The peer lets this node take over all claimed
    /// partitions except the `refused` ones.
    pub(super) fn handle_answer(
        &mut self,
        context: &mut Context,
        from: Instance,
        term: Term,
        refused: &PartitionSet,
    ) {
        if let Some(partitions) = self.unanswered.get_mut(&(from, term)) {
            *partitions = partitions.and(refused);
        }
        if term != self.current || self.waiting.remove(&from).is_none() {
            return;
        }
        self.received_at = context.now;
        self.heard_at = context.awake_time();

        context.decisions.note(|| {
            let name = context.mesh.name_of(from);
            let count = refused.len();
            format!("values: {name} has answered the claim {term}, and refuses {count} partitions")
        });
        for partition in refused.iter() {
            self.refused.insert(partition);
        }
    }

    /// Makes this node the owner of the claimed partitions that all peers have given up by now, and
    /// returns those partitions.
    pub(super) fn take_over(&mut self, context: &mut Context, copies: &mut Copies) -> PartitionSet {
        let Some(granted) = self.take_granted(context) else {
            return PartitionSet::default();
        };
        let granted = granted.and(&context.mine);
        invariant("a partition is not taken over twice", || {
            granted.and(copies.ownership().owned()).is_empty()
        });
        for partition in granted.iter() {
            self.note_term(copies.take_over(partition, self.current));
        }
        if !self.is_open() {
            context.decisions.note(|| {
                let owned = copies.ownership().owned().and(&context.mine).len();
                let assigned = context.mine.len();
                format!("values: the claim is over: owns {owned} of its {assigned} partitions")
            });
        }

        self.hurried.subtract(&granted);
        self.plan_retry(context, copies.ownership().owned());
        granted
    }

    /// Refused partitions must not wait until the other peers have sent all their copies. But a new
    /// claim restarts the answers of these peers, so the wait doubles while refusals continue.
    fn plan_retry(&mut self, context: &Context, owned: &PartitionSet) {
        if !self.is_open() {
            self.early_retries = 0;
            let is_complete = context.mine.is_subset(owned);
            self.retry_at = (!is_complete).then_some(context.now + REFUSED_CLAIM_RETRY_AFTER);
        } else if self.retry_at.is_none() && self.is_refused() {
            let factor = 1 << self.early_retries.min(MAX_DOUBLINGS);
            self.retry_at = Some(context.now + REFUSED_CLAIM_RETRY_AFTER * factor);
        }
    }

    fn is_refused(&self) -> bool {
        !self.refused.and(&self.partitions).is_empty()
    }

    /// Removes from the claim the partitions that all live peers have given up, and returns them.
    /// Ends the claim if all peers have answered. Returns `None` if no claim is in progress.
    fn take_granted(&mut self, context: &Context) -> Option<PartitionSet> {
        self.waiting
            .retain(|node, _| context.mesh.live().contains(node));
        if self.partitions.is_empty() {
            return None;
        }
        let mut granted = self.partitions.without(&self.refused);
        for pending in self.waiting.values() {
            granted.subtract(&pending.partitions);
        }
        if self.waiting.is_empty() {
            self.cancel()
        } else {
            self.partitions.subtract(&granted)
        }
        Some(granted)
    }

    /// Adds a wait for each peer whose answer to a claim is missing.
    pub(super) fn list_waits(&self, context: &Context, waits: &mut Vec<Wait>) {
        for (node, pending) in self.waiting.iter().filter(|_| self.is_open()) {
            let name = context.mesh.describe(*node);
            let text = format!("values: the claim waits for the answer and the copies of {name}");
            waits.push(Wait::at(pending.partitions.len() as u64, text));
        }
        for (node, _) in self.unanswered.keys() {
            let name = context.mesh.describe(*node);
            let text = format!("values: {name} may still have copies, because it missed a claim");
            waits.push(Wait::new(text));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.retry_at
    }

    /// Whether it is time to claim again the partitions that a peer has refused to give up. Clears
    /// that timer if so, and gives up the open claim: a refused copy may have moved to a peer that
    /// has already granted its partition, so all must be asked again.
    pub(super) fn take_retry(&mut self, now: Time) -> bool {
        let is_due = self.retry_at.take_if(|at| *at <= now).is_some();
        if is_due && self.is_refused() {
            self.early_retries += 1;
            self.cancel();
        }
        is_due
    }
}

impl PendingAnswer {
    fn prioritize(&self, context: &mut Context, node: Instance, wanted: &PartitionSet) {
        let wanted = wanted.and(&self.partitions);
        if !wanted.is_empty() {
            context.send(node, Message::Hurry(wanted));
        }
    }
}
