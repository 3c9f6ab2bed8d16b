//! Follows the copies of tasks and values, and checks that a finished task does not return.

use std::collections::{BTreeSet, VecDeque};

use zmesh_core::mesh::Instance;
use zmesh_core::queues::Queues;
use zmesh_core::wire::queues::{Change, Message};
use zmesh_core::wire::{self, Carried};
use zmesh_node::zmtp::frames::frames;

use super::Verdict::Violation;
use super::health::Exposure;
use super::tasks::ClientAt;
use super::{Excuse, Exit, Kind, Watch};
use crate::sim::Time;
use crate::sim::clients::{spans, stamps};
use crate::sim::network::HostId;
use crate::sim::patterns::groups::SHARES;
use crate::sim::process::ProcessId;

/// In a healthy mesh, a task reaches its worker within this time, and so does its ack the replica.
const TRANSIT: Time = Time::from_secs(1);

/// A task that is done within this time is still in flight at its worker.
const PROMPT: Time = Time::from_millis(300);

/// Acks of workers that may not have reached the owner and its replica yet: when each was sent,
/// from which node, and for which task.
pub(super) type Acks = VecDeque<(Time, ProcessId, u32)>;

impl Watch {
    /// Notes a message on a link that the peer dialed. `bytes` is its encoding.
    pub fn carried(&mut self, at: ProcessId, peer: Instance, message: &mut Carried, bytes: &[u8]) {
        let Some(from) = self.process_of(peer) else {
            return;
        };
        if self.traces_links && matches!(message, Carried::Queue(_) | Carried::Kept(_)) {
            self.trace(|| format!("{from:?} to {at:?}: {message:?}"));
        }
        if let Carried::Kept(message) = message {
            self.values.note_copies(at, message, self.now);
        }
        if let Carried::Queue(
            Message::Handoff { queue, piece, .. }
            | Message::Replicate {
                queue,
                change: Change::Merge(piece),
                ..
            },
        ) = message
        {
            self.note_ids([from, at], queue, piece);
        }
        let has_writes = !self.writes.all.is_empty();
        match message {
            Carried::Core(message) => {
                if has_writes && matches!(message, wire::pubsub::Message::Publish(..)) {
                    self.writes.note_records(at, bytes, self.now);
                }
                self.unawaited.note([at, from], message, self.now);
                self.message(at, peer, message);
            }
            Carried::Kept(_) if has_writes => self.writes.note_copies([from, at], bytes, self.now),
            Carried::Queue(Message::Give { .. }) => {}
            Carried::Kept(_) | Carried::Request(_) | Carried::Tunnel(_) | Carried::Edge(_) => {}
            Carried::Queue(Message::Tasks { .. }) => {
                self.note_tasks(bytes, |it| &mut it.owners, &[at])
            }
            Carried::Queue(_) => self.note_tasks(bytes, |it| &mut it.holders, &[from, at]),
        }
    }

    /// Adds processes to a list of each task in the body of a message.
    fn note_tasks(
        &mut self,
        bytes: &[u8],
        list: fn(&mut super::tasks::Task) -> &mut Vec<ProcessId>,
        processes: &[ProcessId],
    ) {
        let mut parts = frames(bytes, 0..bytes.len()).map(|(_, range)| &bytes[range]);
        let (Some(head), Some(body @ [_, ..])) = (parts.next(), parts.next()) else {
            return;
        };
        let names = |group: &&str| head.windows(group.len()).any(|it| it == group.as_bytes());
        let tags: Vec<u32> = match SHARES.iter().map(|it| it.group).find(names) {
            Some(group) => {
                let tag = |stamp| self.groups.tags.get(&(stamp, group)).copied();
                stamps(body).filter_map(tag).collect()
            }
            None => {
                let tag =
                    |span: &_| zmesh_node::zmtp::frames::Span::topic(span, body).first_chunk();
                let spans = spans(body);
                spans
                    .iter()
                    .filter_map(tag)
                    .map(|it| u32::from_be_bytes(*it))
                    .collect()
            }
        };
        for tag in tags {
            let Some(list) = self.tasks.tasks.get_mut(tag as usize).map(list) else {
                continue;
            };
            for process in processes {
                if !list.contains(process) {
                    list.push(*process);
                }
            }
        }
    }

    /// Notes a node's uncommitted tasks. An owner that is alone commits them without a replica.
    pub fn note_uncommitted(&mut self, process: ProcessId, queues: &Queues) {
        let pushed = self.tasks.pushed.get(&process);
        for number in queues.uncommitted() {
            if let Some(tag) = pushed.and_then(|tags| tags.get(number as usize - 1)) {
                self.tasks.tasks[*tag as usize].uncommitted_at = self.now;
            }
        }
    }

    /// Notes which tasks and values may be lost because a process ends on its host. `has_disk` says
    /// whether a disk survives there.
    pub fn copies_ended(&mut self, at: (ProcessId, HostId), exit: Exit, has_disk: bool) {
        let exposure = self.health.ended(at.0, exit, self.now);
        if let Some(exposure) = &exposure {
            // Only an ack says that disks have a value.
            self.writes.expose(exposure, false);
        }
        for exposure in self.disks.ended(at, has_disk, exposure) {
            self.trace(|| format!("copies may be lost: {exposure:?}"));
            self.health.note_lost(&exposure, self.now);
            self.writes.expose(&exposure, true);
            self.expose_tasks(&exposure);
        }
    }

    fn expose_tasks(&mut self, exposure: &Exposure) {
        let process = exposure.process;
        let pushed = self.tasks.pushed.get(&process).into_iter().flatten();
        for tag in pushed {
            self.tasks.tasks[*tag as usize].owners.push(process);
        }
        for task in &mut self.tasks.tasks {
            let is_new = |since| task.uncommitted_at + TRANSIT >= since;
            let has_had = task.owners.contains(&process) || task.holders.contains(&process);
            let was_alone = has_had && exposure.alone_since.is_some_and(is_new);
            task.is_exposed |= was_alone || exposure.overlaps(|it| task.holders.contains(&it));
        }
    }

    /// Notes that a worker acks a task.
    pub(super) fn note_ack(&mut self, worker: ClientAt, tag: u32) {
        let last = self.tasks.tasks.get(tag as usize).and_then(|it| it.last);
        if last.is_some_and(|(to, at)| to == worker && self.now <= at + PROMPT) {
            self.tasks.acks.push_back((self.now, worker.0, tag));
        }
    }

    /// Notes the tasks that are finished for certain, because no fault was in the way of their ack.
    /// A node is `backlogged` if it or its disk is slow, or a link still has a slow path's bytes.
    pub fn confirm_finished(&mut self, backlogged: impl FnOnce(Time) -> BTreeSet<ProcessId>) {
        let (late, tasks) = (backlogged(self.now + TRANSIT / 2), &self.tasks.tasks);
        let is_delayed = |tag: u32| {
            tasks[tag as usize]
                .nodes()
                .iter()
                .any(|it| late.contains(it))
        };
        self.tasks
            .acks
            .retain(|(.., tag)| late.is_empty() || !is_delayed(*tag));
        while let Some(&(at, process, tag)) = self.tasks.acks.front()
            && at + TRANSIT <= self.now
        {
            self.tasks.acks.pop_front();
            if self.health.is_settled_since(process, at - PROMPT - TRANSIT) {
                self.tasks.tasks[tag as usize].finished_at.get_or_insert(at);
            }
        }
    }

    /// Whether the owner of a task must expect that a worker at this node has had it, although that
    /// delivery came from the replica. While the network is split, only an isolated owner must.
    pub(super) fn could_know(&self, tag: u32, node: ProcessId) -> bool {
        let task = &self.tasks.tasks[tag as usize];
        let owner = task.holders.first().filter(|it| **it != node);
        owner.is_some_and(|it| self.health.was_isolated_since(*it, task.at))
            || !self
                .contacts
                .between(&task.nodes(), self.now, self.now)
                .were_apart()
    }

    /// Checks that a task which still exists is not finished, unless nodes have yet to meet.
    pub(super) fn check_unfinished(&mut self, tag: u32, place: impl FnOnce() -> String) {
        let task = &self.tasks.tasks[tag as usize];
        let Some(finished_at) = task.finished_at else {
            return;
        };
        let nodes = task.nodes();
        let obstacles = self.contacts.between(&nodes, self.now, self.now);
        let verdict = Violation
            .unless(obstacles.were_apart(), Excuse::TaskOnBothSides)
            .unless(self.health.was_lost(&nodes, finished_at), Excuse::IdLost)
            .unless(task.has_two_queues, Excuse::IdLost)
            .unless(task.again && self.has_id_expired(task), Excuse::ClockJumped)
            .unless(self.was_resent_apart(task), Excuse::TaskOnBothSides);
        self.judge(Kind::TaskReturned, verdict, |watch| {
            format!("{} the finished {}", place(), watch.name_of(tag))
        });
    }
}
