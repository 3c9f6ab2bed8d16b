//! Follows the message id of a task, which outlasts it, to tell whether a resend could meet it.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_core::queues::Queues;
use zmesh_core::wire::queues::Piece;

use super::Watch;
use super::health::REPAIR;
use super::tasks::Task;
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// No node is reported dead in a shorter pause.
const HANG: Time = Time::from_secs(1);

/// The queues of which each process has had ids, with the last look at which it had none.
pub(super) type Vacancies = BTreeMap<ProcessId, Vec<(Bytes, Time)>>;

/// A copy of a message id.
#[derive(Debug)]
pub(super) struct Holder {
    process: ProcessId,
    /// The index of its queue in the [`Vacancies`] of the process.
    queue: usize,
    /// When the process last sent or received it.
    at: Time,
    /// Whether the process had ended by the last resend, and its host no longer mattered.
    is_gone: bool,
}

impl Watch {
    /// Notes the ids that one process sends to another.
    pub(super) fn note_ids(&mut self, ends: [ProcessId; 2], name: &[u8], piece: &Piece) {
        let ids = piece.message_ids.iter().flat_map(|it| &it.tasks);
        let tags = Vec::from_iter(ids.filter_map(|it| self.tag_of(*it)));
        for process in ends.into_iter().filter(|_| !tags.is_empty()) {
            let queues = self.tasks.vacancies.entry(process).or_default();
            let known = queues.iter().position(|it| it.0 == name);
            let queue = known.unwrap_or_else(|| {
                queues.push((Bytes::copy_from_slice(name), Time::ZERO));
                queues.len() - 1
            });
            for tag in &tags {
                let holders = &mut self.tasks.tasks[*tag as usize].id_holders;
                holders.retain(|it| (it.process, it.queue) != (process, queue));
                holders.push(Holder {
                    process,
                    queue,
                    at: self.now,
                    is_gone: false,
                });
            }
        }
    }

    /// Notes the queues whose ids a process has dropped.
    pub fn observe_ids(&mut self, process: ProcessId, queues: &Queues) {
        for (name, at) in self.tasks.vacancies.get_mut(&process).into_iter().flatten() {
            if !queues.has_message_ids(name) {
                *at = self.now;
            }
        }
    }

    /// A task is resent. Nodes that no longer have its id cannot be why it counts as new.
    pub(super) fn forget_former_holders(&mut self, tag: u32) {
        let holders = &mut self.tasks.tasks[tag as usize].id_holders;
        holders.retain(|it| self.tasks.vacancies[&it.process][it.queue].1 <= it.at);
        for it in holders {
            it.is_gone = self.ended.contains_key(&it.process)
                && !self.disks.is_unmerged(it.process)
                && !self.health.was_exposed(&[it.process], it.at);
        }
    }

    /// Whether a task was resent to a node that is apart from one with its id, or while both
    /// copies of the id are away.
    pub(super) fn was_resent_apart(&self, task: &Task) -> bool {
        let obstacles = |node| self.contacts.between(&[task.by, node], self.now, self.now);
        let is_apart = |it: &Holder| !it.is_gone && obstacles(it.process).were_apart();
        let holders = task.id_holders.iter().map(|it| it.process);
        task.again && (task.id_holders.iter().any(is_apart) || self.are_both_away(holders))
    }

    /// Whether one node with the id hangs, and another one hangs or has died.
    pub(super) fn are_both_away(&self, holders: impl Iterator<Item = ProcessId>) -> bool {
        let holders = Vec::from_iter(holders);
        let hang = |id: &ProcessId| {
            let (from, until) = *self.pauses.get(id)?.last()?;
            (from + HANG <= until && self.now < until + REPAIR).then_some((*id, from..until))
        };
        let hung = Vec::from_iter(holders.iter().filter_map(hang));
        hung.iter().any(|(one, pause)| {
            let mut others = hung.iter().filter(|it| it.0 != *one);
            self.health.lacks_repair(*one, &holders) || others.any(|it| pause.contains(&it.1.start))
        })
    }
}
