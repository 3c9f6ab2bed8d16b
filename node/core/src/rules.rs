//! The rules of all members, so that differing rules destroy nothing.
//!
//! Members tell each other their rules, before any other message, or by gossip if links fail
//! (`gossiped`). Each node applies the merge of all topic rules that it knows (`merge`), and can
//! name the settings that differ (`differences`).
//!
//! The rules of an absent member still count for a while, because it may be restarting. Nodes
//! relay them to each other, and the newest version of a member's rules wins.

mod differences;
mod gossiped;
mod merge;
mod stored;

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::Member;

pub use self::differences::{Difference, SettingValue};
use crate::mesh::{Instance, Time};
use crate::settings::{MAX_RULES, TopicRule};
use crate::wire::rules::{MemberRules, Protected, Settings, Topic};

/// How long the rules of an absent member count. A host can reboot and be repaired in this time.
/// It must end, because a replaced node can have a new name, so that the old one never returns.
pub const REMEMBERED: Time = Time::from_secs(3600);

/// The maximum number of absent members whose rules are remembered. Each session repeats them.
const MOST_ABSENT: usize = 64;

/// How many of the oldest members relay the rules of one that has gone, if they equal their own. If
/// all did, the messages would grow with the square of the members.
const RELAYING: usize = 3;

/// A message takes no further member beyond this size. The rules of one can take about as much.
const MESSAGE_BYTES: usize = 1 << 20;

/// The id of a member, which stays the same after restarts.
type Id = [u8; 16];

/// The rules of this node, and those that it knows of others.
#[derive(Debug)]
pub struct MeshRules {
    own: MemberRules,
    own_protected: BTreeSet<String>,
    others: BTreeMap<Id, Known>,
    /// For each session, the members whose rules the peer still has to get.
    due: BTreeMap<Instance, Due>,
    /// The live processes whose gossip records have their rules. These must not expire, even if
    /// the process counts as dead for lack of links.
    gossiping: BTreeSet<Instance>,
    /// The merge of all topic rules.
    merged: Vec<TopicRule>,
    /// Rises with each change that can affect the differences.
    changes: u64,
}

/// The rules of another member.
#[derive(Debug)]
struct Known {
    rules: MemberRules,
    /// The prefixes with `when-full = refuse`.
    protected: BTreeSet<String>,
    /// Until when they count, if the member is absent.
    until: Option<Time>,
}

/// What a peer still has to get.
#[derive(Debug, Default)]
struct Due {
    own: bool,
    others: BTreeSet<Id>,
}

impl MeshRules {
    pub(crate) fn new(me: Instance) -> Self {
        Self {
            own: MemberRules::unnamed(me),
            own_protected: BTreeSet::new(),
            others: BTreeMap::new(),
            due: BTreeMap::new(),
            gossiping: BTreeSet::new(),
            merged: Vec::new(),
            changes: 0,
        }
    }

    /// The topic rules that apply: the merge of those of all members.
    pub fn merged(&self) -> &[TopicRule] {
        &self.merged
    }

    /// The prefixes for which any member has `when-full = refuse`.
    pub(crate) fn protected(&self) -> Vec<Vec<u8>> {
        let others = self.others.values().flat_map(|it| &it.protected);
        let all = BTreeSet::from_iter(others.chain(&self.own_protected));
        all.into_iter().map(|it| it.clone().into_bytes()).collect()
    }

    /// Those of each member in a message, unless none has any.
    pub(crate) fn protected_of(&self, members: &[MemberRules]) -> Vec<Protected> {
        let all = Vec::from_iter(members.iter().map(|member| {
            let known = self.others.get(&member.id);
            let prefixes = known.map_or(&self.own_protected, |it| &it.protected);
            let topics = (0..).zip(&member.settings.topics);
            Vec::from_iter(
                topics.filter_map(|(at, it)| prefixes.contains(&it.prefix).then_some(at)),
            )
        }));
        match all.iter().all(Vec::is_empty) {
            true => Vec::new(),
            false => all,
        }
    }

    /// This node's `kept-size`, which is not merged: a node cannot use another one's memory.
    pub(crate) fn kept_size(&self) -> usize {
        self.own.settings.kept_size as usize
    }

    /// A number that rises whenever [`MeshRules::differences`] can have changed.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The peers that have to get something.
    pub(crate) fn waiting_peers(&self) -> impl Iterator<Item = Instance> {
        let due = self.due.iter();
        due.filter_map(|(peer, due)| (due.own || !due.others.is_empty()).then_some(*peer))
    }

    /// Replaces this node's settings.
    pub(crate) fn handle_settings(&mut self, settings: Settings, protected: BTreeSet<String>) {
        if settings != self.own.settings || protected != self.own_protected {
            self.own_protected = protected;
            self.own.settings = settings;
            self.announce();
            self.merge();
        }
    }

    /// Takes this node's identity from its membership record. Gossip raises the epoch if an earlier
    /// process had a higher one.
    pub(crate) fn handle_record(&mut self, record: &[u8]) {
        if let Ok(me) = Member::decode(record)
            && (me.id.0, me.epoch) != (self.own.id, self.own.version.epoch)
        {
            (self.own.id, self.own.name) = (me.id.0, me.name);
            self.own.version.epoch = me.epoch;
            self.announce();
        }
    }

    /// Gives this node's rules a new version, which all peers get.
    fn announce(&mut self) {
        // The odd revisions belong to what others derive from gossip.
        self.own.version.revision += 2;
        self.changes += 1;
        for peer in self.due.keys().copied().collect::<Vec<_>>() {
            self.handle_session(peer);
        }
    }

    /// A session to a peer begins. Earlier messages may be lost.
    pub(crate) fn handle_session(&mut self, peer: Instance) {
        // Present members tell their rules themselves, but maybe later than this node sends
        // values. So the peer also gets those that this node's own rules do not stand for.
        let matters = |it: &&Known| it.until.is_some() || it.differs_from(&self.own);
        let others = self.others.values().filter(matters);
        let others = others.map(|it| it.rules.id).collect();
        self.due.insert(peer, Due { own: true, others });
    }

    /// The next message for a peer, which must go before all others.
    pub(crate) fn take_message(&mut self, peer: Instance, now: Time) -> Option<Vec<MemberRules>> {
        let due = self.due.get_mut(&peer)?;
        let (mut members, mut bytes) = (Vec::new(), 0);
        while bytes < MESSAGE_BYTES
            && let Some(id) = due.others.pop_first()
        {
            let known = self.others.get(&id);
            if let Some(known) = known.filter(|it| it.rules.version.instance != peer) {
                bytes += known.rules.settings.bytes();
                members.push(known.relayed(now));
            }
        }
        // This goes last: if this node has dropped a rule, the peer knows first who still has it.
        if due.others.is_empty() && std::mem::take(&mut due.own) {
            members.push(self.own.clone());
        }
        (!members.is_empty()).then_some(members)
    }

    /// A peer has sent its rules, or those of other members. Returns whether the merged rules have
    /// changed.
    pub(crate) fn handle_message(
        &mut self,
        from: Instance,
        members: Vec<MemberRules>,
        protected: &[Protected],
        is_present: impl Fn(Instance) -> bool,
        now: Time,
    ) -> bool {
        let (mut news, mut needs_merge) = (Vec::new(), false);
        for (at, rules) in members.into_iter().enumerate() {
            let protected = protected.get(at).map_or(&[][..], Vec::as_slice);
            if !self.is_new(&rules, from, &is_present) {
                continue;
            }
            let (id, instance) = (rules.id, rules.version.instance);
            let known = Known::new(rules, protected, is_present(instance), now);
            let differs = known.differs_from(&self.own);
            news.push((id, differs && instance == from));
            let before = self.others.insert(id, known);
            needs_merge |= differs || before.is_some_and(|it| it.differs_from(&self.own));
            needs_merge |= self.limit_absent();
            self.changes += 1;
        }
        let has_changed = needs_merge && self.merge();
        // A peer must know why this node keeps a topic before it gets the values. Other relayed
        // rules stop here, so that they cannot circulate.
        news.retain(|(_, is_first_hand)| *is_first_hand || has_changed);
        news.into_iter().for_each(|(id, _)| self.relay(id));
        has_changed
    }

    /// Whether these rules are newer than those that are known of their member.
    fn is_new(
        &self,
        rules: &MemberRules,
        from: Instance,
        is_present: impl Fn(Instance) -> bool,
    ) -> bool {
        // A disk can have a higher epoch than a member whose clock was set back. So a running
        // process prevails over one that has gone.
        let replaces = |known: &MemberRules| {
            let (old, new) = (known.version.instance, rules.version.instance);
            match (is_present(old), is_present(new)) {
                (false, true) if new == from => true,
                (true, false) if rules.absent_ms > 0 => false,
                _ => known.version < rules.version,
            }
        };
        let mut all = self.others.values().map(|it| &it.rules).chain([&self.own]);
        // A process has one id. So there are no more present entries than members.
        rules.id != self.own.id
            && all.all(|known| match known.id == rules.id {
                true => replaces(known),
                false => known.version.instance != rules.version.instance,
            })
    }

    /// Notes which members are present, and forgets those that have been absent for too long.
    /// Returns whether the merged rules have changed.
    pub(crate) fn review(&mut self, is_present: impl Fn(Instance) -> bool, now: Time) -> bool {
        self.due.retain(|peer, _| is_present(*peer));
        let mut gone = Vec::new();
        for known in self.others.values_mut() {
            let instance = known.rules.version.instance;
            let is_present = is_present(instance) || self.gossiping.contains(&instance);
            if is_present == known.until.is_some() {
                known.until = (!is_present).then_some(now + REMEMBERED);
                gone.extend(known.until.map(|_| known.rules.id));
                self.changes += 1;
            }
        }
        // A node that has just joined may not have heard from them.
        gone.retain(|id| self.is_among_oldest() || self.others[id].differs_from(&self.own));
        gone.into_iter().for_each(|id| self.relay(id));
        let count = self.others.len();
        let counts = |known: &Known| known.until.is_none_or(|until| now < until);
        self.others.retain(|_, known| counts(known));
        self.limit_absent();
        self.others.len() < count && self.merge()
    }

    fn is_among_oldest(&self) -> bool {
        let present = self.others.values().filter(|it| it.until.is_none());
        present
            .filter(|it| it.rules.version < self.own.version)
            .count()
            < RELAYING
    }

    fn relay(&mut self, id: Id) {
        if self.others.contains_key(&id) {
            self.due.values_mut().for_each(|it| it.others.extend([id]));
        }
    }

    /// Forgets absent members beyond the limit: first those without topic rules of their own, and
    /// of these the one that has been absent longest. Returns whether it has forgotten any.
    fn limit_absent(&mut self) -> bool {
        let count = self.others.len();
        loop {
            let absent = self.others.values().filter(|it| it.until.is_some());
            let is_unique = |known: &Known| {
                let alike = absent.clone().filter(|it| !it.differs_from(&known.rules));
                !known.rules.settings.topics.is_empty() && alike.count() == 1
            };
            let is_over = absent.clone().count() > MOST_ABSENT;
            let excess = absent.clone().filter(|_| is_over);
            let Some(least) = excess.min_by_key(|it| (is_unique(it), it.until)) else {
                return self.others.len() < count;
            };
            let id = least.rules.id;
            self.others.remove(&id);
        }
    }

    /// Merges the topic rules again, after a change. Returns whether the result is another one.
    fn merge(&mut self) -> bool {
        self.changes += 1;
        for due in self.due.values_mut() {
            due.others.retain(|id| self.others.contains_key(id));
        }
        let all = self.others.values().map(|it| &it.rules).chain([&self.own]);
        let distinct: BTreeSet<&[Topic]> = all.map(|it| &it.settings.topics[..]).collect();
        let merged = merge::merge(&Vec::from_iter(distinct));
        std::mem::replace(&mut self.merged, merged) != self.merged
    }
}

impl Known {
    fn new(mut rules: MemberRules, protected: &[u32], is_present: bool, now: Time) -> Self {
        rules.make_valid();
        let absent = Time::from_millis(std::mem::take(&mut rules.absent_ms).into());
        let until = (!is_present).then_some(now + REMEMBERED.saturating_sub(absent));
        let topics = protected
            .iter()
            .filter_map(|at| rules.settings.topics.get(*at as usize));
        let protected = topics.take(MAX_RULES).map(|it| it.prefix.clone()).collect();
        Self {
            rules,
            protected,
            until,
        }
    }

    /// Whether the member has other topic rules than this one.
    fn differs_from(&self, other: &MemberRules) -> bool {
        self.rules.settings.topics != other.settings.topics
    }

    /// The rules as a peer gets them.
    fn relayed(&self, now: Time) -> MemberRules {
        let left = self.until.map_or(REMEMBERED, |it| it.saturating_sub(now));
        MemberRules {
            absent_ms: REMEMBERED.saturating_sub(left).as_millis() as u32,
            ..self.rules.clone()
        }
    }
}
