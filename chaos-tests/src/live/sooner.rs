//! The rules and configurations of `dashboards/` with shorter times, so that tests are fast.
//! Expressions, thresholds, labels and texts are the original ones.
//!
//! - The durations of each alert (`for`, `keep_firing_for`) and all ranges in square brackets are
//!   divided by [`FACTOR`].
//! - The minimum is [`LEAST_FOR`] or [`LEAST_RANGE`] seconds, because a rate needs several scrapes.
//! - Prometheus scrapes and evaluates every second, and the Alertmanager waits a second.
//!
//! Times within thresholds do not change.

use crate::root;
use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// The divisor of all times.
pub const FACTOR: u64 = 10;
/// Minimum duration of an alert, in seconds.
pub const LEAST_FOR: u64 = 2;
/// Minimum range, in seconds.
pub const LEAST_RANGE: u64 = 5;

/// Reads a YAML file. Its path is relative to the workspace.
pub fn yaml(path: &str) -> Result<Value> {
    let text = fs::read_to_string(root().join(path)).with_context(|| format!("{path}: no file"))?;
    let mut read: serde_yaml_ng::Value =
        serde_yaml_ng::from_str(&text).with_context(|| path.to_string())?;
    read.apply_merge().with_context(|| path.to_string())?;
    serde_json::to_value(read).with_context(|| path.to_string())
}

/// Converts a duration of Prometheus to seconds: `90s`, `5m`, `1h`.
fn seconds(text: &str) -> Result<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "s" => 1,
        "m" => 60,
        "h" => 3600,
        _ => bail!("{text} is no duration of one unit"),
    };
    Ok(digits.parse::<u64>().context("a number")? * unit)
}

fn shorter(text: &str, least: u64) -> Result<String> {
    Ok(format!("{}s", (seconds(text)? / FACTOR).max(least)))
}

/// Shortens the ranges of an expression.
pub fn expression(text: &str) -> Result<String> {
    let mut parts = text.split('[');
    let mut out = parts.next().unwrap_or_default().to_string();
    for part in parts {
        let (range, rest) = part.split_once(']').context("a bracket is closed")?;
        out += &format!("[{}]{rest}", shorter(range, LEAST_RANGE)?);
    }
    Ok(out)
}

/// Reads a file of rules with shorter times.
pub fn rules(path: &str) -> Result<Value> {
    let mut file = yaml(path)?;
    let groups = file["groups"].as_array_mut().context("groups")?;
    let all = groups
        .iter_mut()
        .filter_map(|it| it["rules"].as_array_mut());
    for rule in all.flatten() {
        let text = rule["expr"].as_str().context("every rule has expr")?;
        rule["expr"] = expression(text)?.into();
        for key in ["for", "keep_firing_for"] {
            if let Some(waits) = rule.get(key).and_then(Value::as_str) {
                rule[key] = shorter(waits, LEAST_FOR)?.into();
            }
        }
    }
    Ok(file)
}

/// Writes `dashboards/prometheus.yml` and its rules into a folder, with shorter times, and with
/// these nodes and this Alertmanager. The files are JSON, which is valid YAML.
pub fn prometheus(folder: &Path, nodes: &[String], alertmanager: Option<&str>) -> Result<()> {
    let mut config = yaml("dashboards/prometheus.yml")?;
    config["global"] = json!({"scrape_interval": "1s", "evaluation_interval": "1s"});
    config["scrape_configs"][0]["static_configs"][0]["targets"] = json!(nodes);
    if let Some(address) = alertmanager {
        let found = json!([{"targets": [address]}]);
        fs::write(folder.join("alertmanagers.yml"), found.to_string())?;
    }
    let files = config["rule_files"].as_array().context("rule_files")?;
    for file in files.iter().filter_map(Value::as_str) {
        let path = folder.join(file);
        fs::create_dir_all(path.parent().context("a file lies in a folder")?)?;
        let changed = rules(&format!("dashboards/{file}"))?;
        fs::write(path, changed.to_string())?;
    }
    fs::write(folder.join("prometheus.yml"), config.to_string())?;
    Ok(())
}

/// Writes `dashboards/alertmanager.yml` into a folder, with shorter times.
pub fn alertmanager(folder: &Path) -> Result<()> {
    let mut config = yaml("dashboards/alertmanager.yml")?;
    for wait in ["group_wait", "group_interval"] {
        config["route"][wait] = "1s".into();
    }
    fs::write(folder.join("alertmanager.yml"), config.to_string())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ranges_get_shorter() {
        let text = r#"rate(a{b="c"}[1m]) > 0.5 and max_over_time(d[1h]) - e[10s]"#;
        let changed = r#"rate(a{b="c"}[6s]) > 0.5 and max_over_time(d[360s]) - e[5s]"#;
        assert_eq!(expression(text).unwrap(), changed);
        assert!(expression("rate(a[1h30m])").is_err());
    }
}
