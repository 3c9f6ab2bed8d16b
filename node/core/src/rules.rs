//! Collects the configured rules of all members, so that no data is lost if their configurations
//! differ.
//!
//! Members tell each other their rules, before any other message, or by gossip if links fail
//! (`gossiped`). Each node applies the merge of all topic rules that it knows (`merge`), and can
//! name the settings that differ (`differences`).
//!
//! The rules of an absent member still apply for an hour, because it may be restarting. Nodes
//! forward them to each other, and the newest version of a member's rules wins. When no member has
//! a `keep` rule any longer, its last values also stay stored for an hour (`former`).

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

/// The maximum number of absent members whose rules are remembered. All these rules are sent to a
/// peer whenever a session to it begins.
const MAX_ABSENT: usize = 64;

/// When a member goes away, its rules are forwarded to all peers. Of the members that have the same
/// rules, only this many of the oldest forward them. If all did, the number of messages would grow
/// quadratically.
const RELAYING: usize = 3;

/// The size at which a message with members' rules is full, so that the remaining members' rules go
/// into the next message. The rules of one member can be about as large.
const MESSAGE_BYTES: usize = 1 << 20;

/// The id of a member, which stays the same after restarts.
type Id = [u8; 16];

/// The configured rules of this node and of the other members, and the merge of their topic rules.
#[derive(Debug)]
pub struct MeshRules {
    own: MemberRules,
    own_flags: Flags,
    others: BTreeMap<Id, Known>,
    /// For each peer with a session: the members whose rules this node has yet to send to it.
    due: BTreeMap<Instance, Due>,
    /// The live peers that publish their topic rules in their gossip records. Their rules must not
    /// expire, even if such a peer counts as dead because no link reaches it.
    gossiping: BTreeSet<Instance>,
    /// The setting `min-copies` of this node and of each present peer.
    min_copies: BTreeMap<Instance, u8>,
    /// The topic rules of all members, merged into one set.
    merged: Vec<TopicRule>,
    former: Former,
    /// The merged topic rules of all members, plus the recently removed `keep` rules, whose last
    /// values are still stored.
    applied: Vec<TopicRule>,
    /// Rises whenever the settings that differ between members may have changed.
    changes: u64,
}

/// The rules of another member.
#[derive(Debug)]
struct Known {
    rules: MemberRules,
    flags: Flags,
    /// If the member is absent: when this node forgets its rules.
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

    /// The merged topic rules of all members, plus the recently removed `keep` rules, whose last
    /// values are still stored.
    pub(crate) fn applied(&self) -> &[TopicRule] {
        &self.applied
    }

    /// The prefixes whose `keep` rule was removed lately, each with the time until its values are
    /// erased.
    pub(crate) fn removed(&self, now: Time) -> Vec<(String, Time)> {
        self.former.removed(now)
    }

    /// The topic prefixes whose `keep` rule was removed, each with the time until its values are
    /// erased. Empty unless the periodic log warning about them is due.
    pub(crate) fn take_warnings(&mut self, now: Time) -> Vec<(String, Time)> {
        self.former.take_warnings(now)
    }

    /// The topic prefixes for which any member's rule has `when-full = refuse`.
    pub(crate) fn protected(&self) -> Vec<Vec<u8>> {
        let all: BTreeSet<_> = self
            .others
            .values()
            .flat_map(|it| &it.flags.protected)
            .chain(&self.own_flags.protected)
            .collect();
        all.into_iter().map(|it| it.clone().into_bytes()).collect()
    }

    /// This node's memory limit for last values (`kept-size`). It is not merged with the limits of
    /// other members, because a node cannot use their memory.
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
        due.filter(|(_, due)| due.own || !due.others.is_empty())
            .map(|(peer, _)| *peer)
    }

    /// Replaces this node's own rules. If they have changed, schedules them for all peers, and
    /// merges the topic rules again.
    pub(crate) fn handle_settings(&mut self, settings: Settings, flags: Flags, now: Time) {
        if settings != self.own.settings || flags != self.own_flags {
            self.own.settings = settings;
            self.own_flags = flags;
            self.announce();
            self.merge(now);
        }
    }

    /// Copies this node's id, name and epoch from its gossip record into the rules that it sends to
    /// peers. The epoch is a number that orders a member's restarts. It can change at runtime:
    /// gossip raises it if an earlier process of this member had a higher one.
    pub(crate) fn handle_record(&mut self, record: &[u8]) {
        if let Ok(me) = Member::decode(record)
            && (me.id.0 != self.own.id || me.epoch != self.own.version.epoch)
        {
            self.own.id = me.id.0;
            self.own.name = me.name;
            self.own.version.epoch = me.epoch;
            self.announce();
        }
    }

    /// Raises the version of this node's rules, and schedules sending them to all peers.
    fn announce(&mut self) {
        // Add 2 to keep the revision even. A peer that only learns these rules by gossip stores
        // them under the odd revision below, so that the exact rules from a link replace them.
        self.own.version.revision += 2;
        self.changes += 1;
        for peer in self.due.keys().copied().collect::<Vec<_>>() {
            self.handle_session(peer);
        }
    }

    /// Schedules sending `peer` this node's rules, and the rules of other members that it may lack.
    /// A new session needs this, because messages of the previous one may be lost.
    pub(crate) fn handle_session(&mut self, peer: Instance) {
        // Also send the rules of absent members, and of members whose rules differ from this
        // node's. A present member sends its rules itself, but they could reach the peer later than
        // this node's last values that depend on them.
        let matters = |it: &&Known| it.until.is_some() || it.differs_from(&self.own);
        let others = self
            .others
            .values()
            .filter(matters)
            .map(|it| it.rules.id)
            .collect();
        self.due.insert(peer, Due { own: true, others });
    }

    /// Takes the next message with members' rules for `peer`. It must be sent before any other kind
    /// of message, because those may depend on the rules.
    pub(crate) fn take_message(
        &mut self,
        peer: Instance,
        now: Time,
    ) -> Option<(Vec<MemberRules>, RuleNotes)> {
        let due = self.due.get_mut(&peer)?;
        let mut members = Vec::new();
        let mut notes = RuleNotes::default();
        let mut bytes = 0;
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

        // Send this node's own rules last. If this node has dropped a rule, the peer then already
        // knows which other members still have it, and does not treat the rule as removed.
        if due.others.is_empty() && due.own {
            due.own = false;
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

    /// Stores and merges the rules that a peer has sent: its own, or those of other members.
    /// Returns whether the topic rules that this node applies have changed.
    pub(crate) fn handle_message(
        &mut self,
        from: Instance,
        members: Vec<MemberRules>,
        notes: RuleNotes,
        is_present: impl Fn(Instance) -> bool,
        now: Time,
    ) -> bool {
        let mut updated = Vec::new();
        let mut needs_merge = !notes.former.is_empty();
        for former in notes.former.0 {
            self.former.note(former, now);
        }

        for (at, rules) in members.into_iter().enumerate() {
            let positions = notes.positions.get(at).map_or(&[][..], Vec::as_slice);
            let id = rules.id;
            let instance = rules.version.instance;
            let is_new = self.is_new(&rules, from, &is_present);
            let known = Known::new(rules, positions, is_present(instance), now);
            // Skip rules that are already known, unless their own member now sends them with other
            // flags, such as `when-full`. The known copy may have come through a node that does not
            // know all flags.
            let has_other_flags =
                |old: &Known| old.rules == known.rules && old.flags != known.flags;
            let must_store =
                is_new || (instance == from && self.others.get(&id).is_some_and(has_other_flags));
            if !must_store {
                continue;
            }

            let matters = |it: &Known| it.differs_from(&self.own) || it.flags != self.own_flags;
            let differs = known.differs_from(&self.own);
            updated.push((id, differs && instance == from));
            needs_merge |= matters(&known) || self.others.get(&id).is_some_and(matters);
            self.others.insert(id, known);
            needs_merge |= self.limit_absent();
            self.changes += 1;
        }

        let has_changed = needs_merge && self.merge(now);
        // Forward the new rules to all peers, because a peer must know a `keep` rule before it gets
        // last values. So that rules cannot circulate, do so only if they have changed the merged
        // rules, or if they are the sender's own and differ from this node's.
        updated.retain(|(_, is_first_hand)| *is_first_hand || has_changed);
        for (id, _) in updated {
            self.relay(id);
        }
        has_changed
    }

    /// Whether `rules` should be stored, because this node has no rules of that member, or only
    /// older ones.
    fn is_new(
        &self,
        rules: &MemberRules,
        from: Instance,
        is_present: impl Fn(Instance) -> bool,
    ) -> bool {
        // The higher version normally wins. But prefer the rules of a member's running process to
        // those of its former process. Old rules that were restored from a disk can have the higher
        // version, if the member's clock was set back.
        let replaces = |known: &MemberRules| {
            let old = known.version.instance;
            let new = rules.version.instance;
            match (is_present(old), is_present(new)) {
                (false, true) if new == from => true,
                (true, false) if rules.absent_ms > 0 => false,
                _ => known.version < rules.version,
            }
        };
        let mut all = self.others.values().map(|it| &it.rules).chain([&self.own]);
        // Refuse rules with this node's own id. Also refuse rules from a process that is already
        // known under another member id, so that no process has two sets of rules here.
        rules.id != self.own.id
            && all.all(|known| {
                if known.id == rules.id {
                    replaces(known)
                } else {
                    known.version.instance != rules.version.instance
                }
            })
    }

    /// Records which members are present, and forgets the rules of those that have been absent for
    /// too long. Returns whether the topic rules that this node applies have changed.
    pub(crate) fn review(&mut self, is_present: impl Fn(Instance) -> bool, now: Time) -> bool {
        self.due.retain(|peer, _| is_present(*peer));
        self.min_copies.retain(|node, _| is_present(*node));
        let mut gone = Vec::new();
        for known in self.others.values_mut() {
            let instance = known.rules.version.instance;
            let is_present = is_present(instance) || self.gossiping.contains(&instance);
            let was_present = known.until.is_none();
            if is_present == was_present {
                continue;
            }

            if is_present {
                known.until = None;
            } else {
                known.until = Some(now + RULES_REMEMBERED_FOR);
                gone.push(known.rules.id);
            }
            self.changes += 1;
        }

        // Forward the rules of members that have just gone to all peers, because a newly joined
        // node may lack them. To save messages, only the oldest members forward rules that equal
        // their own.
        gone.retain(|id| self.is_among_oldest() || self.others[id].differs_from(&self.own));
        for id in gone {
            self.relay(id);
        }

        let count = self.others.len();
        self.others
            .retain(|_, known| known.until.is_none_or(|until| now < until));
        self.limit_absent();
        let needs_merge = self.others.len() < count || self.former.has_expired(now);
        needs_merge && self.merge(now)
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
            for due in self.due.values_mut() {
                due.others.insert(id);
            }
        }
    }

    /// Forgets the rules of absent members until at most [`MAX_ABSENT`] remain. Members go first
    /// if they have no topic rules, or the same as another absent member. Among equals, the longest
    /// absent goes first. Returns whether any rules were forgotten.
    fn limit_absent(&mut self) -> bool {
        let count = self.others.len();
        loop {
            let absent = self.others.values().filter(|it| it.until.is_some());
            let is_unique = |known: &Known| {
                let alike = absent.clone().filter(|it| !it.differs_from(&known.rules));
                !known.rules.settings.topics.is_empty() && alike.count() == 1
            };
            if absent.clone().count() <= MAX_ABSENT {
                break;
            }
            let Some(evicted) = absent.clone().min_by_key(|it| (is_unique(it), it.until)) else {
                break;
            };
            let id = evicted.rules.id;
            self.others.remove(&id);
        }
        self.others.len() < count
    }

    /// Merges the topic rules of all members again. Returns whether the result has changed.
    fn merge(&mut self, now: Time) -> bool {
        self.changes += 1;
        for due in self.due.values_mut() {
            due.others.retain(|id| self.others.contains_key(id));
        }
        let distinct: BTreeSet<&[Topic]> = self
            .others
            .values()
            .map(|it| &it.rules)
            .chain([&self.own])
            .map(|it| &it.settings.topics[..])
            .collect();
        let mut merged = merge::merge(&Vec::from_iter(distinct));
        let members = self
            .others
            .values()
            .map(|it| (&it.rules, &it.flags))
            .chain([(&self.own, &self.own_flags)])
            .map(|(it, flags)| (&it.settings.topics[..], flags));
        merge::merge_flags(&mut merged, &Vec::from_iter(members));

        let before = std::mem::replace(&mut self.merged, merged);
        let topics = before.iter().map(Topic::of).collect();
        self.former.note(FormerRules { topics, age_ms: 0 }, now);
        let applied = self.former.apply(&self.merged, &self.applied, now);
        let has_changed = applied != self.applied || before != self.merged;
        self.applied = applied;
        has_changed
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

    /// A copy of this member's rules to forward to a peer. It says for how long the member has been
    /// absent.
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
