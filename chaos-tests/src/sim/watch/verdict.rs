//! The verdict on an outcome that a check rejects, and how often each was given.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use clap::ValueEnum;

use super::{Excuse, Kind, Watch};

/// What a rejected outcome counts as, from the mildest to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No design could avoid it.
    Excused(Excuse),
    /// It fails the run.
    Violation,
}

impl Verdict {
    /// Replaces a violation if the condition holds. So the first one that holds decides.
    pub fn unless(self, condition: bool, other: impl Into<Self>) -> Self {
        match self {
            Self::Violation if condition => other.into(),
            _ => self,
        }
    }
}

impl From<Excuse> for Verdict {
    fn from(excuse: Excuse) -> Self {
        Self::Excused(excuse)
    }
}

/// How often each excuse applied, in one run or many.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    seed: u64,
    rows: BTreeMap<Verdict, Row>,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    times: u64,
    runs: u64,
    first_seed: u64,
}

impl Tally {
    /// An empty tally for the run of this seed.
    pub fn of_seed(seed: u64) -> Self {
        let rows = BTreeMap::new();
        Self { seed, rows }
    }

    /// How often an excuse applied.
    pub fn times(&self, verdict: impl Into<Verdict>) -> u64 {
        self.rows.get(&verdict.into()).map_or(0, |row| row.times)
    }

    /// Adds other runs.
    pub fn add(&mut self, other: &Self) {
        for (verdict, new) in &other.rows {
            let row = self.rows.entry(*verdict).and_modify(|row| {
                row.times += new.times;
                row.runs += new.runs;
                row.first_seed = row.first_seed.min(new.first_seed);
            });
            row.or_insert(*new);
        }
    }

    pub(super) fn count(&mut self, verdict: impl Into<Verdict>) {
        let empty = Row {
            times: 0,
            runs: 1,
            first_seed: self.seed,
        };
        self.rows.entry(verdict.into()).or_insert(empty).times += 1;
    }
}

impl Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n| {:26} |     times |  runs | first seed |", "excuse")?;
        writeln!(f, "|{:-<28}|----------:|------:|-----------:|", "")?;
        for entry in Excuse::value_variants() {
            let (name, row) = (format!("{entry:?}"), self.rows.get(&(*entry).into()));
            let (times, runs) = row.map_or((0, 0), |it| (it.times, it.runs));
            let seed = row.map_or(String::new(), |it| it.first_seed.to_string());
            writeln!(f, "| {name:26} | {times:9} | {runs:5} | {seed:>10} |")?;
        }
        Ok(())
    }
}

impl Watch {
    /// Reports or counts an outcome that a check rejects.
    pub fn judge(&mut self, kind: Kind, verdict: Verdict, text: impl FnOnce(&Self) -> String) {
        if verdict == Verdict::Violation {
            return self.report(kind, text(self));
        }
        self.tally.count(verdict);
        self.trace(|| format!("{verdict:?}: {}", text(self)));
    }
}
