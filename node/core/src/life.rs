//! The life of a node: it joins, owns partitions while it works, and drains.
//!
//! A driver passes each topology to [`Life::handle_topology`]. After that, and after each timeout,
//! it calls [`Life::poll`] until that returns nothing.

mod drain;
mod fitness;
mod members;
mod steps;
mod timers;

use zmesh_gossip::{Role, Standby};

use self::drain::Drain;
pub use self::drain::{Abandoned, Connections, Unmoved};
pub use self::fitness::Reach;
use self::fitness::{DEAF, Fitness};
use self::members::Members;
pub use self::steps::{Act, Facts, RUNNING_JOBS, Steps};
pub use self::timers::JOIN_TIMEOUT;
use self::timers::{FITNESS_CHECK_EVERY, PROGRESS_CHECK_EVERY};
use crate::core::{Core, Input};
use crate::mesh::{Awake, Instance, Time, Topology};

/// An event that the driver must act on or report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The node has joined.
    Joined {
        /// Whether all members answered this node's greeting before the join timeout.
        is_complete: bool,
    },
    /// This node's role has changed: whether it owns partitions, and if not, why. The driver must
    /// announce the new role by gossip.
    Role {
        /// This node's role before the change.
        old: Role,
        /// This node's new role, which the driver must announce by gossip.
        new: Role,
    },
    /// The node accepts clients from now on.
    Ready,
    /// The drain has advanced, and the driver must carry out this action.
    Drain(Act),
    /// The topic rules in [`Life::rules`] have changed. The driver must announce them by gossip.
    Rules,
}

#[derive(Debug)]
enum Phase {
    /// The node waits until gossip has joined the mesh, and the data on its disk is restored.
    Starting,
    /// The node has waited since this time for the members to send their subscriptions.
    Greeting(Awake),
    /// The node has joined, and waits until it appears in the ring. A node that will own no
    /// partitions waits until gossip shows that role instead.
    Joined,
    Running,
    Draining(Drain),
}

/// Decides when a node joins, whether it owns partitions, and when it has drained.
///
/// Invariant: the phases only advance, and a node owns nothing before it has joined.
#[derive(Debug)]
pub struct Life {
    phase: Phase,
    /// The members' gossip records, or `None` until gossip has joined.
    members: Option<Members>,
    fitness: Fitness,
    /// The role that this node has last announced by gossip: whether it owns partitions, and if
    /// not, why.
    role: Role,
    /// The encoded topic rules that this node has last announced by gossip.
    rules: Vec<u8>,
    /// What the drain had not handed off at its last step. Later news of members changes nothing.
    unmoved_at_end: Option<Unmoved>,
    check_at: Time,
}

impl Life {
    /// Creates the state of a node that has just started. `is_weightless` means that the node's
    /// weight is 0, so it owns partitions only as a last resort.
    pub fn new(is_weightless: bool) -> Self {
        Self {
            phase: Phase::Starting,
            members: None,
            fitness: Fitness::new(is_weightless),
            role: Role::default(),
            rules: Vec::new(),
            unmoved_at_end: None,
            check_at: Time::ZERO,
        }
    }

    /// Notes a new view of the members, and passes it on to the core. Call it only after gossip has
    /// joined the mesh.
    pub fn handle_topology(&mut self, core: &mut Core, mut topology: Topology, now: Time) {
        let members = Members::of(&topology);
        let is_unreachable = members.own_role().reason == Some(Standby::Unreachable);
        if is_unreachable && core.mesh().is_draining() && core.mesh().has_intact_disk() {
            // Nobody can link to this node, so drain as if it were alone, and leave the data on its
            // disk. The peers count this node as dead, and would confirm no hand-off.
            topology.isolate(core.mesh().me());
        }

        if self.members.is_none() {
            self.role = members.own_role();
            self.fitness.inherit(self.role.returns, now);
        }

        match (self.is_deaf(), members.is_deaf()) {
            (false, true) => core.base.patterns.router.announce(DEAF),
            (true, false) => core.base.patterns.router.retract(DEAF),
            _ => {}
        }

        self.members = Some(members);
        self.check_at = now;
        core.handle(Input::Topology(topology), now);
    }

    /// Stores what [`Dialing::review`](crate::dialing::Dialing::review) has found out about this
    /// node's broken links and its self-test. The node judges from it whether it should own data.
    pub fn handle_reach(&mut self, reach: Reach) {
        self.fitness.reach = reach;
    }

    /// Begins to drain this node. The driver must announce by gossip that the node is leaving, and
    /// end the process after `timeout` at the latest.
    pub fn leave(&mut self, core: &mut Core, timeout: Time, now: Time) {
        if !matches!(self.phase, Phase::Draining(_)) {
            self.phase = Phase::Draining(Drain::begin(core, timeout, now));
            self.check_at = now;
        }
    }

    /// The latest time at which the driver must call [`Life::poll`]. The driver must also call it
    /// after each timeout of the core.
    pub fn next_deadline(&self) -> Time {
        match &self.phase {
            Phase::Starting if self.members.is_none() => Time::MAX,
            Phase::Running => Time::MAX,
            _ => self.check_at,
        }
    }

    /// Advances this node's join or drain, checks whether it should own data, and returns the next
    /// event. The driver must take all outputs of the core before it calls this again.
    pub fn poll(
        &mut self,
        core: &mut Core,
        connections: impl FnOnce(&Core) -> Connections,
        now: Time,
    ) -> Option<Event> {
        if now < self.check_at {
            return None;
        }

        let news = self
            .review_role(core, now)
            .or_else(|| self.review_rules(core));
        let event = news.or_else(|| match &mut self.phase {
            Phase::Draining(drain) => {
                let members = self.members.as_ref();
                let connections = connections(core);
                let act = drain.advance(core, members, connections, now);
                act.map(Event::Drain)
            }
            _ => self.advance_join(core, now),
        });
        if event == Some(Event::Drain(Act::Leave)) {
            self.unmoved_at_end = Some(self.unmoved(core));
        }

        self.check_at = match (&self.phase, event) {
            (_, Some(_)) => now,
            (Phase::Running, None) => now + FITNESS_CHECK_EVERY,
            (_, None) => now + PROGRESS_CHECK_EVERY,
        };
        event
    }

    /// The encoded topic rules to put into this node's gossip record, for members that cannot get
    /// them over a link. Empty while this node has links to all members.
    pub fn rules(&self) -> &[u8] {
        &self.rules
    }

    /// Whether no gossip reaches this node, although its links work.
    pub fn is_deaf(&self) -> bool {
        self.members.as_ref().is_some_and(Members::is_deaf)
    }

    /// What a draining node waits for, as text.
    pub fn waits_for(&self) -> &'static str {
        match &self.phase {
            Phase::Draining(drain) => drain.waits_for(),
            _ => "",
        }
    }

    /// Whether this node's drain waits for the hand-off of another draining node.
    pub fn awaits(&self, other: Instance) -> bool {
        matches!(&self.phase, Phase::Draining(drain) if drain.awaits(other))
    }

    /// What a draining node leaves unfinished if it ends now.
    pub fn abandoned(&self, core: &Core) -> Abandoned {
        match &self.phase {
            Phase::Draining(drain) => drain.abandoned(core),
            _ => Abandoned::default(),
        }
    }

    /// What a draining node has not handed off if it ends now, or had not at its last step.
    pub fn unmoved(&self, core: &Core) -> Unmoved {
        if let Some(unmoved) = self.unmoved_at_end {
            return unmoved;
        }
        if !core.leaves_data_on_disk() {
            return Unmoved::default();
        }

        // Ask gossip's records, because the core of an unreachable node counts all peers as dead.
        let is_member = |it: &Instance| core.mesh().state_of(*it).standing().is_current();
        let unlinked = &self.fitness.reach.unlinked;
        let heard = unlinked.iter().copied().filter(is_member);
        let members = self.members.as_ref();
        Unmoved {
            is_on_disk: true,
            running_members: members.map_or(0, |it| it.count_running(heard)),
        }
    }

    fn review_role(&mut self, core: &Core, now: Time) -> Option<Event> {
        let mut new = self.fitness.decide_role(core, self.members.as_ref()?, now);
        new.owns &= matches!(self.phase, Phase::Joined | Phase::Running);
        if matches!(self.phase, Phase::Starting | Phase::Greeting(_)) {
            // While this node joins, announce no reason for owning nothing, except `Unreachable`.
            // Members take any other reason to mean that it has joined, and can own data if needed.
            new.reason = new.reason.filter(|it| *it == Standby::Unreachable);
        }
        let old = std::mem::replace(&mut self.role, new);
        (old != new).then_some(Event::Role { old, new })
    }

    fn review_rules(&mut self, core: &Core) -> Option<Event> {
        let rules = core.gossiped_rules(self.members.as_ref()?.others());
        let old = std::mem::replace(&mut self.rules, rules);
        (old != self.rules).then_some(Event::Rules)
    }

    /// Takes the next step from starting to running, if it is due. Returns `Joined` when the
    /// greetings are complete or overdue, and `Ready` when this node is in the ring or is a
    /// standby.
    fn advance_join(&mut self, core: &mut Core, now: Time) -> Option<Event> {
        let members = self.members.as_ref()?;
        if matches!(self.phase, Phase::Starting) && !core.is_restoring() {
            self.phase = Phase::Greeting(core.awake_time());
        }
        match self.phase {
            Phase::Greeting(since) => {
                let is_complete = core.router().may_join(now);
                let is_overdue = core.awake_time() >= since + JOIN_TIMEOUT;
                if !is_complete && !is_overdue {
                    return None;
                }

                self.phase = Phase::Joined;
                core.handle(Input::Joined, now);
                Some(Event::Joined { is_complete })
            }
            Phase::Joined => {
                let mesh = core.mesh();
                let is_standby = !self.role.owns && members.own_role() == self.role;
                let is_ready = mesh
                    .ring()
                    .members()
                    .any(|it| is_standby || it == mesh.me());
                if !is_ready {
                    return None;
                }

                self.phase = Phase::Running;
                Some(Event::Ready)
            }
            _ => None,
        }
    }
}
