//! Turns the rules for services and work queues, as the user has written them, into the complete
//! rules of a node. This is all that an edition means, so the node itself knows none.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use zmesh_core::names::groups::GROUP;
use zmesh_core::settings::OUTAGE;
use zmesh_node::settings::{
    IncompleteRule, KeyOrigins, MAX_RULES, NodeConfig, RuleSubject, ServiceRule, WorkQueueRule,
};

use super::given::Given;
use super::named::{self, Named, Written};

/// The edition in which rules inherit from wider ones.
pub(super) const LATEST: u8 = 2;

/// The default of `absence` in edition 2. It covers a deployment, and is short enough for a group
/// that was only a trial.
pub(super) const ABSENCE: Duration = Duration::from_secs(600);

/// The rules of the settings, before they are resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct WrittenRules {
    pub(super) services: Vec<Written<ServiceRule>>,
    pub(super) work_queues: Vec<Written<WorkQueueRule>>,
}

/// Complete rules in their written order, and the origins of their values.
struct Resolved<R> {
    rules: Vec<R>,
    origins: BTreeMap<String, KeyOrigins>,
}

impl WrittenRules {
    /// Gives a node its rules, and all else that follows from its edition.
    pub(super) fn resolve(&self, node: &mut NodeConfig) -> Result<()> {
        let is_latest = node.edition == LATEST;
        let services = resolve_rules(&self.services, is_latest)?;
        let mut work_queues = resolve_rules(&self.work_queues, is_latest)?;
        if is_latest {
            work_queues.add_defaults()?;
        } else {
            let all = incomplete_rules(&self.services).chain(incomplete_rules(&self.work_queues));
            node.rule_origins.incomplete = all.collect();
        }

        node.doubts_disk = is_latest;
        node.service_rules = services.rules;
        node.rule_origins.services = services.origins;
        node.work_queue_rules = work_queues.rules;
        node.rule_origins.work_queues = work_queues.origins;
        Ok(())
    }
}

impl Resolved<WorkQueueRule> {
    /// Fills in the defaults in which edition 2 differs.
    fn add_defaults(&mut self) -> Result<()> {
        let all_groups = RuleSubject::Prefix(&String::from_utf8_lossy(GROUP)).rule_name();
        if !self.origins.contains_key(&all_groups) {
            ensure!(
                self.rules.len() < MAX_RULES,
                "work-queue: one of the {MAX_RULES} rules must be for group-prefix = \"\" in \
                 edition 2: remove a rule, or merge several under a prefix"
            );
            self.rules.push(WorkQueueRule::named(&all_groups));
            self.origins.insert(all_groups, KeyOrigins::new());
        }

        for rule in &mut self.rules {
            if rule.own_attempts().is_some() {
                rule.jobs.outage.get_or_insert(OUTAGE);
            }
            let subject = RuleSubject::of(&rule.name);
            if subject.is_for_groups() {
                let is_own = matches!(subject, RuleSubject::Group(_))
                    && self.origins[&rule.name].get("absence") == Some(&rule.name);
                rule.absence_without_acks = match rule.absence {
                    Some(absence) if is_own => Some(absence),
                    _ => Some(ABSENCE),
                };
                rule.absence.get_or_insert(ABSENCE);
            }
        }
        Ok(())
    }
}

fn resolve_rules<R: Named>(all: &[Written<R>], inherits: bool) -> Result<Resolved<R>> {
    let mut rules = Vec::new();
    let mut origins = BTreeMap::new();
    for written in all {
        let (rule, keys) = if inherits {
            inherit(written, all)
        } else {
            (written.rule.clone(), own_origins(written))
        };
        if let Some(problem) = rule.problem() {
            bail!("{}: {problem}", R::NAME);
        }
        origins.insert(rule.name().to_owned(), keys);
        rules.push(rule);
    }
    Ok(Resolved { rules, origins })
}

fn own_origins<R: Named>(written: &Written<R>) -> KeyOrigins {
    let origin = |key: &&'static str| (*key, written.rule.name().to_owned());
    written.own.iter().map(origin).collect()
}

/// Takes each key that a rule leaves out from the next wider rule, which has done the same.
fn inherit<R: Named>(written: &Written<R>, all: &[Written<R>]) -> (R, KeyOrigins) {
    let mut rule = written.rule.clone();
    let mut origins = own_origins(written);
    if let Some(wider) = next_wider(written, all) {
        let (wider, wider_origins) = inherit(wider, all);
        for key in left_out(written) {
            if let Some(value) = wider.value(key)
                && let Some(origin) = wider_origins.get(key)
            {
                let result = rule.set(key, &Given::Text(value));
                assert_eq!(result, Some(Ok(())), "a rule can read its own values");
                origins.insert(key, origin.clone());
            }
        }
    }

    for key in rule.yield_to(&written.own) {
        origins.insert(key, rule.name().to_owned());
    }
    (rule, origins)
}

/// The keys that a rule could inherit.
fn left_out<R: Named>(written: &Written<R>) -> impl Iterator<Item = &'static str> {
    let is_written = |key: &&str| written.own.contains(key) || written.unset.contains(key);
    R::INHERITED
        .iter()
        .copied()
        .filter(move |it| !is_written(it))
}

/// The rule that the queues, groups or services of a rule would follow without it.
fn next_wider<'a, R: Named>(written: &Written<R>, all: &'a [Written<R>]) -> Option<&'a Written<R>> {
    let name = written.rule.name();
    all.iter()
        .filter(|it| it.rule.name() != name)
        .filter(|it| RuleSubject::of(it.rule.name()).covers(RuleSubject::of(name)))
        .max_by_key(|it| it.rule.name().len())
}

/// The rules that use defaults in edition 1, where the next wider rule has other values.
fn incomplete_rules<R: Named>(all: &[Written<R>]) -> impl Iterator<Item = IncompleteRule> {
    all.iter().filter_map(|written| {
        let rule = &written.rule;
        let wider = next_wider(written, all)?;
        let is_dropped =
            |key: &&str| wider.own.contains(key) && wider.rule.value(key) != rule.value(key);
        let dropped: Vec<_> = left_out(written).filter(is_dropped).collect();
        if dropped.is_empty() {
            return None;
        }

        let subject = format!("{} {}", R::NAME, named::shown(rule.name()));
        let text = format!(
            "the [[{}]] rule for {} does not inherit {} from the rule for {}, and uses the \
             defaults",
            R::NAME,
            RuleSubject::of(rule.name()),
            dropped.join(", "),
            RuleSubject::of(wider.rule.name())
        );
        Some(IncompleteRule::new(subject, text))
    })
}

#[cfg(test)]
mod tests;
