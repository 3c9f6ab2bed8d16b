//! The tables of the faults in docs/design/results-messages.md.

use super::limits::{PAUSE, REPORTED_DEAD};
use super::table::{Row, counts, percentiles, reasons};
use crate::live::history::Findings;
use crate::live::site::ONE_VIEW;
use std::collections::BTreeMap;
use std::fmt::Write;

const HEAD: &str = "\
A dash means that nothing was measured. **Lost** counts only messages that the mesh had promised to
deliver. **Dropped** has the losses that the nodes have counted, also those that the manual allows.

In the `saturated` runs, clients keep no records, and only the membership is checked. Publishers do
not wait for subscribers, so a subscriber that falls behind by its whole buffer loses messages
(`queue_full`).

| fault | runs | messages | lost | duplicates | out of order | longest pause | one view \
| dropped |
|---|---|---|---|---|---|---|---|---|
";

const DETECTION_HEAD: &str = "
| without load: time until all others declare the node dead | ms, p50 / p99 / max | runs |
|---|---|---|
";

/// The results of all runs of one fault.
struct Sum {
    name: &'static str,
    runs: usize,
    /// Runs with violations, and runs that ended early.
    bad: usize,
    total: Option<Findings>,
    delivered: Option<u64>,
    figures: BTreeMap<String, Vec<u64>>,
    /// It is `None` if all runs ended early.
    dropped: Option<BTreeMap<String, u64>>,
}

/// The tables. `what` returns the description of a fault.
pub fn report(rows: &[Row], what: impl Fn(&str) -> &'static str) -> String {
    let sums = sums(rows);
    let mut text = HEAD.to_string();
    for sum in &sums {
        let _ = writeln!(text, "{}", sum.line(what(sum.name)));
    }
    let found = sums.iter().filter_map(|sum| sum.detection(what(sum.name)));
    let found: Vec<String> = found.collect();
    if !found.is_empty() {
        let _ = write!(text, "{DETECTION_HEAD}{}", found.concat());
    }
    let bad: Vec<_> = sums.iter().filter(|it| it.bad > 0).collect();
    if !bad.is_empty() {
        let each = bad
            .iter()
            .map(|it| format!("{} of {} of `{}`", it.bad, it.runs, it.name));
        let _ = writeln!(
            text,
            "\n**Not as promised:** {}.",
            each.collect::<Vec<_>>().join(", ")
        );
    }
    text
}

fn sums(rows: &[Row]) -> Vec<Sum> {
    let mut sums: Vec<Sum> = Vec::new();
    for row in rows {
        if sums.iter().all(|it| it.name != row.name) {
            sums.push(Sum::new(row.name));
        }
        if let Some(sum) = sums.iter_mut().find(|it| it.name == row.name) {
            sum.add(row);
        }
    }
    sums
}

impl Sum {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            runs: 0,
            bad: 0,
            total: None,
            delivered: None,
            figures: BTreeMap::new(),
            dropped: None,
        }
    }

    fn add(&mut self, row: &Row) {
        self.runs += 1;
        self.bad += usize::from(!row.is_good());
        let Ok(outcome) = &row.outcome else { return };

        if let Some(total) = &outcome.total {
            self.total.get_or_insert_default().add(total);
        }
        if let Some(count) = outcome.delivered {
            *self.delivered.get_or_insert(0) += count;
        }

        self.figures
            .entry(PAUSE.into())
            .or_default()
            .extend(outcome.pause());
        for (figure, times) in &outcome.measured {
            self.figures
                .entry(figure.clone())
                .or_default()
                .extend(times);
        }

        let dropped = self.dropped.get_or_insert_default();
        for (reason, count) in &outcome.dropped {
            *dropped.entry(reason.clone()).or_default() += count;
        }
    }

    fn line(&self, what: &str) -> String {
        format!(
            "| `{}`: {what} | {} | {} | {} | {} | {} |",
            self.name,
            self.runs,
            counts(self.total.as_ref(), self.delivered),
            self.spread(PAUSE),
            self.spread(ONE_VIEW),
            self.dropped.as_ref().map_or("–".into(), reasons)
        )
    }

    fn detection(&self, what: &str) -> Option<String> {
        let times = self.figures.get(REPORTED_DEAD)?.len();
        let (name, spread) = (self.name, self.spread(REPORTED_DEAD));
        Some(format!("| `{name}`: {what} | {spread} | {times} |\n"))
    }

    /// The percentiles of a measurement, or a dash if there is none.
    fn spread(&self, figure: &str) -> String {
        let times = self.figures.get(figure);
        let times = times.filter(|it| it.iter().any(|time| *time > 0));
        times.map_or("–".into(), |it| match it[..] {
            [time] => time.to_string(),
            _ => percentiles(it.clone()).map(|it| it.to_string()).join(" / "),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::history::Pause;
    use crate::live::site::outcome::Outcome;
    use std::time::Duration;

    fn row(name: &'static str, pause: u64, figure: &str, time: u64) -> Row {
        let pause = Pause {
            length: Duration::from_millis(pause),
            ..Pause::default()
        };
        let total = Findings {
            received: 1000,
            pause,
            ..Findings::default()
        };
        Row {
            name,
            outcome: Ok(Outcome {
                total: Some(total),
                measured: [(figure.into(), vec![time])].into(),
                dropped: [("unreachable".into(), 2)].into(),
                ..Outcome::default()
            }),
        }
    }

    #[test]
    fn runs_of_a_fault_are_one_line() {
        let rows = [
            row("split", 5, ONE_VIEW, 30),
            row("split", 7, ONE_VIEW, 10),
            row("found", 0, REPORTED_DEAD, 8),
        ];
        let text = report(&rows, |_| "a cut");
        for line in [
            "| `split`: a cut | 2 | 2000 | 0 | 0 | 0 | 5 / 7 / 7 | 10 / 30 / 30 | 4 unreachable |",
            "| `found`: a cut | 1 | 1000 | 0 | 0 | 0 | – | – | 2 unreachable |",
            "| `found`: a cut | 8 | 1 |",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
        }
        assert!(!text.contains("Not as promised"), "{text}");
    }

    #[test]
    fn what_was_not_measured_has_no_figure() {
        let unrecorded = Outcome {
            delivered: Some(9),
            dropped: [("queue_full".into(), 2)].into(),
            ..Outcome::default()
        };
        for (outcome, cells) in [
            (
                Ok(unrecorded),
                "9 (counted by nodes) | – | – | – | – | – | 2 queue_full",
            ),
            (Ok(Outcome::default()), "– | – | – | – | – | – | 0"),
            (Err("why".into()), "– | – | – | – | – | – | –"),
        ] {
            let text = report(&[Row { name: "a", outcome }], |_| "b");
            assert!(
                text.contains(&format!("| `a`: b | 1 | {cells} |")),
                "{text}"
            );
        }
    }

    #[test]
    fn violations_are_reported() {
        let mut broken = row("split", 5, ONE_VIEW, 30);
        if let Ok(outcome) = &mut broken.outcome {
            outcome.complaints.push("lost".into());
        }
        let ended = Row {
            name: "split",
            outcome: Err("why".into()),
        };
        let rows = [broken, row("split", 1, ONE_VIEW, 1), ended];
        let text = report(&rows, |_| "");
        assert!(
            text.ends_with("**Not as promised:** 2 of 3 of `split`.\n"),
            "{text}"
        );
    }
}
