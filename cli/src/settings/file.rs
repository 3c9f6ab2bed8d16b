//! Settings from a TOML file. Every error names the line.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, bail};
use toml::de::{DeTable, DeValue};
use zmesh_node::settings::{ClientRule, ServiceRule, WorkQueueRule};

use super::catalogue::SETTINGS;
use super::given::Given;
use super::given::path::BACKSLASH;
use super::named::Named;
use super::{Origin, endpoints, find, most_similar, named, rules, tables, topics, tunnels};
use crate::text;

/// Maximum size of the file.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Reads the file's settings, in the order of its lines.
pub(super) fn read(path: &Path) -> Result<Vec<Origin>> {
    let name = path.display();
    let file = std::fs::File::open(path).with_context(|| format!("cannot read {name}"))?;
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {name}"))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        bail!("{name} is larger than 1 MiB: is it the right file?");
    }
    let name = name.to_string();
    parse(&name, &text::decode(&name, &bytes)?)
}

/// Parses the text of a file with this name.
pub(super) fn parse(name: &str, text: &str) -> Result<Vec<Origin>> {
    let table = DeTable::parse(text).map_err(|error| {
        let line = error.span().map_or(1, |span| line_of(text, span.start));
        let message = error.message().trim().replace('\n', ", ");
        let hint = syntax_hint(&message, text.lines().nth(line - 1).unwrap_or_default());
        let hint = hint.map_or(String::new(), |it| format!(": {it}"));
        anyhow::anyhow!("{name}:{line}: {message}{hint}")
    })?;

    let mut settings = Vec::new();
    for (key, value) in table.get_ref() {
        let start = key.span().start;
        let line = line_of(text, start);
        let Some(setting) = find(key.get_ref()) else {
            bail!("{name}:{line}: {}", unknown(key.get_ref()));
        };

        let located = |(at, refusal): tables::RefusalAt| {
            anyhow::anyhow!("{name}:{}: {refusal}", line_of(text, at))
        };
        let given = match tables_of(value.get_ref()) {
            Some(tables) if setting.name == rules::NAME => {
                Given::Rules(rules::of_tables(&tables).map_err(located)?)
            }
            Some(tables) if setting.name == topics::NAME => {
                Given::Topics(topics::of_tables(&tables).map_err(located)?)
            }
            Some(tables) if setting.name == ServiceRule::NAME => {
                Given::Services(named::of_tables(&tables).map_err(located)?)
            }
            Some(tables) if setting.name == WorkQueueRule::NAME => {
                Given::WorkQueues(named::of_tables(&tables).map_err(located)?)
            }
            Some(tables) if setting.name == ClientRule::NAME => {
                Given::Clients(named::of_tables(&tables).map_err(located)?)
            }
            Some(tables) if setting.name == endpoints::NAME => {
                Given::Endpoints(endpoints::of_tables(&tables).map_err(located)?)
            }
            Some(tables) if setting.name == tunnels::NAME => {
                Given::Tunnels(tunnels::of_tables(&tables).map_err(located)?)
            }
            _ => to_given(value.get_ref()),
        };

        let location = format!(
            "{name}:{line}: {} = {}",
            setting.name,
            given.shown_for(setting.name)
        );
        settings.push((
            start,
            Origin {
                setting,
                given,
                location,
            },
        ));
    }

    settings.sort_by_key(|(start, _)| *start);
    Ok(settings.into_iter().map(|(_, origin)| origin).collect())
}

/// The remedy for a syntax error in this line.
fn syntax_hint(message: &str, line: &str) -> Option<&'static str> {
    if message.contains("duplicate key") {
        Some("it is set further up, too; keep one")
    } else if line.contains('\\') {
        Some(BACKSLASH)
    } else if line.contains(['“', '”', '„', '‘', '’']) {
        Some("replace the typographic quotes with \"")
    } else if line.contains(['\u{a0}', '\u{200b}', '\u{feff}']) {
        Some("the line has an invisible character; type it again")
    } else {
        None
    }
}

fn unknown(key: &str) -> String {
    let best = most_similar(key, SETTINGS.iter().map(|setting| setting.name)).unwrap_or_default();
    let key: String = key.chars().take(80).flat_map(char::escape_debug).collect();
    format!("unknown key `{key}`; the nearest that exists is `{best}`")
}

fn line_of(text: &str, offset: usize) -> usize {
    let before = text.as_bytes().iter().take(offset);
    1 + before.filter(|byte| **byte == b'\n').count()
}

/// The tables of a list, each with its position in the file; `None` if the list has other elements.
fn tables_of<'a>(value: &'a DeValue<'a>) -> Option<Vec<(usize, &'a DeTable<'a>)>> {
    let DeValue::Array(values) = value else {
        return None;
    };
    values
        .iter()
        .map(|value| match value.get_ref() {
            DeValue::Table(table) => Some((value.span().start, table)),
            _ => None,
        })
        .collect()
}

/// Converts a TOML value. A value that no setting accepts becomes a description for the error
/// message.
pub(super) fn to_given(value: &DeValue<'_>) -> Given {
    match value {
        DeValue::String(text) => Given::Text(text.to_string()),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or(Given::Other("a number beyond all limits"), Given::Integer),
        DeValue::Array(values) => {
            let texts: Option<Vec<String>> = values
                .iter()
                .map(|value| value.get_ref().as_str().map(String::from))
                .collect();
            texts.map_or(
                Given::Other("a list of other things than text"),
                Given::List,
            )
        }
        DeValue::Float(_) => Given::Other("a number with a fraction"),
        DeValue::Boolean(boolean) => Given::Boolean(*boolean),
        DeValue::Datetime(_) => Given::Other("a date"),
        DeValue::Table(_) => Given::Other("a table"),
    }
}
