//! The rules of all members, so that differing rules destroy nothing.
//!
//! Members tell each other their rules, before any other message, or by gossip if links fail
//! (`gossiped`). Each node applies the merge of all topic rules that it knows (`merge`), and can
//! name the settings that differ (`differences`).
//!
//! The rules of an absent member still count for a while, because it may be restarting. Nodes
//! relay them to each other, and the newest version of a member's rules wins. A `keep` rule that no
//! member has any longer leaves its values for the same time (`former`).

mod differences;
mod flags;
mod former;
mod gossiped;
mod merge;
mod stored;
mod timers;

use std::collections::{BTreeMap, BTreeSet};

use zmesh_gossip::Member;

pub use self::differences::{Difference, SettingValue};
pub(crate) use self::flags::Flags;
use self::former::Former;
pub use self::timers::RULES_REMEMBERED_FOR;
use crate::mesh::{Instance, Time};
use crate::settings::TopicRule;
use crate::wire::Trailing;
use crate::wire::rules::{FormerRules, MemberRules, Positions, RuleNotes, Settings, Topic};

/// The maximum number of absent members whose rules are remembered. Each session repeats them.
const MOST_ABSENT: usize = 64;

/// How many of the oldest members relay the rules of an absent member, if those rules equal their
/// own. If all members did, the number of messages would grow quadratically.
const RELAYING: usize = 3;

/// A message with rules gets no further member's rules once it has this size. The rules of one
/// member can be about as large.
const MESSAGE_BYTES: usize = 1 << 20;

/// The id of a member, which stays the same after restarts.
type Id = [u8; 16];

/// The rules of this node, and those that it knows of others.
#[derive(Debug)]
pub struct MeshRules {
    own: MemberRules,
    own_flags: Flags,
    others: BTreeMap<Id, Known>,
    /// For each session, the members whose rules the peer still has to get.
    due: BTreeMap<Instance, Due>,
    /// The live processes whose gossip records have their rules. These must not expire, even if
    /// the process counts as dead for lack of links.
    gossiping: BTreeSet<Instance>,
    /// The `min-copies` of the present processes. Those of 0.2.1 do not tell theirs.
    min_copies: BTreeMap<Instance, u8>,
    /// The merge of all topic rules.
    merged: Vec<TopicRule>,
    former: Former,
    /// The merged rules, plus the `keep` rules that were removed lately.
    applied: Vec<TopicRule>,
    /// Rises whenever the settings that differ between members may have changed.
    changes: u64,
}

/// The rules of another member.
#[derive(Debug)]
struct Known {
    rules: MemberRules,
    flags: Flags,
    /// Until when the member's rules count, if the member is absent.
    until: Option<Time>,
}

/// The rules that have yet to be sent to a peer.
#[derive(Debug, Default)]
struct Due {
    own: bool,
    others: BTreeSet<Id>,
}

impl MeshRules {
    pub(crate) fn new(me: Instance) -> Self {
        Self {
            own: MemberRules::unnamed(me),
            own_flags: Flags::default(),
            others: BTreeMap::new(),
            due: BTreeMap::new(),
            gossiping: BTreeSet::new(),
            min_copies: BTreeMap::new(),
            merged: Vec::new(),
            former: Former::default(),
            applied: Vec::new(),
            changes: 0,
        }
    }

    /// The topic rules that apply: the merge of those of all members.
    pub fn merged(&self) -> &[TopicRule] {
        &self.merged
    }

    /// The merged topic rules, plus the `keep` rules that were removed lately.
    pub(crate) fn applied(&self) -> &[TopicRule] {
        &self.applied
    }

    /// The prefixes whose `keep` rule was removed lately, each with the time until its values are
    /// erased.
    pub(crate) fn removed(&self, now: Time) -> Vec<(String, Time)> {
        self.former.removed(now)
    }

    /// Like [`Self::removed`], but empty unless a warning is due.
    pub(crate) fn take_warnings(&mut self, now: Time) -> Vec<(String, Time)> {
        self.former.take_warnings(now)
    }

    /// The prefixes for which any member has `when-full = refuse`.
    pub(crate) fn protected(&self) -> Vec<Vec<u8>> {
        let others = self.others.values().flat_map(|it| &it.flags.protected);
        let all = BTreeSet::from_iter(others.chain(&self.own_flags.protected));
        all.into_iter().map(|it| it.clone().into_bytes()).collect()
    }

    /// This node's `kept-size`, which is not merged: a node cannot use another one's memory.
    pub(crate) fn kept_size(&self) -> usize {
        self.own.settings.kept_size as usize
    }

    /// A number that rises whenever [`MeshRules::differences`] can have changed.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The peers to which rules have yet to be sent.
    pub(crate) fn waiting_peers(&self) -> impl Iterator<Item = Instance> {
        let due = self.due.iter();
        due.filter_map(|(peer, due)| (due.own || !due.others.is_empty()).then_some(*peer))
    }

    /// Replaces this node's settings.
    pub(crate) fn handle_settings(&mut self, settings: Settings, flags: Flags, now: Time) {
        if settings != self.own.settings || flags != self.own_flags {
            (self.own.settings, self.own_flags) = (settings, flags);
            self.announce();
            self.merge(now);
        }
    }

    /// Takes this node's id, name and epoch from its gossip record. The epoch orders a member's
    /// restarts, and gossip raises it if an earlier process had a higher one.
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
        // Add 2, because odd revisions are reserved for the rules that other nodes derive from this
        // node's gossip record.
        self.own.version.revision += 2;
        self.changes += 1;
        for peer in self.due.keys().copied().collect::<Vec<_>>() {
            self.handle_session(peer);
        }
    }

    /// A session to a peer begins. Earlier messages may be lost.
    pub(crate) fn handle_session(&mut self, peer: Instance) {
        // Send the rules of absent members, and all rules that differ from this node's own. Present
        // members send theirs, too, but maybe after this node has sent values that depend on them.
        let matters = |it: &&Known| it.until.is_some() || it.differs_from(&self.own);
        let others = self.others.values().filter(matters);
        let others = others.map(|it| it.rules.id).collect();
        self.due.insert(peer, Due { own: true, others });
    }

    /// The next message for a peer, which must go before all others.
    pub(crate) fn take_message(
        &mut self,
        peer: Instance,
        now: Time,
    ) -> Option<(Vec<MemberRules>, RuleNotes)> {
        let due = self.due.get_mut(&peer)?;
        let (mut members, mut notes, mut bytes) = (Vec::new(), RuleNotes::default(), 0);
        while bytes < MESSAGE_BYTES
            && let Some(id) = due.others.pop_first()
        {
            let known = self.others.get(&id);
            if let Some(known) = known.filter(|it| it.rules.version.instance != peer) {
                bytes += known.rules.settings.bytes();
                members.push(known.relayed(now));
                notes.positions.push(known.positions());
            }
        }
        // Send this node's own rules last. If it has dropped a rule, the peer then already knows
        // which other members still have that rule.
        if due.others.is_empty() && std::mem::take(&mut due.own) {
            members.push(self.own.clone());
            let own = self.own_flags.positions(&self.own.settings.topics);
            notes.positions.push(own);
            notes.former = Trailing(self.former.export(now));
        }
        if notes.positions.iter().all(Vec::is_empty) {
            notes.positions.clear();
        }
        (!members.is_empty()).then_some((members, notes))
    }

    /// A peer has sent its rules, or those of other members. Returns whether the applied rules have
    /// changed.
    pub(crate) fn handle_message(
        &mut self,
        from: Instance,
        members: Vec<MemberRules>,
        notes: RuleNotes,
        is_present: impl Fn(Instance) -> bool,
        now: Time,
    ) -> bool {
        let (mut news, mut needs_merge) = (Vec::new(), !notes.former.is_empty());
        for former in notes.former.0 {
            self.former.note(former, now);
        }
        for (at, rules) in members.into_iter().enumerate() {
            let positions = notes.positions.get(at).map_or(&[][..], Vec::as_slice);
            let (id, instance) = (rules.id, rules.version.instance);
            let is_new = self.is_new(&rules, from, &is_present);
            let known = Known::new(rules, positions, is_present(instance), now);
            // Accept a known version again if its own member sends it with other flags
            // (`when-full`, `notify-expiry`). The node that relayed it earlier may not know all
            // flags.
            let lacks = |it: &Known| it.rules == known.rules && it.flags != known.flags;
            if !(is_new || instance == from && self.others.get(&id).is_some_and(lacks)) {
                continue;
            }
            let matters = |it: &Known| it.differs_from(&self.own) || it.flags != self.own_flags;
            let differs = known.differs_from(&self.own);
            news.push((id, differs && instance == from));
            needs_merge |= matters(&known) || self.others.get(&id).is_some_and(matters);
            self.others.insert(id, known);
            needs_merge |= self.limit_absent();
            self.changes += 1;
        }
        let has_changed = needs_merge && self.merge(now);
        // Forward rules that change what applies here, or that come first-hand and differ from the
        // local ones: a peer must know a `keep` rule before it gets the values. Other rules stop
        // here, so that they cannot circulate.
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
        // Prefer the rules of a running process to those of one that has gone, whatever their
        // versions. Rules from a disk can have the higher version if the member's clock was set
        // back.
        let replaces = |known: &MemberRules| {
            let (old, new) = (known.version.instance, rules.version.instance);
            match (is_present(old), is_present(new)) {
                (false, true) if new == from => true,
                (true, false) if rules.absent_ms > 0 => false,
                _ => known.version < rules.version,
            }
        };
        let mut all = self.others.values().map(|it| &it.rules).chain([&self.own]);
        // Also refuse rules whose process is known under another member id, so that each running
        // process has at most one entry.
        rules.id != self.own.id
            && all.all(|known| match known.id == rules.id {
                true => replaces(known),
                false => known.version.instance != rules.version.instance,
            })
    }

    /// Notes which members are present, and forgets those that have been absent for too long.
    /// Returns whether the applied rules have changed.
    pub(crate) fn review(&mut self, is_present: impl Fn(Instance) -> bool, now: Time) -> bool {
        self.due.retain(|peer, _| is_present(*peer));
        self.min_copies.retain(|node, _| is_present(*node));
        let mut gone = Vec::new();
        for known in self.others.values_mut() {
            let instance = known.rules.version.instance;
            let is_present = is_present(instance) || self.gossiping.contains(&instance);
            if is_present == known.until.is_some() {
                known.until = (!is_present).then_some(now + RULES_REMEMBERED_FOR);
                gone.extend(known.until.map(|_| known.rules.id));
                self.changes += 1;
            }
        }
        // Relay the rules of members that have gone, because a node that has just joined may lack
        // them.
        gone.retain(|id| self.is_among_oldest() || self.others[id].differs_from(&self.own));
        gone.into_iter().for_each(|id| self.relay(id));
        let count = self.others.len();
        let counts = |known: &Known| known.until.is_none_or(|until| now < until);
        self.others.retain(|_, known| counts(known));
        self.limit_absent();
        (self.others.len() < count || self.former.has_expired(now)) && self.merge(now)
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

    /// Merges the topic rules again, after a change. Returns whether the result has changed.
    fn merge(&mut self, now: Time) -> bool {
        self.changes += 1;
        for due in self.due.values_mut() {
            due.others.retain(|id| self.others.contains_key(id));
        }
        let all = self.others.values().map(|it| &it.rules).chain([&self.own]);
        let distinct: BTreeSet<&[Topic]> = all.map(|it| &it.settings.topics[..]).collect();
        let mut merged = merge::merge(&Vec::from_iter(distinct));
        for rule in merged.iter_mut().filter(|it| it.keep_for.is_some()) {
            let others = self.others.values().map(|it| (&it.rules, &it.flags));
            let mut all = others.chain([(&self.own, &self.own_flags)]);
            rule.notifies_expiry =
                all.any(|(it, flags)| flags.notifies(&it.settings.topics, &rule.prefix));
        }
        let before = std::mem::replace(&mut self.merged, merged);
        let topics = before.iter().map(Topic::of).collect();
        self.former.note(FormerRules { topics, age_ms: 0 }, now);
        let applied = self.former.apply(&self.merged, now);
        std::mem::replace(&mut self.applied, applied) != self.applied || before != self.merged
    }
}

impl Known {
    fn new(mut rules: MemberRules, positions: &[u32], is_present: bool, now: Time) -> Self {
        rules.make_valid();
        let absent = Time::from_millis(std::mem::take(&mut rules.absent_ms).into());
        let until = (!is_present).then_some(now + RULES_REMEMBERED_FOR.saturating_sub(absent));
        Self {
            flags: Flags::read(&rules.settings.topics, positions),
            rules,
            until,
        }
    }

    fn positions(&self) -> Positions {
        self.flags.positions(&self.rules.settings.topics)
    }

    /// Whether this member's topic rules differ from those in `other`.
    fn differs_from(&self, other: &MemberRules) -> bool {
        self.rules.settings.topics != other.settings.topics
    }

    /// The rules as a peer gets them.
    fn relayed(&self, now: Time) -> MemberRules {
        let left = self
            .until
            .map_or(RULES_REMEMBERED_FOR, |it| it.saturating_sub(now));
        MemberRules {
            absent_ms: RULES_REMEMBERED_FOR.saturating_sub(left).as_millis() as u32,
            ..self.rules.clone()
        }
    }
}
