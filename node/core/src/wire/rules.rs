//! The topic and queue rules from a node's configuration, in the form in which nodes send them to
//! each other.

use std::time::Duration;

use bincode::enc::Encoder;
use bincode::error::EncodeError;
use bincode::{Decode, Encode};

use super::Trailing;
use crate::mesh::Instance;
use crate::names::{MAX_PREFIX_BYTES, is_reserved};
use crate::settings::{
    MAX_KEEP, MAX_RULE_NAME_BYTES, MAX_RULES, TopicOrder, TopicRule, WorkQueueRule,
};

/// The longest name of a node that gossip allows.
const MAX_NAME_BYTES: usize = 64;

/// The topic and queue rules that one node of the mesh has configured, with that node's identity.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct MemberRules {
    /// The member's id, which stays the same after restarts.
    pub id: [u8; 16],
    /// The member's name.
    pub name: String,
    /// The version of the rules. A higher version replaces a lower one.
    pub version: Version,
    /// For how many milliseconds the member has been absent from the mesh, or 0 if it is present.
    /// The rules of an absent member expire after a while. Without this field, each joining node
    /// would restart that wait, and the rules might never expire.
    pub absent_ms: u32,
    /// The member's rules for topics and queues.
    pub settings: Settings,
}

/// Lists which of a member's topic rules have certain boolean settings. A rule with `when-full =
/// refuse` is listed as its index among these rules. A rule with `notify-expiry` is listed as its
/// index plus 65536, and one with `feed` as its index plus 131072.
pub type Positions = Vec<u32>;

/// A boolean setting of a topic rule. Nodes send it as a number in a separate list, [`Positions`]:
/// the rule's index plus the discriminant of this enum.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RuleFlag {
    /// The rule has `when-full = refuse`.
    Protected = 0,
    /// The rule has `notify-expiry`. The flag is sent as the rule's index plus this value. Nodes of
    /// older releases take the sum for an index that is out of range, and ignore it.
    Notifying = 1 << 16,
    /// The rule has `feed`.
    Feed = 2 << 16,
}

impl RuleFlag {
    /// Encodes that the topic rule at `index` has this flag, as a number for the list
    /// [`Positions`].
    pub(crate) fn position(self, index: u32) -> u32 {
        self as u32 + index
    }

    /// Decodes a number from the list [`Positions`] to the index of the topic rule that has this
    /// flag. If the number encodes another flag, the result is `None` or beyond the last rule.
    pub(crate) fn index_in(self, position: u32) -> Option<usize> {
        Some(position.checked_sub(self as u32)? as usize)
    }
}

/// The optional fields at the end of the message in which a node sends the members' rules to a
/// peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Decode)]
pub struct RuleNotes {
    /// For each member whose rules are in the message: which of its topic rules have `when-full =
    /// refuse`, `notify-expiry` or `feed`. Empty if no rule has any of these.
    pub positions: Trailing<Positions>,
    /// The mesh's topic rules as they were before each recent removal of a `keep` rule. Nodes go on
    /// storing the affected last values for a while, in case the removal was a mistake.
    pub former: Trailing<FormerRules>,
}

impl Encode for RuleNotes {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.positions.encode_before(&self.former, encoder)
    }
}

/// The mesh's merged topic rules as they were before a `keep` rule was removed. Nodes go on storing
/// the affected last values for a while, in case the removal was a mistake.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FormerRules {
    /// The merged topic rules of all members, as they were before they were replaced.
    pub topics: Vec<Topic>,
    /// How many milliseconds ago these rules were replaced.
    pub age_ms: u32,
}

/// The version of a member's rules. Versions are compared first by the process that has published
/// them, so the rules from after a restart replace those from before. Gossip orders a member's
/// processes in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Version {
    /// The gossip epoch of the process that has published the rules. It is based on the start time,
    /// so a later process of the same member has a higher epoch.
    pub epoch: u64,
    /// The process that has published the rules.
    pub instance: Instance,
    /// Rises each time that the process changes its rules.
    pub revision: u64,
}

/// The settings that each node sends to the others, to detect differences between their
/// configurations. The topic rules are also merged into one set for the whole mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Settings {
    /// The `[[topic]]` rules, sorted by prefix.
    pub topics: Vec<Topic>,
    /// The setting `kept-size`: the memory for last values, in bytes.
    pub kept_size: u64,
    /// The `[[work-queue]]` rules.
    pub queues: Vec<Queue>,
}

/// A `[[topic]]` rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Topic {
    /// The prefix of the topics to which the rule applies.
    pub prefix: String,
    /// Whether the rule has `order = "topic"`, which gives a topic's messages one order across all
    /// publishers.
    pub has_one_order: bool,
    /// The setting `keep`: how many last messages of each topic are stored.
    pub keep: u32,
    /// The setting `keep-for`: after how many milliseconds a value expires.
    pub keep_for_ms: Option<u64>,
}

/// The settings of a `[[work-queue]]` rule that nodes send to each other for comparison.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Queue {
    /// The name or pattern of the queues to which the rule applies.
    pub name: String,
    /// The setting `time`: how many milliseconds a worker has for a task.
    pub time_ms: u64,
    /// The setting `attempts`: after how many failures a task is a dead letter.
    pub attempts: u8,
    /// The setting `tasks`: the most tasks in a queue.
    pub tasks: Option<u64>,
    /// The setting `size`: the most bytes in a queue.
    pub size: Option<u64>,
}

impl MemberRules {
    /// An empty set of rules for a process that does not know its member id and name yet.
    /// Placeholders for both are derived from `instance`.
    pub(crate) fn unnamed(instance: Instance) -> Self {
        Self {
            id: u128::from(instance.0).to_le_bytes(),
            name: format!("{:016x}", instance.0),
            version: Version {
                epoch: 0,
                instance,
                revision: 0,
            },
            absent_ms: 0,
            settings: Settings::default(),
        }
    }

    /// Applies the limits of a valid configuration to rules that a peer has sent. Drops invalid and
    /// surplus rules, caps `keep`, and replaces a member name that is too long.
    pub(crate) fn make_valid(&mut self) {
        if self.name.len() > MAX_NAME_BYTES {
            self.name = Self::unnamed(self.version.instance).name;
        }
        let Settings { topics, queues, .. } = &mut self.settings;
        make_valid(topics);
        queues.retain(|it| it.name.len() <= MAX_RULE_NAME_BYTES);
        queues.truncate(MAX_RULES);
        queues.shrink_to_fit();
    }
}

/// Applies the limits of a valid configuration to topic rules that a peer has sent. Drops surplus
/// rules and those with an invalid prefix, and caps `keep`.
pub(crate) fn make_valid(topics: &mut Vec<Topic>) {
    topics.retain(|it| it.prefix.len() <= MAX_PREFIX_BYTES && !is_reserved(it.prefix.as_bytes()));
    topics.truncate(MAX_RULES);
    topics.shrink_to_fit();
    for topic in topics {
        topic.keep = topic.keep.min(MAX_KEEP);
    }
}

impl Settings {
    pub(crate) fn new(topics: &[TopicRule], kept_size: usize, queues: &[WorkQueueRule]) -> Self {
        let mut topics: Vec<Topic> = topics.iter().map(Topic::of).collect();
        topics.sort_by(|a, b| a.prefix.cmp(&b.prefix));
        Self {
            topics,
            kept_size: kept_size as u64,
            queues: queues.iter().map(Queue::of).collect(),
        }
    }

    /// About how many bytes the settings take in a message.
    pub(crate) fn bytes(&self) -> usize {
        let topics = self.topics.iter().map(Topic::bytes);
        let queues = self
            .queues
            .iter()
            .map(|it| it.name.len() + size_of::<Queue>());
        size_of::<MemberRules>() + topics.chain(queues).sum::<usize>()
    }
}

impl Topic {
    /// About how many bytes the rule takes in a message.
    pub(crate) fn bytes(&self) -> usize {
        self.prefix.len() + size_of::<Self>()
    }

    pub(crate) fn of(rule: &TopicRule) -> Self {
        Self {
            prefix: rule.prefix.clone(),
            has_one_order: rule.order == TopicOrder::Topic,
            keep: rule.keep,
            keep_for_ms: rule.keep_for.map(millis),
        }
    }
}

impl Queue {
    pub(crate) fn of(rule: &WorkQueueRule) -> Self {
        Self {
            name: rule.name.clone(),
            time_ms: millis(rule.time),
            attempts: rule.attempts,
            tasks: rule.tasks.map(|it| it as u64),
            size: rule.bytes.map(|it| it as u64),
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
