//! What the live members have announced about themselves.

use std::collections::BTreeSet;

use zmesh_gossip::{Member, Role, Standby, State};

use crate::mesh::{Instance, Topology};

/// The gossip records of the live members in one topology.
#[derive(Debug)]
pub(super) struct Members {
    own_role: Role,
    is_deaf: bool,
    others: Vec<(Instance, Member)>,
}

impl Members {
    pub(super) fn of(topology: &Topology) -> Self {
        let own = Member::decode(&topology.record);
        let others = topology
            .peers
            .iter()
            .filter_map(|it| Some((it.instance, Member::decode(&it.record).ok()?)));
        Self {
            is_deaf: own.as_ref().is_ok_and(Member::is_deaf),
            own_role: own.map(|it| it.role()).unwrap_or_default(),
            others: others.collect(),
        }
    }

    pub(super) fn own_role(&self) -> Role {
        self.own_role
    }

    /// Whether no gossip reaches this node. Its knowledge of the other members is then outdated.
    pub(super) fn is_deaf(&self) -> bool {
        self.is_deaf
    }

    pub(super) fn others(&self) -> impl Iterator<Item = Instance> {
        self.others.iter().map(|(instance, _)| *instance)
    }

    /// Whether any other member is alive and not suspected.
    pub(super) fn is_any_alive(&self) -> bool {
        self.others.iter().any(|(_, it)| it.state == State::Alive)
    }

    /// Counts the other members that should be able to link to this node: they are alive or their
    /// gossip is still `heard`, and they do not report themselves unreachable.
    pub(super) fn count_linkable(&self, heard: &BTreeSet<Instance>) -> usize {
        let mut all = heard.clone();
        for (instance, member) in &self.others {
            if member.role().reason == Some(Standby::Unreachable) {
                all.remove(instance);
            } else if member.state == State::Alive {
                all.insert(*instance);
            }
        }
        all.len()
    }

    /// Counts the other members that keep running: they are live or their gossip is still `heard`,
    /// and they have not announced a drain.
    pub(super) fn count_running(&self, heard: impl Iterator<Item = Instance>) -> usize {
        let mut all: BTreeSet<Instance> = heard.collect();
        for (instance, member) in &self.others {
            if member.leaving {
                all.remove(instance);
            } else {
                all.insert(*instance);
            }
        }
        all.len()
    }

    /// The other members that have joined and are not draining, with their roles. Each owns
    /// partitions, or is on standby and would own them as a last resort.
    pub(super) fn staying(&self) -> impl Iterator<Item = (Instance, Role)> {
        self.others
            .iter()
            .filter(|(_, it)| !it.leaving)
            .map(|(instance, it)| (*instance, it.role()))
            .filter(|(_, role)| role.owns || role.reason.is_some())
    }

    /// The other draining members that have not yet announced that their hand-off is complete.
    pub(super) fn handing_off(&self) -> impl Iterator<Item = Instance> {
        self.others
            .iter()
            .filter(|(_, member)| member.leaving && !member.has_handed_off())
            .map(|(instance, _)| *instance)
    }
}
