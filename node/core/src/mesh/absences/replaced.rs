//! Reports a member that returns with a new data folder, after other disks were taken to have all
//! its data. Gets do not wait for its former disk, but only that disk knew whether the member acked
//! anything while all others were down.

use std::collections::{BTreeMap, BTreeSet};

use super::{Absences, Stored};
use crate::mesh::timers::ABSENCE_REPORTED_FOR;
use crate::mesh::{Instance, Time};

#[derive(Debug, Default)]
pub(super) struct Replaced {
    /// The absent members whose data is taken to be on other disks, but whose end no node has seen.
    /// Each stays until its next process reports the state of its data folder.
    unseen: BTreeSet<String>,
    /// Each process that has started with a new data folder, with its node's name and until when
    /// operators are told of it.
    named: BTreeMap<Instance, Option<(String, Time)>>,
}

impl Replaced {
    pub(super) fn forget(&mut self, name: &str) {
        self.unseen.remove(name);
    }

    pub(super) fn accept_loss(&mut self) -> impl Iterator<Item = String> {
        self.named.values_mut().filter_map(|it| Some(it.take()?.0))
    }
}

impl Absences {
    /// The members that have lately returned with a new folder after a restart of the whole mesh.
    pub fn replaced(&self) -> Vec<String> {
        let named = self.replaced.named.values().flatten();
        named.map(|it| it.0.clone()).collect()
    }

    pub(super) fn review_replaced(&mut self, now: Time) {
        let Replaced {
            mut unseen,
            mut named,
        } = std::mem::take(&mut self.replaced);
        let covered = self
            .away()
            .filter(|it| it.fate.is_covered() && !it.fate.is_witnessed);
        let covered = covered.filter(|it| it.fate.successor != Some(Stored::Intact));
        unseen.extend(covered.map(|it| it.name().to_owned()));
        for it in self.live().map(|it| &it.record) {
            let is_back = it.statement.version > 0 && unseen.remove(it.name());
            if is_back && it.statement.stored == Stored::New {
                named
                    .entry(it.process)
                    .or_insert(Some((it.name().into(), now + ABSENCE_REPORTED_FOR)));
            }
        }
        named.retain(|process, warning| {
            warning.take_if(|it| it.1 <= now);
            warning.is_some() || self.processes.contains_key(process)
        });
        self.replaced = Replaced { unseen, named };
    }
}
