//! `/api/v1/settings`: the values that apply to a queue, group or service, and their rules.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use serde::Deserialize;
use zmesh_core::names::groups::{ABSENCE, GROUP};
use zmesh_core::queues::Limits;
use zmesh_core::settings::{RETRY_DELAY, RuleSet};
use zmesh_core::text;

use super::SharedState;
use super::remote::{ask_all, with_query};
use crate::control::Shared;
use crate::report::current::{EffectiveSetting, EffectiveSettings};
use crate::settings::{KeyOrigins, NodeConfig, RuleSubject, ServiceRule, WorkQueueRule, units};

/// A label for the `absence` of consumers that do not ack. It is not a key of the settings file.
const ABSENCE_WITHOUT_ACKS: &str = "absence without acks";

type Values = Vec<(&'static str, String)>;

#[derive(Deserialize)]
pub(super) struct SettingsQuery {
    name: String,
    /// Whether `name` is a service, rather than a queue or group.
    #[serde(default)]
    service: bool,
    /// Whether to leave the other nodes out. Only nodes send this field.
    #[serde(default)]
    here: bool,
}

/// The rules of this node.
#[derive(Debug)]
pub(crate) struct AppliedRules {
    edition: u8,
    services: RuleSet<Applied<ServiceRule>>,
    work_queues: RuleSet<Applied<WorkQueueRule>>,
}

#[derive(Debug)]
struct Applied<R> {
    rule: R,
    /// `None` if the rule comes from a program that embeds this node.
    origins: Option<KeyOrigins>,
}

/// Answers with the settings that this node applies to a queue or a service.
pub(super) async fn effective(
    State(shared): SharedState,
    Query(query): Query<SettingsQuery>,
) -> Json<EffectiveSettings> {
    let name = text::bytes(&query.name);
    let is_group = !query.service && name.starts_with(GROUP);
    let (edition, mut settings) = {
        let rules = shared.rules.lock().unwrap_or_else(PoisonError::into_inner);
        if query.service {
            (rules.edition, rules.of_service(&name))
        } else {
            (rules.edition, rules.of_queue(name))
        }
    };
    if is_group && !query.here {
        let others = other_absences(&shared, &query.name, &settings).await;
        settings.extend(others);
    }

    Json(EffectiveSettings {
        node: shared.name.clone(),
        edition,
        settings,
    })
}

/// The other nodes' absence settings that differ from this node's `own`. The node of a group's last
/// consumer decides how long the group collects messages, and that can be any node.
async fn other_absences(
    shared: &Shared,
    group: &str,
    own: &[EffectiveSetting],
) -> Vec<EffectiveSetting> {
    let path = with_query("/api/v1/settings", &[("name", group), ("here", "true")]);
    let answers = ask_all::<EffectiveSettings>(shared.others(), Method::GET, path).await;
    let differs = |other: &EffectiveSetting| {
        let is_same = |own: &EffectiveSetting| own.key == other.key && own.value == other.value;
        other.key.starts_with("absence") && !own.iter().any(is_same)
    };
    let mut all = Vec::new();
    // A node of 0.2.2 does not show its settings.
    for answer in answers.into_iter().flat_map(|(_, answer)| answer) {
        for mut setting in answer.settings.into_iter().filter(differs) {
            setting.key = format!("{} for consumers at {}", setting.key, answer.node);
            all.push(setting);
        }
    }
    all
}

impl AppliedRules {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        let origins = &config.rule_origins;
        let services = config.service_rules.iter().map(|it| (&it.name, it));
        let work_queues = config.work_queue_rules.iter().map(|it| (&it.name, it));
        Self {
            edition: config.edition,
            services: index_rules(services, &origins.services, ServiceRule::named("")),
            work_queues: index_rules(work_queues, &origins.work_queues, WorkQueueRule::named("")),
        }
    }

    fn of_service(&self, name: &[u8]) -> Vec<EffectiveSetting> {
        let applied = self.services.get(name);
        let defaults = service_values(&ServiceRule::named(""));
        applied.describe(&applied.rule.name, service_values(&applied.rule), defaults)
    }

    fn of_queue(&self, mut name: Vec<u8>) -> Vec<EffectiveSetting> {
        let is_group = name.starts_with(GROUP);
        // All queues of a group share one rule, so the group's name without a prefix is enough.
        if is_group {
            name.push(b' ');
        }

        let applied = self.work_queues.get(&name);
        let values = queue_values(&applied.rule, is_group);
        let defaults = queue_values(&WorkQueueRule::named(""), is_group);
        applied.describe(&applied.rule.name, values, defaults)
    }
}

impl<R> Applied<R> {
    fn describe(&self, name: &str, values: Values, defaults: Values) -> Vec<EffectiveSetting> {
        let is_of_one_group = matches!(RuleSubject::of(name), RuleSubject::Group(_));
        let describe = |((key, value), (_, default)): ((&str, String), (&str, String))| {
            let origin = match (&self.origins, key) {
                (None, _) => (value != default).then_some(name),
                (Some(origins), ABSENCE_WITHOUT_ACKS) => {
                    let origin = origins.get("absence").map(String::as_str);
                    origin.filter(|it| is_of_one_group && *it == name)
                }
                (Some(origins), _) => origins.get(key).map(String::as_str),
            };
            let rule = origin.map(|rule_name| {
                let (key, text) = RuleSubject::of(rule_name).setting();
                format!("{key} = {text:?}")
            });
            let key = key.into();
            EffectiveSetting { key, value, rule }
        };
        values.into_iter().zip(defaults).map(describe).collect()
    }
}

fn index_rules<'a, R: Clone + 'a>(
    rules: impl Iterator<Item = (&'a String, &'a R)>,
    origins: &BTreeMap<String, KeyOrigins>,
    default: R,
) -> RuleSet<Applied<R>> {
    let rules = rules.map(|(name, rule)| {
        let applied = Applied {
            rule: rule.clone(),
            origins: origins.get(name).cloned(),
        };
        (name.as_str(), applied)
    });
    let default = Applied {
        rule: default,
        origins: None,
    };
    RuleSet::new(rules, default)
}

fn service_values(rule: &ServiceRule) -> Values {
    let max_deadline = rule.max_deadline.unwrap_or(rule.deadline);
    vec![
        ("deadline", format_duration(rule.deadline)),
        ("max-deadline", format_duration(max_deadline)),
        ("in-flight", rule.in_flight.to_string()),
        ("idempotent", rule.idempotent.to_string()),
        ("breaker", rule.breaker.to_string()),
    ]
}

/// The values of a queue's rule as text, with the defaults filled in.
fn queue_values(rule: &WorkQueueRule, is_group: bool) -> Values {
    let jobs = &rule.jobs;
    let limits = Limits::default();
    let optional = |it: Option<Duration>| it.map_or("none".into(), format_duration);
    let retry_delay = jobs.retry_delay.unwrap_or(RETRY_DELAY);
    let size = rule.bytes.unwrap_or(limits.queue_bytes);
    let mut values = vec![
        ("time", format_duration(rule.time)),
        ("time-limit", optional(jobs.time_limit)),
        ("attempts", rule.attempts.to_string()),
        ("retry-delay", format_duration(retry_delay)),
        ("max-retry-delay", format_duration(jobs.longest_delay())),
        ("outage", format_duration(rule.max_outage())),
        ("warn-after", format_duration(rule.warn_after())),
        ("max-age", optional(jobs.max_age)),
        (
            "tasks",
            rule.tasks.unwrap_or(limits.queue_tasks).to_string(),
        ),
        ("size", units::show_size(size as u64)),
    ];
    if is_group {
        let absence = |has_credit| format_duration(rule.absence_for(has_credit).unwrap_or(ABSENCE));
        values.push(("absence", absence(true)));
        values.push((ABSENCE_WITHOUT_ACKS, absence(false)));
    }
    values
}

fn format_duration(time: Duration) -> String {
    const DAY_MS: u128 = 24 * 3600 * 1000;
    match time.as_millis() {
        0 => "0s".into(),
        ms if ms > DAY_MS && ms.is_multiple_of(DAY_MS) => format!("{}d", ms / DAY_MS),
        _ => units::show_duration(time),
    }
}
