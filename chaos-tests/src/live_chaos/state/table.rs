//! The results of the faults with tasks, groups and last values, as a table.

use super::Case;
use crate::live::state::Outcome;

const HEAD: &str = "\
| fault | tasks | messages for groups | redelivered | changes and deletions | violations |
|---|---|---|---|---|---|
";

/// One run of a case.
pub(crate) struct Row {
    pub(crate) case: &'static Case,
    /// The result, or the reason of its failure.
    pub(crate) outcome: Result<Outcome, String>,
}

impl Row {
    /// Whether there is no violation.
    pub(crate) fn is_good(&self) -> bool {
        matches!(&self.outcome, Ok(it) if it.complaints.is_empty())
    }

    fn line(&self) -> String {
        let cells = match &self.outcome {
            Ok(it) => format!(
                "{} | {} | {} | {} | {}",
                it.tasks,
                it.group_messages,
                it.redelivered,
                it.writes,
                it.complaints.len()
            ),
            Err(error) => format!("| | | | {}", error.lines().next().unwrap_or_default()),
        };
        format!("| `{}`: {} | {cells} |\n", self.case.name, self.case.what)
    }
}

/// A table with one line for each run.
pub(crate) fn table(rows: &[Row]) -> String {
    let lines: String = rows.iter().map(Row::line).collect();
    format!("{HEAD}{lines}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live_chaos::state::CASES;

    #[test]
    fn violations_and_failed_runs_are_reported() {
        let lost = Outcome {
            tasks: 7,
            complaints: vec!["lost".into()],
            ..Outcome::default()
        };
        let case = &CASES[0];
        let rows = [Ok(lost), Err("why\nmore".into())].map(|outcome| Row { case, outcome });
        assert!(!rows.iter().any(Row::is_good));
        let text = table(&rows);
        assert!(text.contains(" | 7 | 0 | 0 | 0 | 1 |\n"), "{text}");
        assert!(text.ends_with(" | | | | | why |\n"), "{text}");
    }
}
