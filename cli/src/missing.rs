//! Answers that may lack the tasks or values of absent members.

use std::collections::BTreeSet;

use serde::Deserialize;
use zmesh_node::findings::words::missing_data;

use crate::exit::Outcome;
use crate::output::printable;
use crate::stderr;

/// The members that a command's answers have named in `missing`.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Missing {
    missing: BTreeSet<String>,
}

impl Missing {
    pub(crate) fn of(answer: &str) -> Self {
        serde_json::from_str(answer).unwrap_or_default()
    }

    pub(crate) fn add(&mut self, answer: &str) {
        self.missing.extend(Self::of(answer).missing);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    /// Ends a command that has printed what there is.
    pub(crate) fn report(self) -> Outcome {
        if self.is_empty() {
            return Outcome::Done;
        }
        let members = printable(&Vec::from_iter(self.missing).join(", "));
        stderr::print(&missing_data(&members));
        Outcome::Negative
    }
}
