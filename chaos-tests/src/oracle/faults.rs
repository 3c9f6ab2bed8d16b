//! What the harness has done, and what the manual concludes from it for all patterns.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{History, Id, Node, Sent, Time};

/// Nodes keep messages for each other for 20 s. After a cut of this length, they have the rest of
/// that time to connect again.
pub const SHORT_CUT: Time = Time::from_secs(15);

/// The class of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Effect {
    /// A node starts.
    Join,
    /// A node drains.
    Drain,
    /// A worker disconnects, or leaves its group.
    Churn,
    /// A connection is reset, or a disk is slow or full.
    Delay,
    /// A node ends without a complete drain.
    Crash,
    /// A node hangs, or is very slow.
    Pause,
    /// Several nodes are down, or only one runs.
    Outage,
    /// Running nodes may not reach each other.
    Cut,
    /// A clock jumps, or a node starts while clocks differ.
    Clock,
}

/// With these, a node may serve without knowing what another one has done.
pub const APART: &[Effect] = &[Effect::Pause, Effect::Outage, Effect::Cut];

/// Something that the harness has done.
#[derive(Clone, Debug, Deserialize)]
pub struct Fault {
    /// Its class.
    pub effect: Effect,
    /// The nodes that it hits, or one side of a cut. Without any, it can hit all.
    pub nodes: Vec<Node>,
    /// Its beginning.
    pub from: Time,
    /// When it was over, and the mesh had had the time to repair everything.
    pub until: Time,
    /// Whether a cut or a pause can exceed [`SHORT_CUT`], or the memory for unsent messages.
    pub is_long: bool,
}

/// The end of a node or of a zone, unless that was a drain in a healthy mesh.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Death {
    /// Its time.
    pub at: Time,
    /// Whether no disk returns with its data.
    pub loses_data: bool,
    /// Whether its host has failed, so that no connection was closed.
    pub is_silent: bool,
    /// The nodes whose disks are destroyed.
    pub lost_disks: Vec<Node>,
    /// The tasks that it had, and that no other memory and no disk had.
    pub tasks: BTreeSet<Id>,
    /// The same for writes.
    pub writes: BTreeSet<Id>,
}

impl Fault {
    pub(super) fn may_hit(&self, node: Node) -> bool {
        self.nodes.is_empty() || self.nodes.contains(&node)
    }

    /// Whether it can keep a message from a node. A topic with one order passes its owner, which
    /// can be any node.
    pub(super) fn is_between(&self, sent: &Sent, node: Node) -> bool {
        sent.is_ordered || sent.nodes.iter().any(|it| self.separates(*it, node))
    }

    pub(super) fn separates(&self, one: Node, other: Node) -> bool {
        let is_across = self.nodes.contains(&one) != self.nodes.contains(&other);
        one != other && (self.nodes.is_empty() || is_across)
    }
}

impl History {
    /// Whether a fault of these classes was under way or not yet repaired, at any time of a period.
    pub fn had(&self, effects: &[Effect], from: Time, to: Time) -> bool {
        self.faults_in(effects, from, to).next().is_some()
    }

    /// The same for faults of these nodes.
    pub(super) fn has_hit(&self, nodes: &[Node], effects: &[Effect], from: Time, to: Time) -> bool {
        let mut faults = self.faults_in(effects, from, to);
        faults.any(|it| it.nodes.iter().any(|node| nodes.contains(node)))
    }

    pub(super) fn faults_in(
        &self,
        effects: &[Effect],
        from: Time,
        to: Time,
    ) -> impl Iterator<Item = &Fault> {
        let faults = self.faults.iter();
        faults.filter(move |it| it.from <= to && from <= it.until && effects.contains(&it.effect))
    }

    /// When the faults of a moment were repaired, or that moment if it had none.
    fn repaired(&self, at: Time) -> Time {
        let faults = self.faults.iter();
        let faults = faults.filter(|it| it.from <= at && it.effect != Effect::Churn);
        faults.fold(at, |end, it| end.max(it.until))
    }

    /// When something that is sent at this time has arrived, if it ever does.
    pub(super) fn arrival(&self, at: Time) -> Time {
        self.repaired(at.saturating_add(self.transit))
    }

    /// When no attempt is on its way any more. The last one can wait for room until its answer.
    pub(super) fn last_arrival(&self, sent: &Sent) -> Time {
        self.arrival(sent.last_attempt().max(sent.answered.unwrap_or_default()))
    }

    /// When the mesh has taken something at the latest, if it ever does.
    pub(super) fn taken(&self, sent: &Sent) -> Time {
        sent.acked
            .unwrap_or_else(|| self.arrival(sent.last_attempt()))
    }

    /// Whether the manual's promise covers the whole run, so that nothing acked may be lost.
    pub fn is_within_promise(&self) -> bool {
        self.min_copies > 1 && !self.deaths.iter().any(|it| self.breaks_promise(it))
    }

    /// Acked data survives the loss of one node's data at a time, with time to repair. With
    /// `min-copies = 1`, a node that is apart from all others can have the only copy.
    pub(super) fn breaks_promise(&self, death: &Death) -> bool {
        let deaths = self.deaths.iter().filter(|it| it.loses_data);
        let losses = deaths.filter(|it| it.at <= death.at && death.at <= self.repaired(it.at));
        let may_be_alone = self.min_copies < 2 && self.had(APART, death.at, death.at);
        losses.count() > usize::from(!may_be_alone)
    }

    /// Whether the promise was broken in a period. The ids of what is finished can be lost then.
    pub(super) fn was_promise_broken(&self, from: Time, to: Time) -> bool {
        let mut deaths = self.deaths.iter();
        deaths.any(|it| (from..=to).contains(&it.at) && self.breaks_promise(it))
    }

    /// Whether the origin of a message may not have known a subscription at another node, or may
    /// have given that node up in a long fault that `is_too_long`.
    pub(super) fn may_skip(
        &self,
        sent: &Sent,
        (node, ready): (Node, Time),
        is_too_long: impl Fn(&Fault) -> bool,
    ) -> bool {
        let (from, to) = (sent.at, self.arrival(sent.last_attempt()));
        let is_new = from <= self.repaired(ready);
        let has_joined = self.has_hit(&sent.nodes, &[Effect::Join], from, to)
            || self.has_hit(&[node], &[Effect::Join], from, to);
        // A node that was only paused waits for the current subscriptions.
        self.faults_in(APART, from, to).any(|it| {
            let is_given_up = it.is_long && is_too_long(it);
            it.is_between(sent, node)
                && (is_given_up || has_joined || is_new && it.effect != Effect::Pause)
        })
    }
}
