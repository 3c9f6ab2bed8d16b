//! The rules of a member, as nodes send them to each other.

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

/// The rules of one member.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct MemberRules {
    /// The member's id, which stays the same after restarts.
    pub id: [u8; 16],
    /// The member's name.
    pub name: String,
    /// The version of the rules. A higher version replaces a lower one.
    pub version: Version,
    /// For how many milliseconds the member has been absent; 0 if it is present. Without this,
    /// nodes that join one after the other would remember it for ever.
    pub absent_ms: u32,
    /// The member's rules for topics and queues.
    pub settings: Settings,
}

/// Flags of a member's topic rules: the index of each rule with `when-full = refuse`, and 65536
/// plus the index of each rule with `notify-expiry`.
pub type Positions = Vec<u32>;

/// A setting of a topic rule that travels in [`Positions`], with its offset there.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RuleFlag {
    /// The rule has `when-full = refuse`.
    Protected = 0,
    /// The rule has `notify-expiry`. Older nodes find no rule at this offset, and ignore the flag.
    Notifying = 1 << 16,
}

impl RuleFlag {
    /// The position that sets this flag for the rule at `index`.
    pub(crate) fn position(self, index: u32) -> u32 {
        self as u32 + index
    }

    /// The index of the rule for which a position sets this flag. The index can be out of range.
    pub(crate) fn index_in(self, position: u32) -> Option<usize> {
        Some(position.checked_sub(self as u32)? as usize)
    }
}

/// Optional additions at the end of a message with rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Decode)]
pub struct RuleNotes {
    /// The flags of each listed member's topic rules. Empty if no member has flags.
    pub positions: Trailing<Positions>,
    /// Earlier merged rules that the sender has applied until recently.
    pub former: Trailing<FormerRules>,
}

impl Encode for RuleNotes {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.positions.encode_before(&self.former, encoder)
    }
}

/// An earlier version of the mesh's merged topic rules, in which some topics still had a `keep`
/// that they have lost since.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FormerRules {
    /// The topic rules of the earlier merge.
    pub topics: Vec<Topic>,
    /// How many milliseconds ago these rules were replaced.
    pub age_ms: u32,
}

/// The version of a member's rules. Versions from different processes of that member are ordered as
/// gossip orders the processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Version {
    /// The epoch of the process.
    pub epoch: u64,
    /// The process that has published the rules.
    pub instance: Instance,
    /// Rises each time that the process changes its rules.
    pub revision: u64,
}

/// The settings that members compare. Only the topic rules are merged.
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
    /// Whether `order` is `topic`.
    pub has_one_order: bool,
    /// The setting `keep`: how many last messages of each topic are stored.
    pub keep: u32,
    /// The setting `keep-for`: after how many milliseconds a value expires.
    pub keep_for_ms: Option<u64>,
}

/// A `[[work-queue]]` rule, without its port.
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
    /// Empty rules for a process that does not know its member id and name yet.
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

    /// Cuts received rules down to the limits that a valid configuration has.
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

/// Cuts received topic rules down to the limits that a valid configuration has.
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
