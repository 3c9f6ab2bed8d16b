//! This node's answers to the claims of new owners. It stops owning the claimed partitions at once.
//! When it has sent its copy of a partition, it *grants* it: it lets the new owner take over.

use std::collections::BTreeMap;

use super::context::Context;
use super::copies::Copies;
use super::fetches::MAX_HURRIED;
use super::offers::Offers;
use super::transfers::Purpose;
use crate::mesh::Instance;
use crate::wire::values::Message;
use crate::wire::{PartitionId, PartitionSet, Term};

/// The claims of new owners that this node has not answered completely.
///
/// Invariant: if this node has a copy of a claimed partition, it lets the new owner take over only
/// after sending that copy, in the same session. If the copy has gone to another node by then, it
/// refuses the claim for that partition.
#[derive(Debug, Default)]
pub(super) struct Answers {
    open: BTreeMap<Instance, Answer>,
    /// Each new owner's latest claim, while the answer waits for this node to load the values from
    /// its disk.
    deferred: BTreeMap<Instance, (Term, PartitionSet)>,
}

#[derive(Debug, Default)]
struct Answer {
    term: Term,
    /// The claimed partitions whose copies this node still has to send to the new owner.
    pending: PartitionSet,
    /// The claimed partitions whose copies are sent first, because reads or writes wait for them at
    /// the new owner.
    hurried: PartitionSet,
    refused: PartitionSet,
    /// The partitions that this node will grant in its next answer to the new owner's claim. `None`
    /// if no answer is due.
    granted: Option<PartitionSet>,
}

impl Answers {
    /// The partitions that a node cannot take over until it has this node's copies.
    pub(super) fn pending(&self, node: Instance) -> Option<&PartitionSet> {
        self.open.get(&node).map(|it| &it.pending)
    }

    pub(super) fn awaits(&self, node: Instance, partition: PartitionId) -> bool {
        self.pending(node).is_some_and(|it| it.contains(partition))
    }

    pub(super) fn is_hurried(&self, node: Instance, partition: PartitionId) -> bool {
        self.open
            .get(&node)
            .is_some_and(|it| it.hurried.contains(partition))
    }

    /// Puts a new owner's claim aside until this node has loaded the values from its disk. See
    /// [`Answers::take_deferred`].
    pub(super) fn defer(
        &mut self,
        context: &mut Context,
        from: Instance,
        term: Term,
        claimed: PartitionSet,
    ) {
        context.decisions.note(|| {
            let name = context.mesh.name_of(from);
            format!("values: answers the claim {term} of {name} only after loading the disk")
        });
        self.deferred
            .retain(|node, _| context.mesh.live().contains(node));
        self.deferred.insert(from, (term, claimed));
    }

    pub(super) fn take_deferred(&mut self) -> BTreeMap<Instance, (Term, PartitionSet)> {
        std::mem::take(&mut self.deferred)
    }

    /// Gives up the partitions that the new owner `from` claims, and queues this node's copies for
    /// it. Refuses a partition that this node stores or owns if this node's ring does not assign it
    /// to `from`.
    pub(super) fn handle_claim(
        &mut self,
        context: &mut Context,
        copies: &mut Copies,
        offers: &mut Offers,
        from: Instance,
        term: Term,
        claimed: &PartitionSet,
    ) {
        if context.has_queued_answer(from, term) {
            return;
        }
        if let Some(answer) = self.open.get_mut(&from).filter(|it| it.term == term) {
            return answer.handle_repeated_claim(context, from);
        }

        let mut answer = Answer {
            term,
            ..Answer::default()
        };
        for partition in claimed.iter() {
            if holds(context, copies, partition) && context.heir_of(partition) != Some(from) {
                answer.refused.insert(partition);
                continue;
            }
            copies.yield_to(partition, from, term);
            if copies.log(partition).is_some() {
                offers.offer(context, copies, partition, from);
                answer.pending.insert(partition);
            }
        }

        context.decisions.note(|| {
            format!(
                "values: {} claims {} partitions in term {term}: this node sends {} copies, and \
                 refuses {} partitions that its ring assigns otherwise",
                context.mesh.name_of(from),
                claimed.len(),
                answer.pending.len(),
                answer.refused.len(),
            )
        });
        answer.granted = Some(claimed.without(&answer.refused).without(&answer.pending));
        self.open.insert(from, answer);
    }

    /// Allows the new owner `to` to take over a claimed partition. Call it when this node's copy of
    /// the partition has been sent to `to`.
    pub(super) fn grant(&mut self, to: Instance, partition: PartitionId) {
        if let Some(answer) = self.open.get_mut(&to)
            && answer.pending.remove(partition)
        {
            answer.granted.get_or_insert_default().insert(partition);
        }
    }

    /// Refuses the claim of `to` for one partition. Call it when this node will not send its copy
    /// to `to` after all, for example because the ring has changed.
    pub(super) fn refuse(&mut self, to: Instance, partition: PartitionId) {
        if let Some(answer) = self.open.get_mut(&to)
            && answer.pending.remove(partition)
        {
            answer.refused.insert(partition);
            answer.granted.get_or_insert_default();
        }
    }

    /// Sends this node's copies of the `wanted` partitions before its other copies, because reads
    /// or writes wait for them at the new owner `from`.
    pub(super) fn prioritize(
        &mut self,
        context: &mut Context,
        from: Instance,
        wanted: &PartitionSet,
    ) {
        if let Some(answer) = self.open.get_mut(&from) {
            for partition in wanted.and(&answer.pending).iter() {
                answer.hurried.insert(partition);
                context
                    .transfers
                    .prioritize(from, Purpose::Offer(partition));
            }
        }
    }

    /// Tells a new owner which of the copies that it awaits from this node have no topic with
    /// `prefix`, so that a read of that prefix need not wait for them. If only a few copies have
    /// such topics, sends those first.
    pub(super) fn handle_search(
        &mut self,
        context: &mut Context,
        copies: &Copies,
        from: Instance,
        term: Term,
        prefix: Vec<u8>,
    ) {
        let Some(answer) = self.open.get(&from).filter(|it| it.term == term) else {
            return;
        };
        let (found, _) = copies.values().partitions_with(&prefix, &answer.pending);
        let mut without_matches = answer.pending.without(&found).without(&context.mine);
        without_matches.subtract(copies.ownership().lacking());
        // Leave out the partitions whose copy this node has handed off meanwhile. They look empty
        // here, but another node may have matching topics.
        let without_matches = without_matches
            .iter()
            .filter(|it| copies.log(*it).is_some());
        context.send(
            from,
            Message::Searched(term, prefix, without_matches.collect()),
        );
        if found.len() <= MAX_HURRIED {
            self.prioritize(context, from, &found);
        }
    }

    /// Tells each new owner which claimed partitions have become ready for it to take over. Sends
    /// the final answer to its claim once all of this node's copies for it are sent.
    pub(super) fn send(&mut self, context: &mut Context) {
        if self.open.is_empty() {
            return;
        }
        self.open.retain(|to, answer| {
            let term = answer.term;
            let Some(granted) = answer.granted.take() else {
                return true;
            };
            if answer.pending.is_empty() {
                let refused = std::mem::take(&mut answer.refused);
                context.reply(*to, Message::Claimed { term, refused });
                return false;
            }
            if context.mesh.live().contains(to) {
                context.send(*to, Message::Granted(term, granted));
            }
            true
        });
    }

    /// Stops answering the claims of the nodes for which `keep` is false. A node that still needs
    /// an answer repeats its claim.
    pub(super) fn retain(&mut self, keep: impl Fn(Instance) -> bool) {
        self.open.retain(|node, _| keep(*node));
    }
}

impl Answer {
    /// Handles a new owner's repeated claim. Schedules a reply, to show that this node is not cut
    /// off. Also queues the outstanding copies again: this node may have sent only a copy's digest,
    /// and the owner's reply to that may be lost.
    fn handle_repeated_claim(&mut self, context: &mut Context, to: Instance) {
        if context.is_sending_copies(to) {
            return;
        }
        self.granted.get_or_insert_default();
        for purpose in self.pending.iter().map(Purpose::Offer) {
            if !context.transfers.contains(to, purpose) {
                context.transfers.add(to, purpose);
            }
        }
        for purpose in self.hurried.and(&self.pending).iter().map(Purpose::Offer) {
            context.transfers.prioritize(to, purpose);
        }
    }
}

/// Whether this node has a copy of a partition, owns it, or is its owner in the ring.
fn holds(context: &Context, copies: &Copies, partition: PartitionId) -> bool {
    copies.log(partition).is_some() || copies.owns(partition) || context.mine.contains(partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_for_which_an_operation_waits_stays_first_when_the_claim_is_repeated() {
        let (mut context, to) = (Context::new(Instance(1)), Instance(2));
        let mut answer = Answer {
            pending: (0..10).map(PartitionId::new).collect(),
            hurried: [PartitionId::new(7)].into_iter().collect(),
            ..Answer::default()
        };
        answer.handle_repeated_claim(&mut context, to);
        assert_eq!(
            context.transfers.take(to).map(|it| it.0),
            Some(Purpose::Offer(PartitionId::new(7)))
        );
    }
}
