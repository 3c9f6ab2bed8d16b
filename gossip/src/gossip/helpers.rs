//! The helpers of one probe, and their results.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::context::Context;
use crate::id::NodeId;
use crate::packet::{Body, Outcome};

/// A few helpers are asked first. If none gets through, a search asks the other members. Each is
/// asked once, and only the results of those that were asked count.
#[derive(Debug)]
pub(super) struct Helpers {
    seq: u32,
    target: NodeId,
    nonce: u64,
    /// The helpers that were asked, each with its result, or `None` if it has not answered yet.
    results: BTreeMap<NodeId, Option<Outcome>>,
    first: Vec<NodeId>,
    has_searched: bool,
}

impl Helpers {
    pub(super) fn new(seq: u32, target: NodeId, nonce: u64) -> Self {
        Self {
            seq,
            target,
            nonce,
            results: BTreeMap::new(),
            first: Vec::new(),
            has_searched: false,
        }
    }

    /// Asks the helpers that got through before, and random ones.
    pub(super) fn ask_first(&mut self, context: &mut Context) {
        if !self.results.is_empty() {
            return;
        }
        context.stats.probes_indirect += 1;
        let mut first = context.proven_helpers(self.target);
        let count = context.config.helpers;
        first.truncate(count);
        let except = [&first[..], &[self.target]].concat();
        first.extend(context.pick_members(count - first.len(), &except));
        for &helper in &first {
            self.send_ping_req(context, helper, context.config.piggyback_bytes);
        }
        self.first = first;
    }

    /// Asks a helper that has just got through to another member, if this probe needs one, too.
    pub(super) fn ask_also(&mut self, context: &mut Context, helper: NodeId) {
        if !self.results.is_empty() && helper != self.target {
            self.send_ping_req(context, helper, 0);
        }
    }

    /// Asks the other members. These packets carry no news, because most may be lost.
    pub(super) fn search(&mut self, context: &mut Context) {
        let except: Vec<_> = self.results.keys().copied().chain([self.target]).collect();
        // A member that has handed everything off is expected to stop.
        let target = context.table.get(self.target).map(|entry| &entry.member);
        let is_needed = target.is_some_and(|it| it.is_live() && !it.has_handed_off());
        // If the target is suspect and refuses connections, its accuser has already searched.
        let table = &context.table;
        let has_crashed = table.refuses(self.target) && table.suspects().contains(&self.target);
        let chosen = if is_needed && !has_crashed && !self.first.is_empty() {
            context.pick_for_search(&except)
        } else {
            Some(Vec::new())
        };
        self.has_searched = chosen.is_some();
        for helper in chosen.into_iter().flatten() {
            self.send_ping_req(context, helper, 0);
        }
    }

    /// Notes a result. Returns `false` if the helper was not asked.
    pub(super) fn note_result(&mut self, helper: NodeId, outcome: Outcome) -> bool {
        let Some(result) = self.results.get_mut(&helper) else {
            return false;
        };

        *result = Some(outcome);
        true
    }

    /// Whether one of the first helpers has not answered. None was asked if the target's record
    /// was removed during the probe.
    pub(super) fn lacks_answer(&self) -> bool {
        self.first
            .iter()
            .any(|id| self.results.get(id) == Some(&None))
    }

    /// The helpers whose result confirms a suspicion.
    pub(super) fn accusers(&self) -> impl Iterator<Item = NodeId> {
        let confirms = |it: Outcome| it != Outcome::Nack { healthy: false };
        self.results
            .iter()
            .filter(move |(_, result)| result.is_some_and(confirms))
            .map(|(&id, _)| id)
    }

    pub(super) fn any_was_refused(&self) -> bool {
        self.results.keys().any(|&id| self.was_refused(id))
    }

    /// Whether the target refuses this node's connections, and a helper confirms that.
    ///
    /// If a helper got through to the target before, that helper must confirm it. Otherwise, any
    /// helper may. No confirmation is needed if no helper was asked, or if all that were asked
    /// refuse this node's connections, too.
    pub(super) fn confirm_refusal(&self, context: &Context) -> bool {
        let refuses = |&id: &NodeId| context.table.refuses(id);
        if !refuses(&self.target) {
            return false;
        }

        match context.helper_for(self.target) {
            Some(helper) => self.was_refused(helper),
            None => self.any_was_refused() || self.results.keys().all(refuses),
        }
    }

    /// Whether no member is left that could get through.
    pub(super) fn all_were_refused(&self, context: &Context) -> bool {
        let cannot_help = |&id: &NodeId| self.was_refused(id) || !context.reaches(id);
        self.has_searched && self.results.keys().all(cannot_help)
    }

    fn was_refused(&self, helper: NodeId) -> bool {
        let result = self.results.get(&helper);
        matches!(result, Some(Some(Outcome::Refused | Outcome::WrongTarget)))
    }

    /// Asks `helper` to ping the target, unless it was asked before. `piggyback_bytes` is the
    /// budget for updates in the same packet.
    fn send_ping_req(&mut self, context: &mut Context, helper: NodeId, piggyback_bytes: usize) {
        if self.results.contains_key(&helper) {
            return;
        }
        let Some(entry) = context.table.get(self.target) else {
            return;
        };
        let body = Body::PingReq {
            seq: self.seq,
            target: self.target,
            nonce: self.nonce,
            address: entry.member.gossip.clone(),
        };
        self.results.insert(helper, None);
        context.send_with_piggyback(helper, body, piggyback_bytes);
    }
}
