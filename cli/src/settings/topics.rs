//! Rules for topics with a prefix: `PREFIX=ORDER` or `PREFIX=keep=N`, separated by commas, in a
//! flag or a variable, tables `[[topic]]` in the file.

use std::ops::RangeInclusive;
use std::time::Duration;

use toml::de::DeTable;
use zmesh_core::names::{RESERVED_RULE, is_reserved};
use zmesh_node::settings::{MAX_KEEP, TopicOrder, TopicRule};

use super::given::{Given, Refusal};
use super::tables::{RefusalAt, Table, check_rules};
use super::units;

/// The name of the setting.
pub(super) const NAME: &str = "topic";

const FORM: &str = "must be PREFIX=ORDER or PREFIX=keep=N[:keep-for=TIME], such as ORDER.=topic or \
                    STATE.=keep=1";

/// Keys of a table in the file.
pub(super) const KEYS: [&str; 7] = [
    "prefix",
    "order",
    "keep",
    "keep-for",
    "when-full",
    "notify-expiry",
    "feed",
];

/// The values of `when-full`, each with whether it protects the topics.
const WHEN_FULL: [(&str, bool); 2] = [("evict", false), ("refuse", true)];

const KEEP_FOR: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(366 * 24 * 3600);

/// Parses the rules of a flag, a variable or a list of strings in the file.
pub(super) fn read(given: &Given) -> Result<Vec<TopicRule>, Refusal> {
    let written: Result<Vec<StatedRule>, Refusal> = match given {
        Given::Text(text) => text.split(',').map(|text| read_one(text.trim())).collect(),
        Given::List(all) => all.iter().map(|text| read_one(text)).collect(),
        Given::Topics(rules) => return Ok(rules.clone()),
        _ => Err(format!(
            "{FORM}, or a table [[topic]] with prefix and order or keep"
        )),
    };
    let written = written?;
    check_rules(&written, |it| &it.rule.prefix)?;
    check_feeds(written).map_err(|(_, refusal)| refusal)
}

/// A rule, and whether its text has the key `feed`.
struct StatedRule {
    rule: TopicRule,
    names_feed: bool,
}

/// Topic rules inherit nothing. So a rule that only changes `keep` for a part of a feed would end
/// that feed by accident. The error has the position of such a rule.
fn check_feeds(written: Vec<StatedRule>) -> Result<Vec<TopicRule>, (usize, Refusal)> {
    let rules: Vec<_> = written.iter().map(|it| it.rule.clone()).collect();
    for (position, stated) in written.iter().enumerate() {
        if !stated.names_feed
            && let Some(feed) = feed_around(&stated.rule, &rules)
        {
            let refusal = format!(
                "the rule for {:?} lies within the feed {:?}: give it feed = true, or feed = \
                 false for last values",
                stated.rule.prefix, feed.prefix
            );
            return Err((position, refusal));
        }
    }
    Ok(rules)
}

/// The feed that would have the messages of `rule` without that rule.
fn feed_around<'a>(rule: &TopicRule, rules: &'a [TopicRule]) -> Option<&'a TopicRule> {
    let is_wider =
        |it: &&TopicRule| it.prefix != rule.prefix && rule.prefix.starts_with(&it.prefix);
    let nearest = rules
        .iter()
        .filter(is_wider)
        .max_by_key(|it| it.prefix.len());
    nearest.filter(|it| it.is_feed && rule.keep > 0)
}

/// The rules as tables.
pub(super) fn show(rules: &[TopicRule]) -> Vec<Vec<(&'static str, String)>> {
    let table = |rule: &TopicRule| {
        let keeps = rule.keep > 0;
        let values = [
            Some(rule.prefix.clone()),
            (!keeps).then(|| rule.order.name().to_string()),
            keeps.then(|| rule.keep.to_string()),
            rule.keep_for.map(units::show_duration),
            rule.is_protected.then(|| "refuse".into()),
            rule.notifies_expiry.then(|| "true".into()),
            (rule.is_feed || feed_around(rule, rules).is_some()).then(|| rule.is_feed.to_string()),
        ];
        KEYS.into_iter()
            .zip(values)
            .filter_map(|(key, value)| Some((key, value?)))
            .collect()
    };
    rules.iter().map(table).collect()
}

/// Parses the rules in tables of the file.
pub(super) fn of_tables(tables: &[(usize, &DeTable<'_>)]) -> Result<Vec<TopicRule>, RefusalAt> {
    let mut rules = Vec::new();
    for (at, table) in tables {
        let table = Table::of(NAME, *at, table, &KEYS)?;
        let prefix = table.need("prefix", |it| read_prefix(&it.text()?))?;
        let values = Values {
            order: table.read("order", |it| it.choice(&TopicOrder::ALL))?,
            keep: table.read("keep", read_keep)?,
            keep_for: table.read("keep-for", |it| it.duration(KEEP_FOR))?,
            is_protected: table.read("when-full", |it| it.choice(&WHEN_FULL))?,
            notifies_expiry: table.read("notify-expiry", Given::boolean)?,
            is_feed: table.read("feed", Given::boolean)?,
        };
        let rule = values.into_rule(prefix);
        rules.push(rule.map_err(|refusal| (*at, refusal))?);
        check_rules(&rules, |it| &it.rule.prefix).map_err(|refusal| (*at, refusal))?;
    }
    check_feeds(rules).map_err(|(position, refusal)| (tables[position].0, refusal))
}

/// The values of a rule.
#[derive(Debug, Default)]
struct Values {
    order: Option<TopicOrder>,
    keep: Option<u32>,
    keep_for: Option<Duration>,
    is_protected: Option<bool>,
    notifies_expiry: Option<bool>,
    is_feed: Option<bool>,
}

impl Values {
    /// Combines them, and checks that they match.
    fn into_rule(self, prefix: String) -> Result<StatedRule, Refusal> {
        let keep = self.keep.unwrap_or_default();
        if self.order.is_none() && self.keep.is_none() {
            return Err("[[topic]] has no order and no keep".into());
        }
        if keep > 0 && self.order == Some(TopicOrder::Publisher) {
            return Err("topics with keep have order = topic: remove the order".into());
        }
        if keep == 0 && self.keep_for.is_some() {
            return Err("keep-for needs keep, the number of messages".into());
        }
        if keep == 0 && self.is_protected.is_some() {
            return Err("when-full needs keep, the number of messages".into());
        }
        if self.notifies_expiry == Some(true) && self.keep_for.is_none() {
            return Err("notify-expiry needs keep-for, the time after which values expire".into());
        }
        let is_feed = self.is_feed == Some(true);
        if is_feed && keep == 0 {
            return Err("feed needs keep, the number of messages".into());
        }
        if is_feed && self.notifies_expiry == Some(true) {
            return Err("the subscribers of a feed have no values: remove notify-expiry".into());
        }

        let rule = TopicRule {
            prefix,
            order: match keep {
                0 => self.order.unwrap_or_default(),
                _ => TopicOrder::Topic,
            },
            keep,
            keep_for: self.keep_for,
            is_protected: self.is_protected == Some(true),
            notifies_expiry: self.notifies_expiry == Some(true),
            is_feed,
            is_removed: false,
        };

        let names_feed = self.is_feed.is_some();
        Ok(StatedRule { rule, names_feed })
    }

    /// Parses the part of a flag after the prefix.
    fn parse(prefix: &str, text: &str) -> Result<Self, Refusal> {
        let mut values = Self::default();
        for part in text.split(':') {
            let (key, value) = match part.split_once('=') {
                None => ("the order", part),
                Some((key, value)) if KEYS[2..].contains(&key) => (key, value),
                Some(_) => return Err(FORM.into()),
            };
            values
                .set(key, &Given::Text(value.into()))
                .map_err(|refusal| format!("{key} of {prefix} {refusal}"))?;
        }
        Ok(values)
    }

    fn set(&mut self, key: &str, given: &Given) -> Result<(), Refusal> {
        match key {
            "keep" => self.keep = Some(read_keep(given)?),
            "keep-for" => self.keep_for = Some(given.duration(KEEP_FOR)?),
            "when-full" => self.is_protected = Some(given.choice(&WHEN_FULL)?),
            "notify-expiry" => self.notifies_expiry = Some(given.boolean()?),
            "feed" => self.is_feed = Some(given.boolean()?),
            _ => self.order = Some(given.choice(&TopicOrder::ALL)?),
        }
        Ok(())
    }
}

fn read_keep(given: &Given) -> Result<u32, Refusal> {
    let keep = given.number(0..=u64::from(MAX_KEEP))?;
    Ok(keep as u32)
}

fn read_one(text: &str) -> Result<StatedRule, Refusal> {
    // A prefix can contain `=`, too.
    let mut splits = text
        .rmatch_indices('=')
        .map(|(at, _)| (&text[..at], &text[at + 1..]));
    let parsed =
        splits.find_map(|(prefix, rest)| Some((prefix, Values::parse(prefix, rest).ok()?)));
    if let Some((prefix, values)) = parsed {
        return values.into_rule(read_prefix(prefix)?);
    }
    let (prefix, rest) = text.split_once('=').ok_or(FORM)?;
    Err(Values::parse(prefix, rest).err().unwrap_or(FORM.into()))
}

/// Checks a prefix. The empty prefix matches every topic.
pub(super) fn read_prefix(text: &str) -> Result<String, Refusal> {
    const LONGEST: usize = 4096;
    if text.len() > LONGEST {
        return Err(format!("a prefix has at most {LONGEST} bytes"));
    }
    if is_reserved(text.as_bytes()) {
        return Err(RESERVED_RULE.into());
    }
    Ok(text.into())
}
