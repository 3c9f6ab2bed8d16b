//! Snapshots of the mesh, and the rates between two of them.

use anyhow::{Result, bail};
use serde::de::DeserializeOwned;
use zmesh_node::findings::{self, Finding};
use zmesh_node::report::current::{Connections, Links, Mesh, Overview};

use crate::address::Address;
use crate::http;
use crate::http::Answer;
use crate::output::printable;

/// Minimum time between two snapshots from which rates are computed.
const MIN_INTERVAL_MS: u64 = 500;

/// The data that a snapshot contains besides the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Selection {
    /// The node whose links and clients are included; `None` for the one that answers.
    pub(super) node: Option<String>,
    pub(super) links: bool,
    pub(super) clients: bool,
}

impl Selection {
    pub(super) fn everything() -> Self {
        Self {
            node: None,
            links: true,
            clients: true,
        }
    }
}

/// A snapshot of the mesh.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    pub(super) mesh: Mesh,
    /// The node that the links and clients belong to.
    pub(super) node: String,
    pub(super) links: Option<Links>,
    pub(super) clients: Option<Connections>,
    /// Why there are no links or clients.
    pub(super) missing: Option<String>,
}

/// The mesh as JSON from the node, after a check that it can be parsed.
pub(super) fn mesh_text(node: &Address) -> Result<String> {
    match http::get(node, "mesh", &[])? {
        Answer::Body(body) => {
            let _: Mesh = http::read(node, &body)?;
            Ok(body)
        }
        Answer::Refused(reason) => bail!("{node} has no answer: {}: try again", printable(&reason)),
    }
}

impl Sample {
    /// Queries the mesh, and also the selected node's links and clients if the selection has them.
    pub(super) fn take(node: &Address, selection: &Selection) -> Result<Self> {
        let mesh: Mesh = http::read(node, &mesh_text(node)?)?;
        let of = selection.node.clone().unwrap_or_else(|| mesh.node.clone());
        let mut sample = Self {
            mesh,
            node: of,
            ..Self::default()
        };
        if selection.links {
            sample.links = sample.of_node(node, "links");
        }
        if selection.clients {
            sample.clients = sample.of_node(node, "connections");
        }
        Ok(sample)
    }

    fn of_node<T: DeserializeOwned>(&mut self, node: &Address, path: &str) -> Option<T> {
        let read = match http::get(node, path, &[("node", &self.node)]) {
            Ok(Answer::Body(body)) => http::read(node, &body).map_err(|error| format!("{error:#}")),
            Ok(Answer::Refused(reason)) => Err(reason),
            Err(error) => Err(format!("{error:#}")),
        };
        match read {
            Ok(report) => Some(report),
            Err(error) => {
                self.missing = Some(error);
                None
            }
        }
    }

    pub(super) fn overviews(&self) -> impl Iterator<Item = &Overview> {
        self.mesh
            .nodes
            .iter()
            .filter_map(|node| node.overview.as_ref())
    }

    pub(super) fn overview(&self, name: &str) -> Option<&Overview> {
        self.overviews().find(|it| it.node.name == name)
    }
}

/// The last snapshot, and an earlier one to compute rates.
pub(super) struct History {
    pub(super) before: Option<Sample>,
    pub(super) now: Sample,
}

impl History {
    pub(super) fn new(now: Sample) -> Self {
        Self { before: None, now }
    }

    pub(super) fn push(&mut self, sample: Sample) {
        let elapsed_ms = sample.mesh.at_ms.saturating_sub(self.now.mesh.at_ms);
        let last = std::mem::replace(&mut self.now, sample);
        if elapsed_ms >= MIN_INTERVAL_MS {
            self.before = Some(last);
        }
    }

    /// Seconds between the two snapshots, by the clock of the node that answered.
    fn seconds(&self) -> Option<f64> {
        let before = self.before.as_ref()?;
        let elapsed_ms = self.now.mesh.at_ms.checked_sub(before.mesh.at_ms)?;
        (elapsed_ms > 0).then_some(elapsed_ms as f64 / 1000.0)
    }

    /// The rate of a counter. A counter that fell belongs to a new process.
    pub(super) fn rate(&self, before: Option<u64>, now: u64) -> Option<f64> {
        let increase = now.checked_sub(before?).unwrap_or(now);
        Some(increase as f64 / self.seconds()?)
    }

    /// The findings of the last snapshot, and the losses since the earlier one.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let before = self.before.iter();
        let mesh = &self.now.mesh;
        let mut found = findings::shown(mesh);
        found.extend(before.flat_map(|it| findings::between(&it.mesh, mesh)));
        findings::sort(&mut found);
        found
    }

    /// The rate of a counter of a node.
    pub(super) fn node_rate(&self, name: &str, counter: fn(&Overview) -> u64) -> Option<f64> {
        let before = self.before.as_ref()?.overview(name).map(counter);
        self.rate(before, counter(self.now.overview(name)?))
    }

    /// A percentile, in microseconds, of the latency of a node's messages between the snapshots.
    pub(super) fn done_us(&self, name: &str, part: f64) -> Option<u64> {
        let before = &self.before.as_ref()?.overview(name)?.done;
        let now = &self.now.overview(name)?.done;
        now.quantile_us(before, part)
    }
}

pub(super) fn dropped(overview: &Overview) -> u64 {
    overview
        .node
        .dropped_messages
        .values()
        .fold(0, |sum, count| sum.saturating_add(*count))
}

/// Completed requests of a node's clients.
pub(super) fn requests(overview: &Overview) -> u64 {
    let requests = &overview.requests;
    requests
        .answered
        .counts
        .iter()
        .chain(requests.failed_total.values())
        .sum()
}

/// The node whose last values take most of their memory, and how much of it. `None` if there are no
/// last values.
fn fullest_node(sample: &Sample) -> Option<(&str, f64)> {
    let with_values = sample.overviews().filter(|it| it.kept.topics > 0);
    let used = with_values.map(|overview| {
        let part = overview.kept.bytes as f64 / overview.kept.limit_bytes.max(1) as f64;
        (&*overview.node.name, part)
    });
    used.max_by(|(_, one), (_, other)| one.total_cmp(other))
}

/// A finding on one line.
pub(super) fn line(finding: &Finding) -> String {
    if finding.muted {
        return printable(&format!("muted: {}", finding.text));
    }
    let level = finding.level.name();
    printable(&format!("{level}: {} ({})", finding.text, finding.remedy))
}

/// A one-line summary of the mesh.
pub(super) fn headline(history: &History) -> String {
    let sample = &history.now;
    let mesh = &history.now.mesh;
    let in_state = |state| mesh.members.iter().filter(|it| it.state == state).count();
    let mut views: Vec<&str> = sample.overviews().map(|it| &*it.node.view_hash).collect();
    views.sort_unstable();
    views.dedup();

    let mut states = vec![format!("{} alive", in_state("alive"))];
    for state in ["suspect", "dead"] {
        if in_state(state) > 0 {
            states.push(format!("{} {state}", in_state(state)));
        }
    }

    let views = match views.len() {
        1 => "one view".into(),
        number => format!("{number} VIEWS"),
    };
    let sum = |counter: fn(&Overview) -> u64| {
        let rates = mesh
            .nodes
            .iter()
            .filter_map(|node| history.node_rate(&node.name, counter));
        format_short(rates.sum())
    };
    let tasks: u64 = sample.overviews().map(|it| it.tasks.ready).sum();
    let kept = fullest_node(sample).map_or(String::new(), |(node, part)| {
        format!("last values fill {:.0}% at {node}; ", part * 100.0)
    });
    format!(
        "{}: {}, {views}; {}/s published, {}/s delivered, {}/s dropped; {} requests/s; {} tasks \
         wait; {kept}by {}",
        mesh.cluster,
        states.join(", "),
        sum(|it| it.node.taken_messages),
        sum(|it| it.node.delivered_messages),
        sum(dropped),
        sum(requests),
        format_short(tasks as f64),
        mesh.node,
    )
}

/// A number in at most five characters, such as `12.3k`.
pub(super) fn format_short(number: f64) -> String {
    // The sum of no numbers is -0.
    let number = number + 0.0;
    match number {
        _ if number < 9.95 && number.fract() > 0.049 => format!("{number:.1}"),
        _ if number < 9999.5 => format!("{number:.0}"),
        _ if number < 999_950.0 => format!("{:.1}k", number / 1e3),
        _ if number < 999_950_000.0 => format!("{:.1}M", number / 1e6),
        _ => format!("{:.1}G", number / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn at(ms: u64) -> Sample {
        let mut sample = Sample::default();
        sample.mesh.at_ms = ms;
        sample
    }

    #[test]
    fn a_rate_is_a_difference_and_a_lower_counter_means_a_restart() {
        let mut history = History::new(at(1000));
        assert_eq!(history.rate(Some(1), 5), None, "only one sample");
        history.push(at(3000));
        assert_eq!(history.rate(Some(1), 5), Some(2.0));
        assert_eq!(history.rate(Some(10), 4), Some(2.0));
        assert_eq!(history.rate(None, 4), None);
    }

    #[test]
    fn a_sample_that_follows_too_soon_keeps_the_older_baseline() {
        let mut history = History::new(at(1000));
        history.push(at(2000));
        history.push(at(2010));
        assert_eq!(history.before.as_ref().map(|it| it.mesh.at_ms), Some(1000));
        history.push(at(3010));
        assert_eq!(history.before.map(|it| it.mesh.at_ms), Some(2010));
    }

    #[test]
    fn numbers_stay_short() {
        let shown = [0.0, 0.5, 12.3, 9999.0, 12_340.0, 1.5e6, 2e9].map(format_short);
        assert_eq!(shown, ["0", "0.5", "12", "9999", "12.3k", "1.5M", "2.0G"]);
    }
}
