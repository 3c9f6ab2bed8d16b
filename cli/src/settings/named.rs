//! Rules for named things such as services: `NAME:KEY=VALUE…`, separated by commas, in a flag or a
//! variable, tables in the file.

use toml::de::DeTable;
use zmesh_core::names::{RESERVED_RULE, is_reserved};
use zmesh_node::config::MAX_RULES;

use super::given::{Given, Refusal};
use super::tables::{RefusalAt, Table, refuse_twice};

/// Maximum length of a name in bytes.
const LONGEST: usize = 255;

/// A type of rule.
pub(super) trait Named: Clone + Sized {
    /// The name of the setting and of the tables in the file.
    const NAME: &'static str;
    /// The thing that a rule applies to, with its article.
    const THING: &'static str;
    /// An example of a rule.
    const EXAMPLE: &'static str;
    /// Keys of a table; the first is `name`.
    const KEYS: &'static [&'static str];

    /// The rules, if the value has tables of this type.
    fn of_file(given: &Given) -> Option<&Vec<Self>>;
    /// A rule that only has a name.
    fn named(name: String) -> Self;
    fn name(&self) -> &str;
    /// Sets a key other than `name`; `None` if it has no such key.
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
    if rules.len() > MAX_RULES {
        return Err(format!("must be at most {MAX_RULES} rules"));
    }
    refuse_twice(&rules, R::name)?;
    Ok(rules)
}

/// The rules as tables.
pub(super) fn show<R: Named>(rules: &[R]) -> Vec<Vec<(&'static str, String)>> {
    let table = |rule: &R| {
        let keys = R::KEYS.iter().copied().zip(rule.values());
        keys.filter_map(|(key, value)| Some((key, value?)))
            .collect()
    };
    rules.iter().map(table).collect()
}

/// Parses the rules in tables of the file.
pub(super) fn of_tables<R: Named>(tables: &[(usize, &DeTable<'_>)]) -> Result<Vec<R>, RefusalAt> {
    let mut rules = Vec::new();
    for (at, table) in tables {
        let table = Table::of(R::NAME, *at, table, R::KEYS)?;
        let name = table.need("name", |it| read_name::<R>(&it.text()?))?;
        let mut rule = R::named(name);
        for key in &R::KEYS[1..] {
            table.read(key, |given| set(&mut rule, key, given))?;
        }
        rules.push(rule);
        refuse_twice(&rules, R::name).map_err(|refusal| (*at, refusal))?;
    }
    Ok(rules)
}

fn form<R: Named>() -> String {
    format!("must be NAME:KEY=VALUE, such as {}", R::EXAMPLE)
}

fn read_one<R: Named>(text: &str) -> Result<R, Refusal> {
    let mut parts = text.split(':');
    let name = read_name::<R>(parts.next().unwrap_or_default())?;
    let mut rule = R::named(name);
    for part in parts {
        let (key, value) = part.split_once('=').ok_or_else(form::<R>)?;
        let set = set(&mut rule, key, &Given::Text(value.into()));
        set.map_err(|refusal| format!("{key} of {} {refusal}", rule.name()))?;
    }
    Ok(rule)
}

fn set<R: Named>(rule: &mut R, key: &str, given: &Given) -> Result<(), Refusal> {
    let unknown = || {
        let known = R::KEYS[1..].join(", ");
        Err(format!("is no key of {}; it has {known}", R::THING))
    };
    rule.set(key, given).unwrap_or_else(unknown)
}

fn read_name<R: Named>(text: &str) -> Result<String, Refusal> {
    if text.is_empty() || text.len() > LONGEST {
        return Err(format!("{} has a name of 1 to {LONGEST} bytes", R::THING));
    }
    if is_reserved(text.as_bytes()) {
        return Err(RESERVED_RULE.into());
    }
    Ok(text.into())
}
