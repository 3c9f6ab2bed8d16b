//! Describes all settings for docs/configuration.md, with the real defaults, and with the ranges
//! that the parsers report.

mod programs;
mod rules;

use anyhow::{Context, Result, ensure};

use super::catalogue::{SETTINGS, Setting, Shown};
use super::given::Given;
use super::{Settings, file, units};
use crate::reload::RELOADED;

/// Values that every number, size or duration refuses, so that its parser names its range.
const WRONG_NUMBER: i64 = -1;
const WRONG_DURATION: &str = "99999d";

/// So little memory that it lowers every default that follows it.
const LITTLE_MEMORY: usize = 512 << 20;

/// Defaults that the node chooses while it runs, unless the help text has them.
const CHOSEN_DEFAULTS: [(&str, &str); 4] = [
    ("name", "the name in `data-dir`, else the host name"),
    ("uplink-key", "a random key"),
    ("uplink-ca", "the system's roots"),
    ("plain-clients", "`refuse` with a key, else `allow`"),
];

/// The default of a setting that is off unless it is set.
const NONE: &str = "none";

/// A key of the file, or of a table in it. Its texts are Markdown.
#[derive(Debug)]
pub struct Key {
    /// Such as `max-message`.
    pub name: &'static str,
    /// What applies if it is not set.
    pub default: String,
    /// Whole sentences.
    pub meaning: String,
    /// The valid values, if they are a range or a choice.
    pub values: Option<String>,
}

/// A key at the top level, which is also a flag and a variable.
#[derive(Debug)]
pub struct NodeSetting {
    /// Its name, default and meaning.
    pub key: Key,
    /// The placeholder after its flag, such as `SIZE`.
    pub value_name: &'static str,
    /// Such as `ZMESH_MAX_MESSAGE`.
    pub variable: String,
    /// Its section in `zmesh node --help`.
    pub heading: &'static str,
    /// Whether a running node can change it.
    pub is_reloaded: bool,
    /// Whether it takes several values.
    pub is_list: bool,
    /// Its default is at most the memory limit divided by this.
    pub memory_divisor: Option<u64>,
    /// Its keys, if it is a list of tables.
    pub table: Option<Table>,
}

/// A kind of table in the file, such as `[[topic]]`.
#[derive(Debug)]
pub struct Table {
    /// The heading of its section.
    pub title: &'static str,
    /// The lines of an example in the file.
    pub in_file: &'static [&'static str],
    /// The same example as the value of the flag.
    pub in_flag: &'static str,
    /// What else differs in a flag or variable.
    pub flag_details: &'static str,
    /// The keys that its parser accepts.
    accepted: Vec<&'static str>,
    /// The same keys with their descriptions, the important ones first.
    pub keys: Vec<Key>,
}

/// All settings, in the order of the catalogue. Fails if a table or one of its keys is not
/// described.
pub fn settings() -> Result<Vec<NodeSetting>> {
    SETTINGS.iter().map(describe).collect()
}

/// The reference entry of a setting. Its valid values are taken from the error that a wrong value
/// causes.
fn describe(setting: &Setting) -> Result<NodeSetting> {
    let shown = (setting.show)(&Settings::defaults());
    let is_table = matches!(shown, Some(Shown::Tables(_)));
    let help = setting.help.trim_end_matches("; repeatable");
    let (help, derived) = match help.split_once(" (default: ") {
        Some((help, default)) => (help, default.trim_end_matches(')')),
        None => (help, NONE),
    };
    let chosen = CHOSEN_DEFAULTS
        .iter()
        .find(|(name, _)| *name == setting.name);
    let default = match shown {
        Some(Shown::Text(text)) if !text.is_empty() => code(text),
        Some(Shown::Number(number)) => code(number),
        Some(Shown::List(all)) if !all.is_empty() => code(all.join(",")),
        _ => chosen.map_or(derived, |(_, default)| default).into(),
    };

    let stop = if help.ends_with('…') { "" } else { "." };
    let meaning = if is_table {
        setting.details.into()
    } else {
        format!("{help}{stop} {}", setting.details).trim().into()
    };
    let wrong = [
        Given::Integer(WRONG_NUMBER),
        Given::Text(WRONG_DURATION.into()),
    ];
    let refusal = |given| (setting.apply)(&mut Settings::defaults(), given).err();
    let mut refusals = wrong.iter().filter_map(refusal);
    Ok(NodeSetting {
        key: Key {
            name: setting.name,
            default,
            meaning,
            values: refusals.find_map(|it| valid_values(&it, help)),
        },
        value_name: setting.value_name,
        variable: setting.variable(),
        heading: setting.heading,
        is_reloaded: RELOADED.contains(&setting.name),
        is_list: setting.repeated,
        memory_divisor: memory_divisor(setting),
        table: is_table.then(|| describe_table(setting.name)).transpose()?,
    })
}

fn memory_divisor(setting: &Setting) -> Option<u64> {
    let bytes = |settings: &Settings| match (setting.show)(settings)? {
        Shown::Text(text) => units::parse_size(&text).ok(),
        _ => None,
    };
    let mut fitted = Settings::defaults();
    fitted.node.fit_to_memory(LITTLE_MEMORY);
    let usual = bytes(&Settings::defaults())?;
    let lowered = bytes(&fitted)?;
    (lowered < usual).then(|| LITTLE_MEMORY as u64 / lowered)
}

/// The reference entry of `[[name]]`. Fails if the described keys differ from the accepted ones.
fn describe_table(name: &str) -> Result<Table> {
    let mut table = rules::table(name)
        .or_else(|| programs::table(name))
        .with_context(|| format!("describe [[{name}]] in cli/src/settings/reference"))?;
    let mut described: Vec<_> = table.keys.iter().map(|it| it.name).collect();
    described.sort_unstable();
    table.accepted.sort_unstable();
    ensure!(
        described == table.accepted,
        "[[{name}]] has the keys {:?}, but cli/src/settings/reference describes {described:?}",
        table.accepted
    );

    for key in &mut table.keys {
        let start = format!("{} =", key.name);
        let others = table
            .in_file
            .iter()
            .filter(|it| !it.starts_with(&start))
            .copied()
            .collect::<Vec<_>>()
            .join("\n");
        let wrong = [WRONG_NUMBER.to_string(), format!("'{WRONG_DURATION}'")];
        key.values = wrong.iter().find_map(|wrong| {
            let text = format!("[[{name}]]\n{others}\n{start} {wrong}");
            valid_values(&file::parse("", &text).err()?.to_string(), &key.meaning)
        });
    }

    Ok(table)
}

/// The valid values that a refusal names, unless the meaning has them all.
fn valid_values(refusal: &str, meaning: &str) -> Option<String> {
    let (_, valid) = refusal.split_once("must be ")?;
    if let Some(choices) = valid.strip_prefix("one of ") {
        let is_known = choices.split(", ").all(|it| meaning.contains(it));
        let choices: Vec<_> = choices.split(", ").map(code).collect();
        return (!is_known).then(|| format!("One of {}", choices.join(", ")));
    }
    if valid.starts_with("text of ") {
        return Some(valid.replacen('t', "T", 1));
    }
    let (_, range) = valid.split_once(" from ")?;
    let (min, max) = range.split_once(" to ")?;
    let is_port = max == u16::MAX.to_string();
    (!is_port).then(|| format!("From {} to {}", code(min), code(in_days(max))))
}

/// Errors show long times in hours, but the parser reads days, too.
fn in_days(value: &str) -> String {
    match value.strip_suffix('h').map(str::parse::<u64>) {
        Some(Ok(hours)) if hours > 24 && hours % 24 == 0 => format!("{}d", hours / 24),
        _ => value.into(),
    }
}

fn key(name: &'static str, default: impl Into<String>, meaning: &str) -> Key {
    Key {
        name,
        default: default.into(),
        meaning: meaning.into(),
        values: None,
    }
}

fn code(value: impl std::fmt::Display) -> String {
    format!("`{value}`")
}
