//! Fault isolation: a broken link or a bad node must not harm operations among the other nodes.

mod bad_node;
mod cuts;
mod run;
pub(super) mod table;

use bad_node::Defect;
use run::Run;
use std::path::Path;

pub(super) use run::Outcome;

/// Number of healthy nodes. They have the clients.
const HEALTHY: usize = 5;

/// A fault with its name.
pub(super) struct Case {
    /// Its name on the command line.
    pub(super) name: String,
    /// A short description for tables.
    pub(super) what: String,
    fault: Fault,
}

#[derive(Clone, Copy)]
enum Fault {
    None,
    Cut(usize, usize),
    CutOneWay(usize, usize),
    Star,
    BadNode(Defect),
}

/// All faults, in the order of the tables.
pub(super) fn cases() -> Vec<Case> {
    // In this order, each node is twice at either end of a one-way cut.
    let pairs = (0..HEALTHY).flat_map(|from| [1, 2].map(|it| (from, (from + it) % HEALTHY)));
    let mut faults = vec![Fault::None];
    faults.extend(pairs.clone().map(|(one, other)| Fault::Cut(one, other)));
    faults.extend(pairs.map(|(from, to)| Fault::CutOneWay(from, to)));
    faults.push(Fault::Star);
    faults.extend(Defect::ALL.map(Fault::BadNode));
    faults.into_iter().map(Case::new).collect()
}

impl Case {
    fn new(fault: Fault) -> Self {
        let cut = |kind, from: usize, to: usize, ways| {
            let (from, to) = (from + 1, to + 1);
            (
                format!("{kind}-{from}-{to}"),
                format!("n{from} {ways} n{to} is cut"),
            )
        };
        let owned = |(name, what): (&str, &str)| (name.into(), what.into());
        let (name, what) = match fault {
            Fault::None => owned(("control", "no fault")),
            Fault::Cut(one, other) => cut("pair", one, other, "↔"),
            Fault::CutOneWay(from, to) => cut("one-way", from, to, "→"),
            Fault::Star => owned(("star", "only n5 reaches the others")),
            Fault::BadNode(defect) => owned(defect.name_and_text()),
        };
        Self { name, what, fault }
    }

    /// Runs the fault, and writes logs and events into a folder.
    pub(super) fn run(&self, folder: &Path, is_timed: bool) -> Outcome {
        let mut run = match self.fault {
            Fault::BadNode(it) => Run::start(
                HEALTHY + it.hosts(),
                |host| it.flags(host),
                folder,
                is_timed,
            ),
            _ => Run::start(HEALTHY, |_| &[], folder, is_timed),
        };
        match self.fault {
            Fault::None => cuts::control(&mut run),
            Fault::Cut(one, other) => cuts::pair(&mut run, &[(one, other), (other, one)]),
            Fault::CutOneWay(from, to) => cuts::pair(&mut run, &[(from, to)]),
            Fault::Star => cuts::star(&mut run),
            Fault::BadNode(defect) => defect.run(&mut run),
        }
        run.finish()
    }

    fn has_bad_node(&self) -> bool {
        matches!(self.fault, Fault::BadNode(_))
    }
}
