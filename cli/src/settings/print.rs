//! Prints the current settings as a TOML file.

use super::Settings;
use super::catalogue::{SETTINGS, Setting, Shown};

/// Every setting with its help text. Settings derived from others are commented out.
pub(super) fn to_toml(settings: &Settings) -> String {
    let mut file = String::new();
    for setting in &SETTINGS {
        file.push_str(&format!("# {}\n", setting.help));
        match (setting.show)(settings) {
            None => file.push_str(&format!("# {} =\n", setting.name)),
            // An empty list would conflict with `[[…]]` tables that a user adds below.
            Some(Shown::Tables(all)) if all.is_empty() => {
                file.push_str(&format!("# {} = []\n", setting.name));
            }
            Some(value) => file.push_str(&format!("{} = {}\n", setting.name, toml_literal(value))),
        }
    }
    file
}

/// A setting's value as TOML, on one line.
pub(crate) fn value(setting: &Setting, settings: &Settings) -> String {
    let shown = (setting.show)(settings).map_or_else(|| "unset".into(), toml_literal);
    let lines: Vec<&str> = shown.lines().map(str::trim).collect();
    lines.join(" ")
}

/// A value as TOML.
fn toml_literal(value: Shown) -> String {
    let value = match value {
        Shown::Number(number) => return number.to_string(),
        Shown::Text(text) => toml::Value::String(text),
        Shown::List(all) => toml::Value::Array(all.into_iter().map(toml::Value::String).collect()),
        Shown::Tables(all) => return inline_tables(all),
    };
    value.to_string()
}

/// Inline tables, one a line: tables of the form `[[…]]` would have to follow all other settings.
fn inline_tables(all: Vec<Vec<(&'static str, Shown)>>) -> String {
    let table = |keys: Vec<(&'static str, Shown)>| {
        let keys = keys.into_iter().map(|(key, value)| {
            let value = toml_literal(value);
            format!("{key} = {value}")
        });
        format!("    {{ {} }},\n", keys.collect::<Vec<_>>().join(", "))
    };
    let lines: String = all.into_iter().map(table).collect();
    if lines.is_empty() {
        "[]".into()
    } else {
        format!("[\n{lines}]")
    }
}
