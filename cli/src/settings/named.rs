//! Rules for named things such as services: `NAME:KEY=VALUE…`, separated by commas, in a flag or a
//! variable, tables in the file. A subject such as `prefix=PREFIX` can replace the name.

use toml::de::DeTable;
use zmesh_node::settings::RuleSubject;

use super::given::{Given, Refusal};
use super::tables::{RefusalAt, Table, check_rules};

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

    /// The rules, if the value has tables of this type.
    fn of_file(given: &Given) -> Option<&Vec<Self>>;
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
}

/// Parses the rules of a flag, a variable or a list of strings in the file.
pub(super) fn read<R: Named>(given: &Given) -> Result<Vec<R>, Refusal> {
    let rules: Result<Vec<R>, Refusal> = match (given, R::of_file(given)) {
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
pub(super) fn show<R: Named>(rules: &[R]) -> Vec<Vec<(&'static str, String)>> {
    let table = |rule: &R| {
        let keys = R::KEYS.iter().copied().zip(rule.values());
        let keys = keys.filter_map(|(key, value)| Some((key, value?)));
        let (key, subject) = RuleSubject::of(rule.name()).setting();
        [(key, subject.into())].into_iter().chain(keys).collect()
    };
    rules.iter().map(table).collect()
}

/// Parses the rules in tables of the file.
pub(super) fn of_tables<R: Named>(tables: &[(usize, &DeTable<'_>)]) -> Result<Vec<R>, RefusalAt> {
    let mut rules = Vec::new();
    for (at, table) in tables {
        let table = Table::of(R::NAME, *at, table, &[R::SUBJECTS, R::KEYS].concat())?;
        let mut names = Vec::new();
        for key in R::SUBJECTS {
            names.extend(table.read(key, |it| rule_name::<R>(key, &it.text()?))?);
        }
        let mut rule = match (names.pop(), names.is_empty()) {
            (Some(name), true) => R::named(name),
            (name, _) => {
                let problem = name.map_or("has no", |_| "takes only one");
                let (table, keys) = (R::NAME, R::SUBJECTS.join(" or "));
                return Err((*at, format!("[[{table}]] {problem} {keys}")));
            }
        };
        for key in R::KEYS {
            table.read(key, |given| set(&mut rule, key, given))?;
        }
        rule.problem().map_or(Ok(()), |it| Err((*at, it)))?;
        rules.push(rule);
        check_all(&rules).map_err(|refusal| (*at, refusal))?;
    }
    Ok(rules)
}

fn check_all<R: Named>(rules: &[R]) -> Result<(), Refusal> {
    let shown = rules.iter().map(|it| shown(it.name()));
    check_rules(&shown.collect::<Vec<_>>(), String::as_str)
}

/// The subject of a rule, for an error.
fn shown(rule_name: &str) -> String {
    match RuleSubject::of(rule_name).setting() {
        ("name", name) => name.into(),
        (key, text) => format!("{key}={text}"),
    }
}

fn form<R: Named>() -> String {
    format!("must be NAME:KEY=VALUE, such as {}", R::EXAMPLE)
}

fn read_one<R: Named>(text: &str) -> Result<R, Refusal> {
    let mut parts = text.split(':');
    let first = parts.next().unwrap_or_default();
    let subject = first.split_once('=');
    let subject = subject.filter(|(key, _)| R::SUBJECTS[1..].contains(key));
    let (key, subject) = subject.unwrap_or(("name", first));
    let mut rule = R::named(rule_name::<R>(key, subject)?);
    for part in parts {
        let (key, value) = part.split_once('=').ok_or_else(form::<R>)?;
        let set = set(&mut rule, key, &Given::Text(value.into()));
        set.map_err(|refusal| format!("{key} of {} {refusal}", shown(rule.name())))?;
    }
    rule.problem().map_or(Ok(rule), Err)
}

fn set<R: Named>(rule: &mut R, key: &str, given: &Given) -> Result<(), Refusal> {
    let unknown = || {
        let known = R::KEYS.join(", ");
        Err(format!("is no key of {}; it has {known}", R::THING))
    };
    rule.set(key, given).unwrap_or_else(unknown)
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
