//! The text of docs/design/results-isolation.md.

use super::run::Phase;
use super::{Case, Outcome};
use std::fmt::Write;
use std::time::Duration;

const LINKS: &str = "## Broken links\n\n| fault | relays | relayed after ";
const NODES: &str = "## A bad sixth node\n\n| fault | owned, state | detected after ";
const COLUMNS: &str = "\
| work again after | failed earlier | operations | failed | lost | slowest | whole after |
|---|---|---|---|---|---|---|---|---|---|";

/// The last section of the page.
pub(crate) const METHOD: &str = "\
## Method

Each run has five new nodes with a key and disks, each in a network namespace. Two runs share the
machine at a time. `make chaos` writes this page, and `chaos-tests live --fault NAME` repeats a run.

About twice a second, libzmq clients at each node begin nine operations: a plain, an ordered
and an acked message, a value, a get, a new subscription, a request, an acked push and a message to
a group. They use no encryption, and never retry. Every node owns names of each kind.

A cut drops all packets, also those of gossip. The sixth node has one subscriber of all topics,
which is not checked. Its fault continues for 25 s after the detection, and is repaired after the
check. A flapping node ends its last absence before the check. Two faults have a seventh node.

- **Relays** carry the broken links, according to `/api/v1/links`. The first one is then killed with
  SIGKILL, and only the survivors continue.
- **Owned** counts the services, queues and groups that the sixth node had served as their owner.
  **State** is what the others then report in `/api/v1/members`.
- A fault is **detected** when all five have taken the node out of their rings. A flapping node must
  also be reported as such, which takes two returns.
- **Operations** began at least 5 s after the cut or the kill, or after the detection.
  **Failed earlier** counts failures before that, which are permitted.
- The others **work again** after the last operation that fails. It must begin within 15 s.
  A dash means that none has failed, although some may have waited.
- The mesh is **whole** when all nodes own data and have all links, at most 30 s after the repair.
  A node that has flapped waits that long by design, and gets 5 s more.
- An operation has **failed** if it ends with an error, or takes more than 5 s. It lasts until its
  answer has arrived, and all subscribers or one worker have its message. A get or a new subscriber
  must also receive every value that was acked before it began.
- **Lost** counts the plain, ordered and acked messages and tasks that never arrived, also the
  earlier ones. A message that a subscriber receives twice or out of order fails the run, too.
";

/// The result of a run, or why it ended early.
pub(crate) struct Row<'a> {
    pub(crate) case: &'a Case,
    pub(crate) outcome: Result<Outcome, String>,
}

impl Row<'_> {
    pub(crate) fn complaints(&self) -> &[String] {
        let outcome = self.outcome.as_ref();
        outcome.map_or_else(std::slice::from_ref, |it| &it.complaints)
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        let first = format!("`{}`: {}", self.case.name, self.case.what);
        let phases = self.outcome.iter().flat_map(|it| &it.phases);
        let faults = phases.zip([first, "… relay killed".into()]);
        faults.map(|(phase, fault)| line(&fault, phase))
    }
}

/// Both tables, and all violations.
pub(crate) fn tables(rows: &[Row]) -> String {
    let mut text = String::new();
    for (head, has_bad_node) in [(LINKS, false), (NODES, true)] {
        let rows = rows
            .iter()
            .filter(|it| it.case.has_bad_node() == has_bad_node);
        let lines: String = rows.flat_map(Row::lines).collect();
        if !lines.is_empty() {
            let _ = writeln!(text, "{head}{COLUMNS}\n{lines}");
        }
    }
    for row in rows.iter().filter(|it| !it.complaints().is_empty()) {
        let (name, complaints) = (row.case.name.as_str(), row.complaints().join("; "));
        let _ = writeln!(text, "**Not as promised:** `{name}`: {complaints}.\n");
    }
    text
}

fn line(fault: &str, phase: &Phase) -> String {
    let Phase {
        evidence,
        detected,
        summary,
        whole,
    } = phase;
    let seconds =
        |it: Option<Duration>| it.map_or("–".into(), |it| format!("{:.1} s", it.as_secs_f64()));
    let has_failure = !summary.failed.is_empty() || !summary.failed_earlier.is_empty();
    let last_failure = has_failure.then_some(summary.last_failure);
    let [detected, works, whole] = [*detected, last_failure, *whole].map(seconds);
    let slowest = match &summary.slowest {
        (Duration::ZERO, _) => "–".into(),
        (time, kind) => format!("{} ms ({kind})", time.as_millis()),
    };

    format!(
        "| {fault} | {evidence} | {detected} | {works} | {} | {} | {} | {} | {slowest} \
         | {whole} |\n",
        summary.failed_earlier.len(),
        summary.checked,
        summary.failed.len(),
        summary.lost.len(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_an_operation_that_has_taken_it() {
        let mut phase = Phase {
            evidence: "n1".into(),
            detected: None,
            summary: Default::default(),
            whole: None,
        };
        assert_eq!(
            line("a", &phase),
            "| a | n1 | – | – | 0 | 0 | 0 | 0 | – | – |\n"
        );

        phase.summary.failed_earlier.push("a get".into());
        phase.summary.last_failure = Duration::from_secs(2);
        assert!(line("a", &phase).contains("| 2.0 s | 1 |"));
    }
}
