//! The faults of a run, and the calm periods between them, in which no view may change.

use super::Site;
use crate::live::namespace::monotonic;
use crate::oracle::{Effect, Fault, Time};
use std::collections::BTreeMap;

/// The faults so far, and the current calm period.
#[derive(Debug, Default)]
pub(super) struct Calms {
    faults: Vec<Fault>,
    /// How often each node had changed its view when the calm period began.
    now: Option<BTreeMap<usize, u64>>,
}

impl Site {
    /// All faults so far. Each lasts until the nodes have the same view again.
    pub fn faults(&self) -> &[Fault] {
        &self.calms.faults
    }

    /// Notes a fault that is about to begin.
    pub fn note_fault(&mut self, effect: Effect) {
        self.calms.faults.push(Fault {
            effect,
            nodes: Vec::new(),
            from: Time::from_nanos(monotonic()),
            until: Time::MAX,
            is_long: false,
        });
        self.end_calm();
    }

    /// Begins a calm period. All nodes have the same view, so its owners order all messages from
    /// now on.
    pub(super) fn begin_calm(&mut self) {
        if self.calms.now.is_none() {
            self.calms.now = Some(self.view_changes());
            let now = Time::from_nanos(monotonic());
            for fault in &mut self.calms.faults {
                fault.until = fault.until.min(now);
            }
        }
    }

    /// Ends the calm period. Reports a violation if a view has already changed.
    pub(super) fn end_calm(&mut self) {
        let Some(before) = self.calms.now.take() else {
            return;
        };
        let after = self.view_changes();
        if after != before {
            self.complain(changed(&before, &after));
        }
    }

    fn view_changes(&self) -> BTreeMap<usize, u64> {
        let hosts = self.up().into_iter();
        let changes = |host: usize| self.nodes[host].metric("zmesh_view_changes_total", "");
        hosts.map(|host| (host, changes(host))).collect()
    }
}

fn changed(before: &BTreeMap<usize, u64>, after: &BTreeMap<usize, u64>) -> String {
    let nodes = after.iter().filter_map(|(host, now)| {
        let then = before.get(host).copied().unwrap_or(0);
        (then != *now).then(|| format!("n{} {} times", host + 1, now - then))
    });
    let nodes: Vec<String> = nodes.collect();
    format!("views changed without an event: {}", nodes.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_changed_their_view_are_named() {
        let before = [(0, 3), (1, 3), (4, 2)].into();
        let after = [(0, 3), (1, 5), (4, 2)].into();
        let text = changed(&before, &after);
        assert!(text.ends_with(": n2 2 times"), "{text}");
    }
}
