//! The results of the faults as a table for the terminal.

use super::limits::PAUSE;
use crate::live::history::Findings;
use crate::live::site::outcome::Outcome;
use std::collections::BTreeMap;

/// One run of a case.
#[derive(Clone, Debug)]
pub struct Row {
    /// The fault.
    pub name: &'static str,
    /// The result, or the reason of its failure.
    pub outcome: Result<Outcome, String>,
}

impl Row {
    /// Whether there is no violation.
    pub fn is_good(&self) -> bool {
        self.outcome
            .as_ref()
            .is_ok_and(|it| it.complaints.is_empty())
    }
}

const HEAD: &str = "| fault | messages | lost | doubled | out of order | longest pause | \
                    dropped |\n\
    |---|---|---|---|---|---|---|";

/// A table with one line for each run.
pub fn table(rows: &[Row]) -> String {
    let lines = rows.iter().map(line);
    std::iter::once(HEAD.to_string())
        .chain(lines)
        .collect::<Vec<_>>()
        .join("\n")
}

fn line(row: &Row) -> String {
    let outcome = match &row.outcome {
        Ok(outcome) => outcome,
        Err(error) => {
            let error = error.lines().next().unwrap_or_default();
            return format!("| {} | failed: {error} | | | | | |", row.name);
        }
    };
    format!(
        "| {} | {} | {} | {} |",
        row.name,
        counts(outcome.total.as_ref(), outcome.delivered),
        outcome.pause().map_or("–".into(), |it| format!("{it} ms")),
        reasons(&outcome.dropped)
    )
}

/// The cells for received, lost, doubled and reordered messages. Only records can fill them all.
pub(super) fn counts(total: Option<&Findings>, delivered: Option<u64>) -> String {
    match (total, delivered) {
        (Some(it), _) => format!(
            "{} | {} | {} | {}",
            it.received, it.lost, it.doubled, it.out_of_order
        ),
        (None, Some(count)) => format!("{count} (counted by nodes) | – | – | –"),
        (None, None) => "– | – | – | –".into(),
    }
}

pub(super) fn reasons(dropped: &BTreeMap<String, u64>) -> String {
    if dropped.is_empty() {
        return "0".into();
    }
    let each = dropped
        .iter()
        .map(|(reason, count)| format!("{count} {reason}"));
    each.collect::<Vec<_>>().join(", ")
}

const FIGURES_HEAD: &str =
    "| fault | figure | p50 | p99 | max | times |\n|---|---|---|---|---|---|";

/// The measured times: for each fault the longest pause of each run, if there were several, and the
/// times that the fault itself measures. Empty if there are none.
pub fn figures(rows: &[Row]) -> String {
    let mut found: BTreeMap<(usize, &str), Vec<u64>> = BTreeMap::new();
    let mut names: Vec<&str> = Vec::new();
    for row in rows {
        let Ok(outcome) = &row.outcome else { continue };
        let index = names
            .iter()
            .position(|it| *it == row.name)
            .unwrap_or_else(|| {
                names.push(row.name);
                names.len() - 1
            });
        found
            .entry((index, PAUSE))
            .or_default()
            .extend(outcome.pause());
        for (what, times) in &outcome.measured {
            found.entry((index, what)).or_default().extend(times);
        }
    }
    found.retain(|_, times| times.len() > 1 && times.iter().any(|time| *time > 0));
    if found.is_empty() {
        return String::new();
    }
    let lines = found
        .into_iter()
        .map(|((index, what), times)| format!("| {} | {what} | {} |", names[index], spread(times)));
    format!(
        "\n\n{FIGURES_HEAD}\n{}",
        lines.collect::<Vec<_>>().join("\n")
    )
}

fn spread(times: Vec<u64>) -> String {
    let count = times.len();
    let [middle, most, all] = percentiles(times);
    format!("{middle} ms | {most} ms | {all} ms | {count}")
}

/// The median, the 99th percentile and the maximum.
pub(super) fn percentiles(mut figures: Vec<u64>) -> [u64; 3] {
    figures.sort_unstable();
    [50, 99, 100].map(|percent| figures[(figures.len() * percent).div_ceil(100).max(1) - 1])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spread_contains_the_median_and_the_maximum() {
        assert_eq!(
            spread((1..=21).rev().collect()),
            "11 ms | 21 ms | 21 ms | 21"
        );
        assert_eq!(
            spread((1..=200).collect()),
            "100 ms | 198 ms | 200 ms | 200"
        );
        assert_eq!(spread(vec![7]), "7 ms | 7 ms | 7 ms | 1");
    }

    #[test]
    fn measurements_are_listed_for_each_fault() {
        let row = |name, time| Row {
            name,
            outcome: Ok(Outcome {
                measured: [("healed".into(), vec![time])].into(),
                ..Outcome::default()
            }),
        };
        let text = figures(&[row("split", 3), row("split", 5), row("cut", 9)]);
        assert!(
            text.ends_with("| split | healed | 3 ms | 5 ms | 5 ms | 2 |"),
            "{text}"
        );
    }

    #[test]
    fn a_failed_run_is_marked_as_failed() {
        let row = Row {
            name: "none",
            outcome: Err("why\nmore".into()),
        };
        assert!(table(&[row]).ends_with("| none | failed: why | | | | | |"));
    }
}
