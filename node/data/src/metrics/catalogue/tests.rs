//! Tests the rules that hold for every metric.

use super::*;
use std::collections::BTreeSet;

use crate::metrics::metric::Kind;

#[test]
fn names_are_unique_and_show_their_type_and_unit() {
    let names: BTreeSet<&str> = METRICS.iter().map(|metric| metric.name).collect();
    assert_eq!(names.len(), METRICS.len());
    for metric in METRICS {
        let counter = metric.kind == Kind::Counter;
        assert_eq!(metric.name.ends_with("_total"), counter, "{}", metric.name);
        let histogram = matches!(metric.kind, Kind::Histogram(_));
        let seconds = metric.name.ends_with("_seconds");
        assert!(!histogram || seconds, "{}", metric.name);
        assert!(metric.help.ends_with('.'), "{}", metric.name);
    }
}

#[test]
fn every_bucket_is_there_before_the_first_count() {
    let metrics = crate::metrics::Metrics::new("m", "a", "1").expect("good names");
    let text = String::from_utf8(metrics.text().expect("text")).expect("UTF-8");
    for metric in METRICS {
        let Kind::Histogram(bounds) = metric.kind else {
            continue;
        };
        let name = format!("{}_bucket{{", metric.name);
        let buckets = text.lines().filter(|line| line.starts_with(&name));
        assert_eq!(buckets.count(), bounds.len() + 1, "{}", metric.name);
    }
}
