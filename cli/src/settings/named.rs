//! Rules for named things such as services: `NAME:KEY=VALUE…`, separated by commas, in a flag or a
//! variable, tables in the file. A subject such as `prefix=PREFIX` can replace the name.

use std::collections::BTreeSet;

use toml::de::DeTable;
use zmesh_node::settings::RuleSubject;

use super::given::{Given, Refusal};
use super::tables::{RefusalAt, Table, check_rules};

/// The value that gives a key its built-in default, whatever a wider rule sets.
pub(super) const DEFAULT: &str = "default";

/// What users try when they mean [`DEFAULT`].
const NOTHING: [&str; 6] = ["", "none", "off", "no", "unset", "false"];

/// The keys of a table, with their values.
type Keys = Vec<(&'static str, String)>;

/// A rule as the user has written it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Written<R> {
    /// Has the defaults for the keys that are not in `own`.
    pub(super) rule: R,
    /// The keys with a value.
    pub(super) own: BTreeSet<&'static str>,
    /// The keys that are set to [`DEFAULT`].
    pub(super) unset: BTreeSet<&'static str>,
}

/// A type of rule.
pub(super) trait Named: Clone + Sized {
    /// The name of the setting and of the tables in the file.
    const NAME: &'static str;
    /// The thing that a rule applies to, with its article.
    const THING: &'static str;
    /// An example of a rule.
    const EXAMPLE: &'static str;
    /// The keys of which a table has exactly one.
    const SUBJECTS: &'static [&'static str];
    /// Its other keys.
    const KEYS: &'static [&'static str];
    /// The keys that a rule can take from a wider one.
    const INHERITED: &'static [&'static str] = &[];

    /// The rules, if the value has tables of this type.
    fn of_file(given: &Given) -> Option<&Vec<Written<Self>>>;
    /// A rule that only has a name.
    fn named(name: String) -> Self;
    fn name(&self) -> &str;
    /// Why the rule as a whole is not valid, if it is not.
    fn problem(&self) -> Option<String> {
        None
    }
    /// Sets one of [`Named::KEYS`]; `None` if it has no such key.
    fn set(&mut self, key: &str, given: &Given) -> Option<Result<(), Refusal>>;
    /// The values of the keys.
    fn values(&self) -> Vec<Option<String>>;
    /// Changes the values that conflict with those of the `own` keys. Returns the changed keys.
    fn yield_to(&mut self, _own: &BTreeSet<&str>) -> Vec<&'static str> {
        Vec::new()
    }

    fn value(&self, key: &str) -> Option<String> {
        let index = Self::KEYS.iter().position(|it| *it == key)?;
        self.values().swap_remove(index)
    }
}

/// Writes a rule's keys one by one.
struct Writer<R>(Written<R>);

impl<R: Named> Writer<R> {
    fn named(name: String) -> Self {
        Self(Written {
            rule: R::named(name),
            own: BTreeSet::new(),
            unset: BTreeSet::new(),
        })
    }

    fn set(&mut self, key: &str, given: &Given) -> Result<(), Refusal> {
        let Some(key) = R::KEYS.iter().find(|it| **it == key) else {
            let known = R::KEYS.join(", ");
            return Err(format!("is no key of {}; it has {known}", R::THING));
        };
        let Self(Written { rule, own, unset }) = self;
        let can_inherit = R::INHERITED.contains(key) && !own.contains(key);
        if can_inherit && *given == Given::Text(DEFAULT.into()) {
            unset.insert(key);
            return Ok(());
        }

        let result = rule.set(key, given).expect("it is one of its keys");
        own.insert(key);
        unset.remove(key);
        result.map_err(|refusal| {
            if can_inherit && NOTHING.contains(&&*given.shown()) {
                format!("{refusal}, or \"{DEFAULT}\" to drop the value of a wider rule")
            } else {
                refusal
            }
        })
    }

    /// Fails unless the rule could be valid. The values that it may inherit are not known yet.
    fn finish(self) -> Result<Written<R>, Refusal> {
        let mut rule = self.0.rule.clone();
        rule.yield_to(&self.0.own);
        match rule.problem() {
            Some(problem) => Err(problem),
            None => Ok(self.0),
        }
    }
}

/// Parses the rules of a flag, a variable or a list of strings in the file.
pub(super) fn read<R: Named>(given: &Given) -> Result<Vec<Written<R>>, Refusal> {
    let rules: Result<Vec<Written<R>>, Refusal> = match (given, R::of_file(given)) {
        (_, Some(rules)) => Ok(rules.clone()),
        (Given::Text(text), _) => text.split(',').map(|text| read_one(text.trim())).collect(),
        (Given::List(all), _) => all.iter().map(|text| read_one(text)).collect(),
        _ => Err(format!(
            "{}, or a table [[{}]] with a name",
            form::<R>(),
            R::NAME
        )),
    };
    let rules = rules?;
    check_all(&rules)?;
    Ok(rules)
}

/// The rules as tables.
pub(super) fn show<R: Named>(rules: &[R]) -> Vec<Keys> {
    let table = |rule: &R| table(rule, |key| rule.value(key));
    rules.iter().map(table).collect()
}

/// The rules as tables, with only the keys that the user has written.
pub(super) fn show_written<R: Named>(rules: &[Written<R>]) -> Vec<Keys> {
    let table = |written: &Written<R>| {
        table(&written.rule, |key| {
            if written.own.contains(key) {
                written.rule.value(key)
            } else {
                written.unset.contains(key).then(|| DEFAULT.into())
            }
        })
    };
    rules.iter().map(table).collect()
}

fn table<R: Named>(rule: &R, value: impl Fn(&str) -> Option<String>) -> Keys {
    let keys = R::KEYS.iter().filter_map(|key| Some((*key, value(key)?)));
    let (key, subject) = RuleSubject::of(rule.name()).setting();
    [(key, subject.into())].into_iter().chain(keys).collect()
}

/// Parses the rules in tables of the file.
pub(super) fn of_tables<R: Named>(
    tables: &[(usize, &DeTable<'_>)],
) -> Result<Vec<Written<R>>, RefusalAt> {
    let mut rules = Vec::new();
    for (at, table) in tables {
        let table = Table::of(R::NAME, *at, table, &[R::SUBJECTS, R::KEYS].concat())?;
        let mut names = Vec::new();
        for key in R::SUBJECTS {
            names.extend(table.read(key, |it| rule_name::<R>(key, &it.text()?))?);
        }

        let mut rule = match (names.pop(), names.is_empty()) {
            (Some(name), true) => Writer::named(name),
            (name, _) => {
                let problem = match name {
                    Some(_) => "takes only one",
                    None => "has no",
                };
                let table = R::NAME;
                let keys = R::SUBJECTS.join(" or ");
                return Err((*at, format!("[[{table}]] {problem} {keys}")));
            }
        };
        for key in R::KEYS {
            table.read(key, |given| rule.set(key, given))?;
        }
        rules.push(rule.finish().map_err(|refusal| (*at, refusal))?);
        check_all(&rules).map_err(|refusal| (*at, refusal))?;
    }
    Ok(rules)
}

fn check_all<R: Named>(rules: &[Written<R>]) -> Result<(), Refusal> {
    let shown = rules.iter().map(|it| shown(it.rule.name()));
    check_rules(&shown.collect::<Vec<_>>(), String::as_str)
}

/// The subject of a rule, for an error.
pub(super) fn shown(rule_name: &str) -> String {
    match RuleSubject::of(rule_name).setting() {
        ("name", name) => name.into(),
        (key, text) => format!("{key}={text}"),
    }
}

fn form<R: Named>() -> String {
    format!("must be NAME:KEY=VALUE, such as {}", R::EXAMPLE)
}

fn read_one<R: Named>(text: &str) -> Result<Written<R>, Refusal> {
    let mut parts = text.split(':');
    let first = parts.next().unwrap_or_default();
    let subject = first
        .split_once('=')
        .filter(|(key, _)| R::SUBJECTS[1..].contains(key));
    let (key, subject) = subject.unwrap_or(("name", first));
    let name = rule_name::<R>(key, subject)?;
    let mut rule = Writer::named(name.clone());
    for part in parts {
        let (key, value) = part.split_once('=').ok_or_else(form::<R>)?;
        let set = rule.set(key, &Given::Text(value.into()));
        set.map_err(|refusal| format!("{key} of {} {refusal}", shown(&name)))?;
    }
    rule.finish()
}

/// The name of the rule whose subject has this key and value.
fn rule_name<R: Named>(key: &str, text: &str) -> Result<String, Refusal> {
    let subject = match key {
        "prefix" => RuleSubject::Prefix(text),
        // `Named::problem` checks it.
        "group-prefix" => {
            return Ok(RuleSubject::Prefix(&RuleSubject::Group(text).rule_name()).rule_name());
        }
        "group" => RuleSubject::Group(text),
        _ if text.is_empty() || text.len() > 255 => {
            return Err(format!("{} has a name of 1 to 255 bytes", R::THING));
        }
        _ => RuleSubject::Name(text),
    };
    match subject.problem() {
        Some(problem) => Err(problem.into()),
        None => Ok(subject.rule_name()),
    }
}
