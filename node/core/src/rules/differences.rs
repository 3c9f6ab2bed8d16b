//! Names the settings that differ between members, and which members have which value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::merge::for_each_prefix;
use super::{Flags, MeshRules};
use crate::mesh::{Instance, Time};
use crate::settings::units::{show_duration, show_size};
use crate::settings::{RuleSubject, WorkQueueRule};
use crate::text;
use crate::wire::rules::{Queue, Settings, Topic};

/// The most settings that are listed as differing between members. If more differ, they probably
/// have a common cause, such as a missing configuration file.
const MAX_LISTED: usize = 32;

/// The text about a setting that differs between members names at most this many nodes for each
/// value of the setting.
const MAX_NODES: usize = 5;

/// A member whose settings are compared.
struct Compared<'a> {
    name: &'a str,
    settings: &'a Settings,
    flags: &'a Flags,
    min_copies: Option<u8>,
    /// If the member is absent: the time until its rules are forgotten.
    expires_in: Option<Time>,
}

/// The value of a setting, as a number for comparing and as text for display. When topic rules are
/// merged, the value with the highest number wins.
type Value = (u64, String);

/// What a setting applies to: the whole node, the topics with a prefix, or a queue.
#[derive(Clone, Copy)]
enum Subject<'a> {
    Node,
    Topics(&'a str),
    Queue(&'a str),
}

impl MeshRules {
    /// Records the setting `min-copies` of a peer or of this node, to report it if members differ.
    pub(crate) fn handle_min_copies(&mut self, node: Instance, copies: u8) {
        let previous = self.min_copies.insert(node, copies);
        if previous != Some(copies) {
            self.changes += 1;
        }
    }

    /// The settings that differ between members. An absent member is only listed if its value wins
    /// the merge of the topic rules, and no present member has that value.
    pub fn differences(&self, now: Time) -> Vec<Difference> {
        let members = self
            .others
            .values()
            .map(|it| (&it.rules, &it.flags, it.until))
            .chain([(&self.own, &self.own_flags, None)])
            .map(|(rules, flags, until)| Compared {
                name: &rules.name,
                settings: &rules.settings,
                flags,
                min_copies: self.min_copies.get(&rules.version.instance).copied(),
                expires_in: until.map(|it| it.saturating_sub(now)),
            });

        let mut members: Vec<Compared<'_>> = members.collect();
        members.sort_by_key(|it| it.name);
        let mut found = of_topics(&members);
        members.retain(|it| it.expires_in.is_none());

        let sizes = members.iter().map(|it| (it, size(it.settings.kept_size)));
        found.extend(compare(Subject::Node, "kept-size", sizes));
        let copies = members
            .iter()
            .filter_map(|it| Some((it, number(it.min_copies?.into()))));
        found.extend(compare(Subject::Node, "min-copies", copies));
        found.extend(of_queues(&members).take(MAX_LISTED));
        found.truncate(MAX_LISTED);
        found
    }
}

/// Compares the members' topic rules prefix by prefix. Skips the remaining prefixes once it has
/// found [`MAX_LISTED`] differences.
fn of_topics(members: &[Compared<'_>]) -> Vec<Difference> {
    let lists: Vec<&[Topic]> = members.iter().map(|it| &it.settings.topics[..]).collect();
    let mut found = Vec::new();
    for_each_prefix(&lists, |prefix, rules| {
        if found.len() >= MAX_LISTED {
            return;
        }

        let subject = Subject::Topics(prefix);
        let are_equal = rules.iter().all(|it| *it == rules[0]);
        let rules = members.iter().zip(rules.iter().copied());
        found.extend(of_feed(subject, rules.clone()));
        if are_equal {
            return;
        }

        let keep = |rule: Option<&Topic>| number(rule.map_or(0, |it| it.keep.into()));
        let keeps = rules.clone().map(|(member, rule)| (member, keep(rule)));
        found.extend(compare(subject, "keep", keeps));
        let keeping = rules.clone().filter_map(|(member, rule)| {
            let time = rule.filter(|it| it.keep > 0)?.keep_for_ms;
            Some((member, time.map_or_else(unset, duration)))
        });
        // Compare `order` only if no member has `keep`, because `keep` implies one order per topic
        // anyway.
        if keeping.clone().next().is_some() {
            found.extend(compare(subject, "keep-for", keeping));
        } else {
            let orders = rules.map(|(member, rule)| (member, order(rule)));
            found.extend(compare(subject, "order", orders));
        }
    });
    found
}

/// The difference in `feed` between the members that have `keep` for a prefix. There, `false` wins.
fn of_feed<'a>(
    subject: Subject<'_>,
    rules: impl Iterator<Item = (&'a Compared<'a>, Option<&'a Topic>)> + Clone,
) -> Option<Difference> {
    let keeping = rules.filter_map(|(member, rule)| {
        let rule = rule.filter(|it| it.keep > 0)?;
        Some((member, member.flags.is_feed(rule)))
    });
    if !keeping.clone().any(|(_, is_feed)| is_feed) {
        return None;
    }

    let value = |is_feed: bool| (u64::from(!is_feed), is_feed.to_string());
    let values = keeping.map(|(member, is_feed)| (member, value(is_feed)));
    compare(subject, "feed", values)
}

fn of_queues(members: &[Compared<'_>]) -> impl Iterator<Item = Difference> {
    let rules = members.iter().flat_map(|it| &it.settings.queues);
    let names: BTreeSet<&str> = rules.map(|it| &*it.name).collect();
    names.into_iter().flat_map(move |name| {
        let default = Queue::of(&WorkQueueRule::named(name));
        let rules: Vec<_> = members
            .iter()
            .map(|it| rule_for(&it.settings.queues, name))
            .map(|it| it.unwrap_or(&default))
            .collect();
        let setting = |setting, value: fn(&Queue) -> Value| {
            let values = members.iter().zip(rules.iter().map(|it| value(it)));
            compare(Subject::Queue(name), setting, values)
        };
        let found = [
            setting("time", |it| duration(it.time_ms)),
            setting("attempts", |it| number(it.attempts.into())),
            setting("tasks", |it| it.tasks.map_or_else(unset, number)),
            setting("size", |it| it.size.map_or_else(unset, size)),
        ];
        found.into_iter().flatten()
    })
}

/// The rule of this name, or else the wider one that applies in its place.
fn rule_for<'a>(rules: &'a [Queue], name: &str) -> Option<&'a Queue> {
    let covers = |it: &&Queue| RuleSubject::of(&it.name).covers(RuleSubject::of(name));
    let wider = || rules.iter().filter(covers).max_by_key(|it| it.name.len());
    rules.iter().find(|it| it.name == name).or_else(wider)
}

/// The difference between the members' values of one setting, if there is one.
fn compare<'a>(
    subject: Subject<'_>,
    setting: &str,
    values: impl Iterator<Item = (&'a Compared<'a>, Value)>,
) -> Option<Difference> {
    let mut groups: BTreeMap<Value, Vec<&Compared<'_>>> = BTreeMap::new();
    for (member, value) in values {
        groups.entry(value).or_default().push(member);
    }
    let highest = groups.keys().next_back()?.clone();
    let expires_in: Option<Vec<Time>> = groups[&highest].iter().map(|it| it.expires_in).collect();
    let expires_in = expires_in.and_then(|times| times.into_iter().max());
    groups.retain(|value, members| {
        let lists_absent = expires_in.is_some() && *value == highest;
        members.retain(|it| it.expires_in.is_none() || lists_absent);
        !members.is_empty()
    });
    if groups.len() < 2 {
        return None;
    }

    let side = |((_, value), members): (Value, Vec<&Compared<'_>>)| SettingValue {
        value,
        absent: members.iter().all(|it| it.expires_in.is_some()),
        nodes: members.iter().map(|it| shown(it.name)).collect(),
    };
    let (prefix, queue) = match subject {
        Subject::Node => (None, None),
        Subject::Topics(prefix) => (Some(shown(prefix)), None),
        Subject::Queue(name) => (None, Some(shown(name))),
    };
    let (_, winner) = highest;
    let mut difference = Difference {
        setting: setting.into(),
        applies: prefix.is_some().then_some(winner),
        prefix,
        queue,
        values: groups.into_iter().rev().map(side).collect(),
        ends_in_seconds: expires_in.map(|it| it.as_secs()),
        text: String::new(),
    };
    difference.text = describe(&difference);
    Some(difference)
}

/// A sentence such as `keep differs for the topics "STATE.": 1 at a b, 0 at c; 1 applies`.
fn describe(difference: &Difference) -> String {
    let side = |side: &SettingValue| {
        let nodes = side.nodes[..side.nodes.len().min(MAX_NODES)].join(" ");
        let more = match side.nodes.len().saturating_sub(MAX_NODES) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let absent = if side.absent { " (absent)" } else { "" };
        format!("{} at {nodes}{more}{absent}", side.value)
    };

    let sides: Vec<String> = difference.values.iter().map(side).collect();
    let subject = match (&difference.prefix, &difference.queue) {
        (Some(prefix), _) => format!(" for the topics \"{prefix}\""),
        (_, Some(queue)) => match RuleSubject::of(queue) {
            RuleSubject::Name(queue) => format!(" for the work queue \"{queue}\""),
            RuleSubject::Prefix(prefix) => format!(" for the work queues \"{prefix}…\""),
            RuleSubject::Group(group) => format!(" for the group \"{group}\""),
        },
        (None, None) => String::new(),
    };

    let result = match (&difference.applies, difference.ends_in_seconds) {
        (None, _) => String::new(),
        (Some(value), None) => format!("; {value} applies"),
        (Some(value), Some(expires_in)) => {
            format!(
                "; {value} applies for another {} min",
                expires_in.div_ceil(60)
            )
        }
    };

    let setting = &difference.setting;
    let sides = sides.join(", ");
    format!("{setting} differs{subject}: {sides}{result}")
}

fn shown(name: &str) -> String {
    text::of(name.as_bytes())
}

fn number(number: u64) -> Value {
    (number, number.to_string())
}

fn size(bytes: u64) -> Value {
    (bytes, show_size(bytes))
}

fn duration(millis: u64) -> Value {
    (millis, show_duration(Duration::from_millis(millis)))
}

fn unset() -> Value {
    (u64::MAX, "none".into())
}

fn order(rule: Option<&Topic>) -> Value {
    if rule.is_some_and(|it| it.has_one_order) {
        (1, "topic".into())
    } else {
        (0, "publisher".into())
    }
}

/// A setting that differs between members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Difference {
    /// The setting's name in the configuration file, such as `keep` or `kept-size`.
    pub setting: String,
    /// The prefix of the topics, for a setting of `[[topic]]`.
    pub prefix: Option<String>,
    /// The name of the queue, for a setting of `[[work-queue]]`.
    pub queue: Option<String>,
    /// Each value of the setting, with the members that have configured it. The highest value comes
    /// first.
    pub values: Vec<SettingValue>,
    /// For a setting of `[[topic]]`: the merged value, which all nodes apply. `None` for other
    /// settings, where each node applies its own value.
    pub applies: Option<String>,
    /// If only absent members have configured the value that all nodes apply: the time until their
    /// rules expire, and the value stops applying.
    pub ends_in_seconds: Option<u64>,
    /// A sentence that describes the difference for people, without a full stop.
    pub text: String,
}

/// One of the values of a setting that differs between members, and the members that have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingValue {
    /// The value as in the configuration file; `none` if it is not set.
    pub value: String,
    /// The names of the members that have this value, sorted.
    pub nodes: Vec<String>,
    /// Whether all members with this value are dead or have left.
    pub absent: bool,
}
