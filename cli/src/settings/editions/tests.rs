//! What the same rules mean in each edition.

use std::time::Duration;

use zmesh_core::settings::RuleSet;
use zmesh_node::settings::{JobRule, NodeConfig, RuleSubject, ServiceRule, WorkQueueRule};

use crate::settings::Settings;
use crate::settings::named::Named;

/// The rules that `zmesh init` of 0.2.2 writes.
const RELEASED_INIT: &str = r#"
[[work-queue]]
prefix = ""
attempts = 20
retry-delay = "1s"
max-retry-delay = "1h"
outage = "6h"

[[work-queue]]
group-prefix = ""
absence = "24h"
attempts = 20
retry-delay = "1s"
max-retry-delay = "1h"
outage = "6h"
"#;

/// The other rules in the manual of 0.2.2.
const RELEASED_MANUAL: &str = r#"
[[work-queue]]
name = "thumbs"
time = "2m"
attempts = 3

[[work-queue]]
name = "videos"
time = "10m"
attempts = 20
retry-delay = "1s"
max-retry-delay = "1h"
outage = "6h"

[[work-queue]]
group = "billing"
absence = "24h"
warn-after = "4h"

[[work-queue]]
group = "accounts"
absence = "24h"

[[service]]
name = "prices"
deadline = "2s"
idempotent = true

[[service]]
name = "resize"
"#;

fn config(text: &str) -> NodeConfig {
    Settings::of_file(text, "n").expect(text).node
}

fn seconds(count: u64) -> Option<Duration> {
    Some(Duration::from_secs(count))
}

fn queue(config: &NodeConfig, name: &str) -> WorkQueueRule {
    let rules = config.work_queue_rules.iter();
    let rules = rules.map(|it| (&it.name[..], it.clone()));
    let set = RuleSet::new(rules, WorkQueueRule::named(""));
    set.get(name.as_bytes()).clone()
}

/// Compares the values of the last of these rules in edition 2, given as `key=value`.
fn check<R: Named>(rules: &str, all: fn(&NodeConfig) -> &Vec<R>, expected: &str) {
    let config = config(&format!("edition = 2\n{} = '{rules}'", R::NAME));
    let rule = &all(&config)[rules.matches(',').count()];
    for pair in expected.split(' ') {
        let (key, value) = pair.split_once('=').unwrap();
        assert_eq!(rule.value(key).unwrap_or_default(), value, "{key}: {rules}");
    }
}

#[test]
fn the_files_of_the_last_release_give_the_same_rules() {
    let config = config(&format!("{RELEASED_INIT}{RELEASED_MANUAL}"));
    let retries = |subject: RuleSubject<'_>| WorkQueueRule {
        attempts: 20,
        jobs: JobRule {
            retry_delay: seconds(1),
            max_retry_delay: seconds(3600),
            outage: seconds(6 * 3600),
            has_attempts: true,
            ..JobRule::default()
        },
        ..WorkQueueRule::named(subject.rule_name())
    };
    let mut groups = retries(RuleSubject::Prefix("$group."));
    groups.absence = seconds(24 * 3600);
    let mut thumbs = WorkQueueRule::named("thumbs");
    (thumbs.time, thumbs.attempts) = (Duration::from_secs(120), 3);
    thumbs.jobs.has_attempts = true;
    let mut videos = retries(RuleSubject::Name("videos"));
    videos.time = Duration::from_secs(600);
    let mut billing = WorkQueueRule::named("$group.billing");
    (billing.absence, billing.jobs.warn_after) = (seconds(24 * 3600), seconds(4 * 3600));
    let mut accounts = WorkQueueRule::named("$group.accounts");
    accounts.absence = seconds(24 * 3600);
    let all = retries(RuleSubject::Prefix(""));
    assert_eq!(
        config.work_queue_rules,
        [all, groups, thumbs, videos, billing, accounts]
    );

    assert_eq!(queue(&config, "thumbs").max_outage(), Duration::ZERO);
    assert_eq!(queue(&config, "$group.a T").absence_for(false), None);
    let billing = queue(&config, "$group.billing T");
    assert_eq!(billing.absence_for(false), seconds(24 * 3600));
    let prices = ServiceRule {
        deadline: Duration::from_secs(2),
        idempotent: true,
        ..ServiceRule::named("prices")
    };
    assert_eq!(config.service_rules, [prices, ServiceRule::named("resize")]);
    assert!(!config.doubts_disk);
}

#[test]
fn a_queue_or_group_inherits_from_the_next_wider_rule() {
    for (rules, expected) in [
        (
            "prefix=:attempts=20:outage=6h:time=1m, prefix=a:time=2m, ab:attempts=8",
            "attempts=8 outage=6h time=2m",
        ),
        ("prefix=:attempts=20, prefix=b:attempts=9, a", "attempts=20"),
        ("prefix=:attempts=20, group=a", "attempts="),
        ("group-prefix=:absence=7d, group=a:time=2m", "absence=168h"),
        ("prefix=:max-age=1h:tasks=5, a", "max-age= tasks=5"),
        ("a:attempts=3", "outage=1h"),
        ("prefix=:outage=0s, a:attempts=3", "outage=0ms"),
    ] {
        check(rules, |it| &it.work_queue_rules, expected);
    }
}

#[test]
fn an_inherited_value_yields_or_is_unset() {
    for (rules, expected) in [
        (
            "prefix=:max-retry-delay=1h, a:retry-delay=2h",
            "retry-delay=2h max-retry-delay=2h",
        ),
        (
            "prefix=:retry-delay=1m, a:max-retry-delay=5s",
            "retry-delay=5s max-retry-delay=5s",
        ),
        ("prefix=:time-limit=1m, a:time=10m", "time-limit=10m"),
        ("prefix=:time-limit=1h, a:time=10m", "time-limit=1h"),
        ("prefix=:time-limit=1m, a:time-limit=default", "time-limit="),
        ("prefix=:time=1m, prefix=a:time=default, ab", "time=30s"),
    ] {
        check(rules, |it| &it.work_queue_rules, expected);
    }
    let error = Settings::of_file("work-queue = 'a:time-limit=none'", "n").unwrap_err();
    assert!(error.to_string().contains("or \"default\""), "{error}");
}

#[test]
fn a_service_inherits_all_but_idempotent() {
    for (rules, expected) in [
        (
            "prefix=:deadline=9s:idempotent=yes:in-flight=7, a:breaker=1",
            "deadline=9s idempotent=no in-flight=7 breaker=1",
        ),
        ("prefix=:max-deadline=30s, a:deadline=1m", "max-deadline=1m"),
        ("prefix=:deadline=9s, a:max-deadline=7s", "deadline=7s"),
        ("prefix=:deadline=1s, a:max-deadline=3s", "deadline=1s"),
    ] {
        check(rules, |it| &it.service_rules, expected);
    }
    let error = Settings::of_file("service = 'a:max-deadline=3s'", "n").unwrap_err();
    assert!(
        error.to_string().contains("at least the deadline"),
        "{error}"
    );
}

#[test]
fn only_its_own_absence_applies_to_a_group_without_acks() {
    let rules = "group-prefix=a:absence=7d, group=ab:time=1m, group=ac:absence=1h";
    let config = config(&format!("edition = 2\nwork-queue = '{rules}'"));
    let week = 7 * 24 * 3600;
    for (group, with_acks, without) in [
        ("a", week, 600),
        ("ab", week, 600),
        ("ac", 3600, 3600),
        ("b", 600, 600),
    ] {
        let rule = queue(&config, &format!("$group.{group} T"));
        let absences = [true, false].map(|it| rule.absence_for(it));
        assert_eq!(absences, [with_acks, without].map(seconds), "{group}");
    }
}

#[test]
fn printed_rules_still_inherit() {
    let text = format!("edition = 2\n{RELEASED_INIT}{RELEASED_MANUAL}breaker = 'default'");
    let settings = Settings::of_file(&text, "n").unwrap();
    let printed = Settings::of_file(&settings.to_toml(), "n").unwrap();
    assert_eq!(printed, settings);
}
