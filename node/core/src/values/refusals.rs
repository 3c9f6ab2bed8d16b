//! Which records an owner refuses, so that their origin sends them again.
//!
//! After a refusal, the origin resends all its unacked records in order. So a delayed record that
//! another owner has already acked does not come again, and cannot overwrite a value that was acked
//! since.

use std::collections::BTreeMap;

use super::context::Context;
use super::log::Log;
use crate::mesh::Instance;
use crate::wire::values::Record;
use crate::wire::{MessageSeq, PartitionId};

/// The origins whose records this node has refused, until they resend them.
///
/// Invariant: the origin is notified of each refusal that is noted here.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// For each origin and partition, the sequence number of the last record that this node has
    /// refused. The origin's later records are refused, too, until it begins to resend.
    last: BTreeMap<(Instance, PartitionId), MessageSeq>,
}

impl Refusals {
    pub(super) fn refuse(&mut self, context: &mut Context, record: &Record) {
        let key = (record.origin, record.partition());
        self.last.insert(key, record.header.first);
        context.send_elsewhere(record.origin, record.partition());
    }

    pub(super) fn accept(&mut self, record: &Record) {
        self.last.remove(&(record.origin, record.partition()));
    }

    /// Whether the log may lack records that the same origin has sent before this one. The first
    /// record that an origin resends after a refusal never follows a gap, because an owner has
    /// acked all earlier ones.
    pub(super) fn follows_a_gap(&self, record: &Record, known: Option<&Log>) -> bool {
        let is_next = match known.and_then(|log| log.next_of(record.origin)) {
            Some(next) => record.header.first <= next,
            None => !self.last.contains_key(&(record.origin, record.partition())),
        };
        !is_next && !self.is_resend(record)
    }

    fn is_resend(&self, record: &Record) -> bool {
        let last = self.last.get(&(record.origin, record.partition()));
        last.is_some_and(|last| record.header.first <= *last)
    }

    /// Forgets the origins that have gone.
    pub(super) fn retain(&mut self, is_live: impl Fn(&Instance) -> bool) {
        self.last.retain(|(origin, _), _| is_live(origin));
    }
}
