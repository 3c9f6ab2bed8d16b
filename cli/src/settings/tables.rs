//! Tables of the file, such as `[[queue]]`, and their keys.

use std::collections::HashSet;

use toml::de::DeTable;
use zmesh_node::settings::{MAX_RULES, WorkQueueRule};

use super::file::to_given;
use super::given::{Given, Refusal};
use super::named::Named;
use super::{find, rules};

/// Why a part of the file is refused, and the position of that part.
pub(super) type RefusalAt = (usize, Refusal);

/// A table in the file.
pub(super) struct Table {
    /// The name, such as `queue`.
    name: &'static str,
    /// The position of its start.
    pub(super) at: usize,
    keys: Vec<Key>,
}

/// A key of a table, with its value.
struct Key {
    /// Its position in the file.
    at: usize,
    name: String,
    given: Given,
}

impl Table {
    /// Checks that the table has no other keys than these.
    pub(super) fn of(
        name: &'static str,
        at: usize,
        table: &DeTable<'_>,
        known: &[&str],
    ) -> Result<Self, RefusalAt> {
        let mut keys = Vec::new();
        for (key, value) in table {
            let location = key.span().start;
            let key = key.get_ref().to_string();
            if !known.contains(&key.as_str()) {
                let shown: String = key.escape_debug().take(80).collect();
                let hint = misplaced_key_hint(name, &key).unwrap_or_default();
                let known = known.join(", ");
                let refusal = format!("unknown key `{shown}` of [[{name}]]; it has {known}{hint}");
                return Err((location, refusal));
            }
            keys.push(Key {
                at: location,
                name: key,
                given: to_given(value.get_ref()),
            });
        }
        Ok(Self { name, at, keys })
    }

    /// Parses an optional key.
    pub(super) fn read<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Given) -> Result<T, Refusal>,
    ) -> Result<Option<T>, RefusalAt> {
        let Some(Key { at, given, .. }) = self.keys.iter().find(|it| it.name == key) else {
            return Ok(None);
        };
        let value = read(given);
        let located = |refusal| (*at, format!("{key} = {}: {refusal}", given.shown()));
        value.map(Some).map_err(located)
    }

    /// Parses a required key.
    pub(super) fn need<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Given) -> Result<T, Refusal>,
    ) -> Result<T, RefusalAt> {
        let missing = || (self.at, format!("[[{}]] has no {key}", self.name));
        self.read(key, read)?.ok_or_else(missing)
    }
}

/// Where a key belongs that this table does not have.
fn misplaced_key_hint(table: &str, key: &str) -> Option<&'static str> {
    let is_of_work_queue = key == "name" || WorkQueueRule::KEYS.contains(&key);
    if table == rules::NAME && is_of_work_queue {
        return Some(". [[queue]] is the buffer of a subscriber: for tasks, write [[work-queue]]");
    }
    // `name` is more likely meant for the table.
    let is_setting = key != "name" && find(key).is_some();
    is_setting.then_some(". This is a setting of the node: move it above the first table")
}

/// Fails if there are too many rules, or two for the same thing.
pub(super) fn check_rules<T>(rules: &[T], key: impl Fn(&T) -> &str) -> Result<(), Refusal> {
    if rules.len() > MAX_RULES {
        return Err(format!("must be at most {MAX_RULES} rules"));
    }
    let mut seen = HashSet::new();
    match rules.iter().find(|rule| !seen.insert(key(rule))) {
        None => Ok(()),
        Some(rule) => {
            let shown: String = key(rule).escape_debug().take(80).collect();
            Err(format!("there are two rules for {shown}: keep one"))
        }
    }
}
