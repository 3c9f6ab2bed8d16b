//! The part of Grafana's JSON format that the boards use.

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A board.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Board {
    /// Its id in URLs.
    pub uid: String,
    /// Its title.
    pub title: String,
    /// Its purpose.
    pub description: String,
    /// The version of Grafana's format.
    pub schema_version: u32,
    /// The panels of all its sections.
    #[serde(deserialize_with = "without_rows")]
    pub panels: Vec<Panel>,
    /// Its variables.
    pub templating: Templating,
}

/// A row begins a section. While it is collapsed, it contains the section's panels.
fn without_rows<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Panel>, D::Error> {
    let entries = Vec::<Value>::deserialize(deserializer)?;
    let panels = entries
        .iter()
        .flat_map(|entry| match entry["panels"].as_array() {
            Some(inner) => inner.as_slice(),
            None => std::slice::from_ref(entry),
        });
    (panels.map(|it| Panel::deserialize(it).map_err(D::Error::custom))).collect()
}

/// The variables of a board.
#[derive(Debug, Deserialize)]
pub struct Templating {
    /// Each one has a field above the panels.
    pub list: Vec<Variable>,
}

/// A variable, with which the user filters.
#[derive(Debug, Deserialize)]
pub struct Variable {
    /// `$name` in an expression.
    pub name: String,
    /// The type `query` takes its values from Prometheus.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its first value.
    #[serde(default)]
    pub current: Value,
}

/// A panel.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Panel {
    /// Unique on its board.
    pub id: u32,
    /// `timeseries`, `stat`, …
    #[serde(rename = "type")]
    pub kind: String,
    /// Its title.
    pub title: String,
    /// Its explanation, and what to do.
    #[serde(default)]
    pub description: String,
    /// Its position, in a grid of 24 columns.
    pub grid_pos: GridPos,
    /// Units.
    pub field_config: FieldConfig,
    /// Its queries.
    pub targets: Vec<Target>,
}

/// A position on a board.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct GridPos {
    /// Columns from the left.
    pub x: u32,
    /// Rows from the top.
    pub y: u32,
    /// Columns.
    pub w: u32,
    /// Rows.
    pub h: u32,
}

/// How to show numbers.
#[derive(Debug, Deserialize)]
pub struct FieldConfig {
    /// For all series.
    pub defaults: Field,
    /// For some series, such as their colours.
    pub overrides: Vec<Value>,
}

/// How a number is shown.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Field {
    /// Grafana's name of its unit.
    #[serde(default)]
    pub unit: String,
    /// The end of its axis.
    pub max: Option<f64>,
    /// The text in place of "No data".
    pub no_value: Option<String>,
    /// Its colours by value. The first step also applies without data.
    #[serde(default)]
    pub thresholds: Value,
}

/// A query to Prometheus.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Target {
    /// `A`, `B`, …
    pub ref_id: String,
    /// The PromQL expression, with Grafana's variables.
    pub expr: String,
    /// The name of a series, with `{{label}}`.
    #[serde(default)]
    pub legend_format: String,
}
