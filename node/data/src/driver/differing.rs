//! Emits events when the members' settings begin to differ, and when they agree again.

use std::rc::Rc;
use std::time::Duration;

use zmesh_core::rules::Difference;

use super::Driver;
use crate::events::Events;
use crate::report::EventKind;

/// The hub's rules reach all nodes of an edge within this time.
const SPREADING: Duration = Duration::from_secs(3);

/// Reports changes for as long as the node runs.
pub(crate) async fn report(driver: Rc<Driver>) {
    let mut reported = Vec::new();
    let mut seen = 0;
    loop {
        // Checking only once a second hides most of the brief differences between nodes that reload
        // at the same time.
        driver.second.notified().await;
        let changes = driver.read(|core| core.rules().changes());
        if changes == seen {
            continue;
        }
        seen = changes;

        if driver.uplink.borrow().settings.is_edge() {
            tokio::time::sleep(SPREADING).await;
            if driver.read(|core| core.rules().changes()) != changes {
                continue;
            }
        }

        let differences = driver.read(|core| core.rules().differences(driver.now()));
        let is_reported = |new: &Difference| {
            let is_same = |old: &Difference| has_same_subject(old, new) && old.values == new.values;
            reported.iter().any(is_same)
        };
        for difference in differences.iter().filter(|it| !is_reported(it)) {
            report_difference(&driver.events, difference);
        }
        if differences.is_empty() && !reported.is_empty() {
            let text = "the members' settings no longer differ";
            driver.events.emit(EventKind::SettingsAgree, "", text, &[]);
        }
        reported = differences;
    }
}

fn has_same_subject(one: &Difference, other: &Difference) -> bool {
    one.setting == other.setting && one.prefix == other.prefix && one.queue == other.queue
}

fn report_difference(events: &Events, difference: &Difference) {
    let setting = difference.setting.as_str();
    let prefix = difference.prefix.as_deref();
    let queue = difference.queue.as_deref();
    let fields: Vec<_> = [("prefix", prefix), ("queue", queue)]
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?.to_string())))
        .collect();
    events.emit(
        EventKind::SettingsDiffer,
        setting,
        &difference.text,
        &fields,
    );
}
