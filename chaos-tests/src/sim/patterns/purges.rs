//! An operator who purges the queues of a node from time to time.

use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_core::queues::Operation;

use super::tasks::QUEUES;
use super::{Node, Program, Socket};
use crate::oracle::Id;
use crate::sim::Time;
use crate::sim::process::ProcessId;

/// Mean time between two purges.
const PURGE_EVERY: Time = Time::from_secs(10);

pub(super) struct Purger {
    next_at: Option<Time>,
    unconfirmed: Vec<Purge>,
}

struct Purge {
    queue: Bytes,
    change: u64,
    tasks: Vec<Id>,
    /// The nodes that have answered this one since the purge began.
    witnesses: Vec<ProcessId>,
}

impl Purger {
    pub(super) fn new() -> Self {
        Self {
            next_at: Some(Time::ZERO),
            unconfirmed: Vec::new(),
        }
    }

    fn purge(&mut self, node: &mut Node<'_, '_>) {
        let queue = Bytes::from_static(QUEUES[node.outside.dice.below(QUEUES.len())].as_bytes());
        let waiting = (node.core.queues()).waiting_tasks(&queue, usize::MAX, node.now);
        let operated = node.core.operate(&queue, Operation::Purge, node.now);
        if operated.tasks == 0 {
            return;
        }

        // A former owner keeps the tasks that it has sent to the next one.
        let left = (node.core.queues()).waiting_tasks(&queue, usize::MAX, node.now);
        let left = BTreeSet::from_iter(left.iter().map(|it| it.id));
        let removed = waiting.iter().filter(|it| !left.contains(&it.id));
        let watch = &mut node.outside.watch;
        let tasks = Vec::from_iter(removed.filter_map(|it| watch.stored_task(&queue, &it.body)));
        tasks.iter().for_each(|it| watch.finished(*it));
        self.unconfirmed.push(Purge {
            queue,
            change: operated.change,
            tasks,
            witnesses: answering(node),
        });
    }

    fn confirm(&mut self, node: &mut Node<'_, '_>) {
        let answering = answering(node);
        node.outside.watch.reaches(node.process, &answering);
        self.unconfirmed.retain_mut(|purge| {
            purge.witnesses.retain(|it| answering.contains(it));
            let is_confirmed = node.core.queues().is_confirmed(&purge.queue, purge.change);
            for task in purge.tasks.iter().filter(|_| is_confirmed) {
                node.outside.watch.purged(*task, &purge.witnesses);
            }
            !is_confirmed
        });
    }
}

/// This node, and the members that it hears.
fn answering(node: &Node<'_, '_>) -> Vec<ProcessId> {
    let mesh = node.core.mesh();
    let all = mesh.live().iter().copied().chain([mesh.me()]);
    let fit = all.filter(|it| mesh.is_fit_witness(*it));
    fit.filter_map(|it| node.outside.watch.process_of(it))
        .collect()
}

impl Program for Purger {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        let dice = &mut node.outside.dice;
        self.next_at = self.next_at.map(|_| node.now + dice.wait(PURGE_EVERY));
    }

    fn deadline(&self) -> Option<Time> {
        self.next_at
    }

    fn wake(&mut self, _: Time) {}

    fn run(&mut self, node: &mut Node<'_, '_>) {
        self.confirm(node);
        if self.next_at.is_some_and(|at| node.now >= at) {
            self.begin(node);
            self.purge(node);
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.next_at = None;
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}
