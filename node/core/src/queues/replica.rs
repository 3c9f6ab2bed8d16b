//! Replicas of other nodes' queues, from which a new owner continues if the old one dies.

mod spares;

use std::collections::{BTreeMap, HashSet};

use bincode::serde::Compat;
use bytes::Bytes;

use self::spares::Spares;
use super::context::{Context, PeerQueue};
use super::copy::{Former, Ids, QueueCopy, Store};
use super::sequences::ChangeSeq;
use super::timers::REPLICA_ORPHANED_AFTER;
use crate::copies::Amount;
use crate::mesh::{Instance, Time};
use crate::settings::Scope;
use crate::wire::queues::{Change, Piece, ReportedTask};

/// The special number with which a node acks a change if it has no replica of the queue. The owner
/// then replicates the whole queue anew.
pub(super) const NO_REPLICA: ChangeSeq = ChangeSeq::ZERO;

/// The special number with which a node acks that it has removed a replica, as the owner has
/// requested.
pub(super) const FORGOTTEN: ChangeSeq = ChangeSeq::MAX;

/// When a reconnected worker lists the tasks that it is still running, at most this many of them
/// are looked up in each replica. That bounds the CPU time, because a node can have thousands of
/// replicas.
const MAX_RECLAIMS: usize = 256;

/// The replica of one queue.
///
/// **Invariant:** the replica has applied all of its owner's changes up to `seq`, and acks no later
/// change. When the owner restarts the replication, the replica keeps its old tasks until the new
/// backfill is complete.
#[derive(Debug, Default)]
struct Replica {
    copy: QueueCopy,
    /// Whether the owner has sent all its tasks.
    is_complete: bool,
    /// The sequence number of the owner's last change that this replica has applied, and when that
    /// change arrived.
    seq: ChangeSeq,
    changed_at: Time,
    /// The tasks from before the owner last restarted the replication. They stay in case the owner
    /// dies before the replica is complete again.
    former: Former,
    /// Whether this node has answered any of the owner's changes for this replica. It ensures that
    /// the owner is told only once that the replica is missing ([`NO_REPLICA`]).
    is_reported: bool,
}

/// All replicas at this node, by owner and queue.
#[derive(Debug, Default)]
pub(super) struct Replicas {
    queues: BTreeMap<PeerQueue, Replica>,
    spares: Spares,
}

impl Replicas {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.spares.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        let former = self
            .queues
            .values()
            .flat_map(|it| it.former.stores())
            .map(Store::bytes);
        let current = self.queues.values().map(|it| it.copy.bytes());
        current.chain(former).sum::<usize>() + self.spares.bytes()
    }

    pub(super) fn copies(&self) -> impl Iterator<Item = &QueueCopy> {
        self.queues.values().map(|it| &it.copy)
    }

    pub(super) fn amount(&self) -> Amount {
        self.queues.values().map(Replica::amount).sum()
    }

    pub(super) fn spares(&self) -> &Spares {
        &self.spares
    }

    pub(super) fn spares_mut(&mut self) -> &mut Spares {
        &mut self.spares
    }

    /// Continues the stepwise work of dropping unneeded replicas and reading promoted ones. Returns
    /// a queue's name and the next piece of its promoted replica, for the caller to merge into this
    /// node's own queue. `None` if the work or the current step is over.
    pub(super) fn advance_spares(&mut self, context: &mut Context) -> Option<(Bytes, Piece)> {
        let replica_of = |owner, queue: &Bytes| {
            Some(&self.queues.get(&PeerQueue::new(owner, queue.clone()))?.copy)
        };
        self.spares.advance(context, replica_of)
    }

    pub(super) fn is_complete(&self, key: &PeerQueue) -> bool {
        self.queues.get(key).is_some_and(|it| it.is_complete)
    }

    /// Makes this node's replicas of a queue stop telling other nodes which task bodies they have,
    /// so that those nodes send every body. Called when a sender has omitted a body that this node
    /// lacks.
    pub(super) fn clear_held(&mut self, queue: &Bytes) {
        for (_, replica) in self.queues.iter_mut().filter(|(key, _)| key.queue == queue) {
            replica.copy.store.clear_held();
            replica.former.clear_held();
        }
        self.spares.clear_held(queue);
    }

    /// The finished task ids and idempotency keys of all replicas, so that the caller can expire
    /// old ones.
    pub(super) fn ids(&mut self) -> impl Iterator<Item = (&Bytes, Ids<'_>)> {
        self.queues
            .iter_mut()
            .map(|(key, it)| (&key.queue, it.copy.ids()))
    }

    /// This node's replicas of a queue, from any owner. Each comes with the tasks that it had
    /// before its owner restarted the replication.
    pub(super) fn of_queue(&self, queue: &Bytes) -> Vec<(&QueueCopy, &Former)> {
        let next_owner = |from: u64| {
            self.queues
                .range(PeerQueue::new(Instance(from), Bytes::new())..)
                .next()
                .map(|(key, _)| key.node)
        };
        let owners = std::iter::successors(next_owner(0), |it| next_owner(it.0.checked_add(1)?));
        owners
            .filter_map(|owner| self.queues.get(&PeerQueue::new(owner, queue.clone())))
            .map(|it| (&it.copy, &it.former))
            .collect()
    }

    /// Notes in the replicas that a reconnected worker is still running the `reclaimed` tasks. If
    /// the queue's owner has died, the next owner then reserves these tasks for the worker instead
    /// of redelivering them. `scope` limits the queues that the worker may use.
    pub(super) fn note_reclaims(
        &mut self,
        context: &Context,
        scope: Option<&Scope>,
        reclaimed: &[ReportedTask],
    ) {
        let replicas = self
            .queues
            .iter_mut()
            .filter(|(_, it)| it.copy.store.len() > 0);
        for (PeerQueue { queue, .. }, replica) in replicas {
            if scope.is_some_and(|it| !it.allows(queue)) {
                continue;
            }
            for task in reclaimed.iter().take(MAX_RECLAIMS) {
                replica.copy.note_reclaim(*task, context.now);
            }
        }
    }

    /// Whether this node has a replica whose owner has died or left, or is still merging such a
    /// replica into its own queues.
    pub(super) fn has_orphans(&self, context: &Context) -> bool {
        let mut owners = self.queues.keys().map(|key| key.node);
        owners.any(|owner| !context.mesh.is_live(owner))
            || self.spares.unmerged_amounts().next().is_some()
    }

    /// Whether this node has no replicas left, so that no owner depends on it. An owner lets this
    /// node remove a replica once the new replica at another node is complete.
    pub(super) fn are_released(&self) -> bool {
        self.queues.is_empty() && self.spares.is_empty()
    }

    /// The owner and the queue of each replica.
    pub(super) fn keys(&self) -> impl Iterator<Item = &PeerQueue> {
        self.queues.keys()
    }

    /// Whether this node still has tasks of a queue in a replica from a former owner.
    pub(super) fn has_former(&self, context: &Context, queue: &Bytes) -> bool {
        let owner = context.owner_of(queue);
        let mut all = self.queues.iter();
        all.any(|(key, it)| key.queue == queue && key.node != owner && it.amount().items > 0)
            || self.spares.is_merging(queue)
    }

    /// Whether this node still has tasks of a queue in a replica whose owner has gone. That owner
    /// cannot answer for these tasks.
    pub(super) fn has_orphan(&self, context: &Context, queue: &Bytes) -> bool {
        let mut replicas = self.queues.iter().filter(|(key, _)| key.queue == queue);
        replicas.any(|(key, it)| !context.mesh.is_live(key.node) && it.amount().items > 0)
            || self.spares.is_merging(queue)
    }

    /// The number of tasks in this node's replicas whose owners cannot be reached. This node may
    /// have the only copy of these tasks.
    pub(super) fn tasks_at_risk(&self, context: &Context) -> usize {
        let at_risk = self
            .queues
            .iter()
            .filter(|(key, _)| !context.mesh.is_reachable(key.node));
        let merging = self.spares.unmerged_amounts().map(|(_, amount)| amount);
        at_risk
            .map(|(_, it)| it.amount())
            .chain(merging)
            .sum::<Amount>()
            .items
    }

    /// Handles a new session to `peer`. Repeats the latest ack for each replica of that peer's
    /// queues, because acks may have been lost with the old session.
    pub(super) fn handle_link_up(&self, context: &mut Context, peer: Instance) {
        for (key, replica) in self.queues.iter().filter(|(key, _)| key.node == peer) {
            confirm(context, key.clone(), replica.seq);
        }
        context.wake_link(peer);
    }

    /// Handles an owner's list of the queues of which this node should have replicas, and reports
    /// those that are missing. Unlisted replicas from that owner are promoted, not dropped: the
    /// owner may have given them up because it considered this node dead, and may have no other
    /// replica.
    pub(super) fn handle_list(
        &mut self,
        context: &mut Context,
        from: Instance,
        queues: &[Compat<Bytes>],
    ) {
        let listed: HashSet<&Bytes> = queues.iter().map(|it| &it.0).collect();
        self.promote(|key, _| key.node == from && !listed.contains(&key.queue));
        for Compat(queue) in queues {
            let key = PeerQueue::new(from, queue.clone());
            if !self.queues.contains_key(&key) {
                context.ack_replicated(key, NO_REPLICA);
            }
        }
        context.wake_link(from);
    }

    /// Applies an owner's change number `seq` to a replica, and acks it. `after` is the number of
    /// the previous change. If the replica is not at that number, the change is not applied, unless
    /// it restarts or removes the replica.
    pub(super) fn handle_change(
        &mut self,
        context: &mut Context,
        key: PeerQueue,
        after: ChangeSeq,
        seq: ChangeSeq,
        change: &Change,
    ) {
        let ack = if matches!(change, Change::Forget) {
            let replica = self.queues.remove(&key).unwrap_or_default();
            context.note_change(key.node, &key.queue, change, &replica.copy);
            self.spares
                .release(context, key.clone(), replica.copy, replica.former);
            FORGOTTEN
        } else {
            let replica = self.queues.entry(key.clone()).or_default();
            if matches!(change, Change::Reset) || after == replica.seq {
                replica.apply(context, &key, change);
                replica.seq = seq;
                if replica.is_complete && !replica.former.stores().is_empty() {
                    let former = std::mem::take(&mut replica.former);
                    self.spares
                        .release(context, key.clone(), QueueCopy::default(), former);
                }
            } else if replica.seq != NO_REPLICA || replica.is_reported {
                return;
            }

            // Remember that the owner has been answered, so that further changes for a missing
            // replica do not each get the ack `NO_REPLICA`. A replica is missing if this node has
            // promoted it, because it considered the owner dead.
            replica.is_reported = true;
            replica.seq
        };
        confirm(context, key, ack);
        context.start_ticking();
    }

    /// Tells the owner to replicate the queue anew, because its change has omitted task bodies that
    /// this node does not have.
    pub(super) fn refuse_change(&mut self, context: &mut Context, key: PeerQueue) {
        let replica = self.queues.entry(key.clone()).or_default();
        if replica.seq != NO_REPLICA || !replica.is_reported {
            replica.seq = NO_REPLICA;
            replica.is_reported = true;
            confirm(context, key, NO_REPLICA);
        }
    }

    /// Promotes the replicas of owners that have just gone.
    pub(super) fn promote_of(&mut self, gone: &[Instance]) {
        self.promote(|key, _| gone.contains(&key.node))
    }

    /// Promotes the replicas that an owner has sent after gossip declared it dead, once that owner
    /// has fallen silent. An owner that still answers may deliver the same tasks itself, without
    /// marking them as possible duplicates.
    pub(super) fn promote_orphans(&mut self, context: &Context) {
        let mesh = &context.mesh;
        self.promote(|key, replica| {
            let is_quiet = context.now >= replica.changed_at + REPLICA_ORPHANED_AFTER;
            is_quiet && !mesh.is_live(key.node) && !mesh.is_answering(key.node)
        })
    }

    fn promote(&mut self, is_due: impl Fn(&PeerQueue, &Replica) -> bool) {
        let due: Vec<PeerQueue> = self
            .queues
            .iter()
            .filter(|(key, it)| is_due(key, it))
            .map(|(key, _)| key.clone())
            .collect();
        for key in due {
            if let Some(replica) = self.queues.remove(&key) {
                self.spares.promote(key.queue, replica.copy, replica.former);
            }
        }
    }
}

impl Replica {
    fn amount(&self) -> Amount {
        self.former
            .stores()
            .iter()
            .chain([&self.copy.store])
            .map(Store::amount)
            .sum()
    }

    fn apply(&mut self, context: &mut Context, key: &PeerQueue, change: &Change) {
        self.changed_at = context.now;
        context.note_change(key.node, &key.queue, change, &self.copy);
        match change {
            Change::Reset => {
                self.is_complete = false;
                self.former.take_from(&mut self.copy);
            }
            Change::Seen(_) => self.is_complete = true,
            Change::Merge(piece) | Change::Backlog(piece) => self.former.remove(piece.ids()),
            Change::Done(tasks) => self.former.remove(tasks.iter().copied()),
            _ => {}
        }
        self.copy.apply(change, context.now);
    }
}

/// Acks a replica's changes up to `seq`, unless this node considers the owner dead. In that case,
/// this node would not notice the owner's real death, so the owner must not rely on this replica.
/// Without the ack, the owner keeps its previous replica at another node. If the owner returns, the
/// ack is sent in the new session.
fn confirm(context: &mut Context, key: PeerQueue, seq: ChangeSeq) {
    if matches!(seq, NO_REPLICA | FORGOTTEN) || context.mesh.is_awaited(key.node) {
        context.ack_replicated(key, seq);
    }
}
