//! The unanswered reads of a node's followers, indexed by what they wait for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zmesh_partition::Partition;

use super::Read;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::settings::ClientRule;

#[derive(Debug)]
pub(super) struct Open {
    pub(super) client: ClientId,
    /// The rule that the client had when it asked.
    pub(super) rule: Option<Arc<ClientRule>>,
    pub(super) read: Read,
    pub(super) partition: Partition,
    pub(super) since: Time,
    /// Whether the unread messages need a page, instead of a short answer.
    pub(super) is_large: bool,
    pub(super) step: Step,
}

/// What a follower's read waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// For a short answer from this owner.
    Answer(Instance),
    /// For a page from this owner.
    Page(Instance),
    /// For its turn to fetch a page from this owner.
    Turn(Instance),
    /// For the page that another read fetches from this place.
    Shared(u64),
    /// For this client to read its earlier answers.
    Room(ClientId),
    /// For the next tick, because the asked node has refused the read.
    Tick,
}

/// Invariant: each read is at one step, and at most one read fetches the page of a place.
#[derive(Debug, Default)]
pub(super) struct OpenReads {
    /// A read gets a new number with each step, so that a late answer of a former owner is ignored.
    by_number: BTreeMap<u64, Open>,
    last: u64,
    by_step: BTreeSet<(Step, u64)>,
    of_client: BTreeMap<ClientId, BTreeSet<u64>>,
    /// The number of reads by the name of their clients' rule.
    of_rule: BTreeMap<String, usize>,
    /// The places of the reads that fetch a page, or wait for their turn to do so.
    fetching: BTreeSet<u64>,
}

impl OpenReads {
    pub(super) fn len(&self) -> usize {
        self.by_number.len()
    }

    pub(super) fn count_of(&self, client: ClientId) -> usize {
        self.of_client.get(&client).map_or(0, BTreeSet::len)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Open> {
        self.by_number.values()
    }

    pub(super) fn all_of(&self, client: ClientId) -> impl Iterator<Item = &Open> {
        self.of_client
            .get(&client)
            .into_iter()
            .flatten()
            .filter_map(|it| self.by_number.get(it))
    }

    pub(super) fn count_with(&self, rule: &ClientRule) -> usize {
        self.of_rule.get(&rule.name).copied().unwrap_or(0)
    }

    pub(super) fn is_fetching(&self, place: u64) -> bool {
        self.fetching.contains(&place)
    }

    /// The number that the next inserted read gets.
    pub(super) fn next_number(&self) -> u64 {
        self.last + 1
    }

    /// Adds a read under the next number, and enters it into all indexes.
    pub(super) fn insert(&mut self, open: Open) {
        self.last += 1;
        self.by_step.insert((open.step, self.last));
        let numbers = self.of_client.entry(open.client).or_default();
        numbers.insert(self.last);
        if let Some(rule) = &open.rule {
            *self.of_rule.entry(rule.name.clone()).or_default() += 1;
        }
        if let Step::Page(_) | Step::Turn(_) = open.step {
            let is_first = self.fetching.insert(open.read.place());
            invariant("one read fetches the page of a place", || is_first);
        }
        self.by_number.insert(self.last, open);
    }

    /// Removes a read from all indexes, and returns it.
    pub(super) fn remove(&mut self, number: u64) -> Option<Open> {
        let open = self.by_number.remove(&number)?;
        self.by_step.remove(&(open.step, number));
        if let Some(numbers) = self.of_client.get_mut(&open.client) {
            numbers.remove(&number);
        }
        if let Some(rule) = &open.rule {
            match self.of_rule.get_mut(&rule.name) {
                Some(count @ 2..) => *count -= 1,
                _ => {
                    self.of_rule.remove(&rule.name);
                }
            }
        }
        if let Step::Page(_) | Step::Turn(_) = open.step {
            self.fetching.remove(&open.read.place());
        }
        Some(open)
    }

    pub(super) fn remove_where(&mut self, selects: impl Fn(&Open) -> bool) -> Vec<Open> {
        let numbers: Vec<u64> = self
            .by_number
            .iter()
            .filter(|(_, open)| selects(open))
            .map(|(number, _)| *number)
            .collect();
        numbers
            .into_iter()
            .filter_map(|number| self.remove(number))
            .collect()
    }

    /// The numbers of the reads that are at `step`, oldest first.
    pub(super) fn at(&self, step: Step) -> impl Iterator<Item = u64> {
        self.by_step
            .range((step, 0)..=(step, u64::MAX))
            .map(|(_, number)| *number)
    }

    pub(super) fn pop(&mut self, step: Step) -> Option<Open> {
        let number = self.at(step).next()?;
        self.remove(number)
    }

    /// The owners for which some read waits for its turn.
    pub(super) fn owners_with_turns(&self) -> Vec<Instance> {
        let first_from = |start| match self.by_step.range(start..).next() {
            Some((Step::Turn(owner), _)) => Some(*owner),
            _ => None,
        };
        let first = first_from((Step::Turn(Instance(0)), 0));
        std::iter::successors(first, |it| first_from((Step::Turn(*it), u64::MAX))).collect()
    }

    /// Drops the reads of a client that has disconnected.
    pub(super) fn forget(&mut self, client: ClientId) {
        for number in self.of_client.remove(&client).unwrap_or_default() {
            self.remove(number);
        }
    }
}
