//! A Prometheus with the rules of `dashboards/rules` and shorter times.

use super::http;
use super::network::Host;
use super::server::Server;
use super::sooner;
use super::wait::TIMEOUT;
use anyhow::{Context, Result, bail};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

/// A running Prometheus. It ends when this is dropped.
pub struct Prometheus {
    server: Server,
    began: f64,
}

/// A series of a result.
#[derive(Clone, Debug, Deserialize)]
pub struct Series {
    /// All its labels.
    #[serde(rename = "metric")]
    pub labels: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<(f64, String)>,
    value: Option<(f64, String)>,
}

/// A pending or firing alert.
#[derive(Clone, Debug, Deserialize)]
pub struct Alert {
    /// All its labels. `alertname` is its name.
    pub labels: BTreeMap<String, String>,
    /// Its summary and description.
    pub annotations: BTreeMap<String, String>,
    /// `pending` or `firing`.
    pub state: String,
}

#[derive(Deserialize)]
struct Answer<T> {
    #[serde(default)]
    error: String,
    data: Option<T>,
}

/// The result of `query` or `query_range`.
#[derive(Deserialize)]
struct Found {
    result: Vec<Series>,
}

#[derive(Deserialize)]
struct Alerts {
    alerts: Vec<Alert>,
}

#[derive(Deserialize)]
struct Groups {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    rules: Vec<Rule>,
}

/// A rule, and the result of its last evaluation.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rule {
    /// The name of the alert, or of the recorded series.
    pub name: String,
    /// `ok`, `err`, or `unknown` before the first evaluation.
    pub health: String,
    /// The error of the last evaluation.
    #[serde(default)]
    pub last_error: String,
}

impl Series {
    /// Its numeric values.
    pub fn numbers(&self) -> impl Iterator<Item = f64> {
        let values = self.values.iter().chain(&self.value);
        let numbers = values.filter_map(|(_, text)| text.parse().ok());
        numbers.filter(|number: &f64| number.is_finite())
    }
}

impl Prometheus {
    /// Starts Prometheus, which scrapes these nodes every second and notifies this Alertmanager, if
    /// there is one.
    ///
    /// # Panics
    /// If Prometheus is not installed or does not start.
    pub fn start(nodes: &[String], alertmanager: Option<&str>, host: Option<&Host>) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        sooner::prometheus(folder.path(), nodes, alertmanager).expect("the files of dashboards/");
        let arguments = ["--config.file=prometheus.yml", "--storage.tsdb.path=data"];
        let arguments = arguments.map(String::from);
        let listen = "--web.listen-address=";
        let began = now();
        let server = Server::start("prometheus", &arguments, listen, host, folder);
        Self { server, began }
    }

    /// The current series of an expression.
    ///
    /// # Errors
    /// If Prometheus does not respond, or the expression is invalid.
    pub fn query(&self, expression: &str) -> Result<Vec<Series>> {
        self.series("query", expression, &[])
    }

    /// The current value of an expression with one series, or `None`.
    pub fn number(&self, expression: &str) -> Option<f64> {
        self.query(expression).ok()?.first()?.numbers().next()
    }

    /// The series of an expression, for each second since the start.
    ///
    /// # Errors
    /// If Prometheus does not respond, or the expression is invalid.
    pub fn since_start(&self, expression: &str) -> Result<Vec<Series>> {
        let times = [("start", self.began), ("end", now()), ("step", 1.0)];
        self.series("query_range", expression, &times)
    }

    /// All rules.
    ///
    /// # Errors
    /// If Prometheus does not respond.
    pub fn rules(&self) -> Result<Vec<Rule>> {
        let groups = self.ask::<Groups>("/api/v1/rules")?.groups;
        Ok(groups.into_iter().flat_map(|group| group.rules).collect())
    }

    /// The firing alerts.
    ///
    /// # Errors
    /// If Prometheus does not respond.
    pub fn firing(&self) -> Result<Vec<Alert>> {
        let alerts = self.ask::<Alerts>("/api/v1/alerts")?.alerts;
        let firing = alerts.into_iter().filter(|it| it.state == "firing");
        Ok(firing.collect())
    }

    /// The errors in its log.
    pub fn errors(&self) -> Vec<String> {
        let errors = self.server.log().into_iter();
        errors.filter(|line| line.contains("level=error")).collect()
    }

    /// The names of the firing alerts, or `None` if Prometheus does not respond.
    pub fn firing_names(&self) -> Option<BTreeSet<String>> {
        let firing = self.firing().ok()?;
        Some(firing.into_iter().map(|it| it.name().into()).collect())
    }

    fn series(&self, verb: &str, expression: &str, times: &[(&str, f64)]) -> Result<Vec<Series>> {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("query", expression);
        for (name, value) in times {
            query.append_pair(name, &value.to_string());
        }
        let path = format!("/api/v1/{verb}?{}", query.finish());
        Ok(self.ask::<Found>(&path)?.result)
    }

    fn ask<T: serde::de::DeserializeOwned>(&self, path: &str) -> Result<T> {
        let address = &self.server.address;
        let ask = || http::page_within(address, path, TIMEOUT);
        let (status, body) = self.server.beside(ask)?;
        let answer: Answer<T> =
            serde_json::from_str(&body).with_context(|| format!("{path}: {status} {body}"))?;
        match answer.data {
            Some(data) => Ok(data),
            None => bail!("{path}: {}", answer.error),
        }
    }
}

impl Alert {
    /// The name of its rule.
    pub fn name(&self) -> &str {
        self.labels.get("alertname").map_or("", String::as_str)
    }
}

fn now() -> f64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0.0, |since| since.as_secs_f64())
}
