//! Checks of groups, in addition to the checks of all work queues. Each message that matches a
//! group enters one of its queues. If the members want topics to stay together, only one member has
//! messages of a topic at a time.
//!
//! A message matches a group if, when it was published, the subscription of a member was ready, and
//! the publisher's node reported the member's node as alive and knew the subscription.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::names::groups::parts;
use zmesh_core::output::Grouped;
use zmesh_core::wire::queues::TaskId;

use super::Verdict::Violation;
use super::tasks::ClientAt;
use super::{Excuse, Kind, Planted, SESSION, Stamp, Watch};
use crate::sim::clients::{TOPICS, stamp, stamps};
use crate::sim::patterns::groups::SHARES;
use crate::sim::patterns::tasks::QUEUES;
use crate::sim::process::ProcessId;
use crate::sim::{Time, trial};

/// What the checks know about groups.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The subscriptions of each member, as indexes of [`SHARES`], and since when they are ready.
    pub(super) members: BTreeMap<ClientAt, BTreeMap<usize, Option<Time>>>,
    /// When members disconnected, with their subscriptions.
    pub(super) gone: Vec<(Time, usize)>,
    /// Messages that must enter a queue of a group, with the node that received them, and the time.
    pub(super) expected: BTreeMap<(Stamp, &'static str), (ProcessId, Time)>,
    /// The task of each message, for each group.
    pub(super) tags: HashMap<(Stamp, &'static str), u32, FixedState>,
    /// Tasks whose group had no member for their message's last attempt, and did not get it.
    unmatched: BTreeSet<u32>,
    /// The new ids of tasks that have moved to the queue of a shorter prefix.
    pub(super) moved: BTreeMap<TaskId, u32>,
    /// If topics stay together: the tasks in flight at each member, by queue and topic.
    in_flight: BTreeMap<(usize, u16, ClientAt), BTreeSet<u32>>,
}

/// Whether this queue belongs to a group.
pub(super) fn is_shared(queue: usize) -> bool {
    queue >= QUEUES.len()
}

/// Whether the tasks of a queue can be in another one. Without members, the messages of a group
/// move to the queue of a shorter prefix.
pub(super) fn may_move(from: usize, to: usize) -> bool {
    let share = |queue: usize| SHARES.get(queue.checked_sub(QUEUES.len())?);
    let shares = share(from).zip(share(to));
    from == to || shares.is_some_and(|(a, b)| a.group == b.group && a.prefix.starts_with(b.prefix))
}

/// The index of the subscription with this name.
fn share_of(name: &[u8]) -> Option<usize> {
    let (group, prefix) = parts(name)?;
    SHARES
        .iter()
        .position(|it| it.group.as_bytes() == group && it.prefix.as_bytes() == prefix)
}

impl Groups {
    /// The task of a message that matches two prefixes of one group.
    fn movable(&self, stamp: Stamp) -> Option<u32> {
        let topic = TOPICS[usize::from(stamp.topic)];
        let matching = || SHARES.iter().filter(|it| topic.starts_with(it.prefix));
        let share = matching().find(|a| matching().filter(|b| b.group == a.group).count() > 1)?;
        self.tags.get(&(stamp, share.group)).copied()
    }

    /// Notes the end of a process.
    pub(super) fn ended(&mut self, process: ProcessId, now: Time) {
        let members = self.members.iter().filter(|((at, _), _)| *at == process);
        let shares = members.flat_map(|(_, shares)| shares.keys());
        self.gone.extend(shares.map(|it| (now + SESSION, *it)));
        self.members.retain(|(at, _), _| *at != process);
        self.in_flight.retain(|(_, _, (at, _)), _| *at != process);
    }

    /// Describes a member that was not notified that its subscription is ready.
    pub(super) fn member_waits_for_ready(&self, process: ProcessId) -> Option<String> {
        let members = self.members.iter().filter(|((at, _), _)| *at == process);
        let mut waits = members.filter(|(_, shares)| shares.values().any(Option::is_none));
        let ((_, client), shares) = waits.next()?;
        Some(format!(
            "{client:?} was not notified that its groups are ready: {shares:?}"
        ))
    }
}

impl Watch {
    /// Notes that a client joins a group, or repeats this.
    pub fn joins(&mut self, process: ProcessId, client: ClientId, name: &[u8]) {
        if let Some(share) = share_of(name) {
            let shares = self.groups.members.entry((process, client)).or_default();
            shares.entry(share).or_insert(None);
        }
    }

    /// Notes that all live nodes know the subscription of a member.
    pub fn joined(&mut self, process: ProcessId, client: ClientId, name: &[u8]) {
        self.note_unawaited(process, client, name);
        let shares = self.groups.members.get_mut(&(process, client));
        if let Some(share) = share_of(name)
            && let Some(in_force) = shares.and_then(|it| it.get_mut(&share))
        {
            in_force.get_or_insert(self.now);
        }
    }

    /// Notes that a member leaves a group.
    pub fn leaves_group(&mut self, process: ProcessId, client: ClientId, name: &[u8]) {
        let shares = self.groups.members.get_mut(&(process, client));
        if let (Some(share), Some(shares)) = (share_of(name), shares) {
            shares.remove(&share);
        }
    }

    /// Notes that a client has disconnected.
    pub fn member_gone(&mut self, process: ProcessId, client: ClientId) {
        let member = (process, client);
        let shares = self.groups.members.remove(&member).unwrap_or_default();
        let gone = shares.into_keys().map(|share| (self.now, share));
        self.groups.gone.extend(gone);
        self.groups.in_flight.retain(|(_, _, at), _| *at != member);
    }

    /// Notes that a node leaves. Groups whose members are all connected to it get no more messages.
    pub fn node_leaves(&mut self, process: ProcessId) {
        let members = self.groups.members.keys().filter(|(at, _)| *at == process);
        for (_, client) in members.copied().collect::<Vec<_>>() {
            self.member_gone(process, client);
        }
    }

    /// Notes which groups must get a message that a node receives now.
    pub(super) fn expect_in_groups(&mut self, process: ProcessId, stamp: Stamp) {
        for share in &SHARES {
            let key = (stamp, share.group);
            let is_wanted = self.is_wanted(process, stamp, share.group);
            let groups = &mut self.groups;
            // A resent message is the same task.
            match groups.tags.get(&key) {
                None if is_wanted => _ = groups.expected.insert(key, (process, self.now)),
                None => {}
                Some(tag) if is_wanted => _ = groups.unmatched.remove(tag),
                Some(tag) => _ = groups.unmatched.insert(*tag),
            }
        }
    }

    /// Whether a message that this node receives now matches a group.
    fn is_wanted(&self, process: ProcessId, stamp: Stamp, group: &str) -> bool {
        let topic = TOPICS[usize::from(stamp.topic)];
        self.groups.members.iter().any(|((at, _), shares)| {
            shares.iter().any(|(share, since)| {
                let share = &SHARES[*share];
                let matches = share.group == group && topic.starts_with(share.prefix);
                matches
                    && since.is_some_and(|since| {
                        !self.may_skip(process, *at, since)
                            && !self.was_unawaited([process, *at], since, self.now)
                    })
            })
        })
    }

    /// Excuses the messages that a node received before it ended its session with another node.
    /// After a pause, it does so between receiving messages and matching them.
    pub(super) fn excuse_groups(&mut self, process: ProcessId) {
        let mut expected = std::mem::take(&mut self.groups.expected);
        expected.retain(|(stamp, group), taken| {
            let stays = *taken != (process, self.now) || self.is_wanted(process, *stamp, group);
            if !stays {
                self.tally.count(Excuse::UnackedMessageApart);
            }
            stays
        });
        self.groups.expected = expected;
    }

    /// Notes that a node has put messages into the queues of groups, in this order.
    pub fn grouped(&mut self, process: ProcessId, messages: &[Grouped]) {
        // A trial checks its own group.
        let is_probe = |it: &Grouped| it.queue.ends_with(trial::GROUP.as_bytes());
        for message in messages.iter().filter(|it| !is_probe(it)) {
            let (Some(share), Some(stamp)) =
                (share_of(&message.queue), stamps(&message.body).next())
            else {
                self.refused(process, &format!("{message:?}"));
                continue;
            };
            let key = (stamp, SHARES[share].group);
            if self.follow == Some(stamp) {
                self.trace(|| format!("{process:?} puts it into the queue of {share}"));
            }
            if let Some(tag) = self.groups.tags.get(&key).copied() {
                // A message that its publisher resent is still one task.
                self.groups.unmatched.remove(&tag);
                self.tasks.pushed.entry(process).or_default().push(tag);
                let task = &mut self.tasks.tasks[tag as usize];
                (task.by, task.again, task.uncommitted_at) = (process, true, self.now);
                task.has_two_queues |= task.queue != QUEUES.len() + share;
                task.note_client(process);
                self.forget_former_holders(tag);
            } else {
                let topic = Some(stamp.topic).filter(|_| SHARES[share].sticky);
                let queue = QUEUES.len() + share;
                let tag = self.add_task(process, stamp.publisher, queue, topic);
                self.groups.tags.insert(key, tag);
            }
            if self.planted != Some(Planted::LostShare) || stamp.number % 16 != 3 {
                self.groups.expected.remove(&key);
            }
        }
    }

    /// Checks a message with an id that a member receives. Returns its tag, or `None` if it is
    /// invalid.
    pub fn shared(
        &mut self,
        member: ClientAt,
        id: &[u8],
        topic: &[u8],
        body: &[u8],
    ) -> Option<u32> {
        let task = TaskId::parse(id)?;
        let moved = || self.groups.movable(stamp(topic, body)?);
        let tag = self.tag_of(task).or_else(moved)?;
        if self.process_of(Instance(task.origin)).is_none() {
            self.groups.moved.insert(task, tag);
        }
        let share = self
            .tasks
            .tasks
            .get(tag as usize)?
            .queue
            .checked_sub(QUEUES.len())?;
        let key = (stamp(topic, body)?, SHARES[share].group);
        if self.groups.tags.get(&key) != Some(&tag) {
            return None;
        }
        let is_marked = id.contains(&b'.');
        if self.follow == Some(key.0) {
            self.trace(|| {
                format!(
                    "{member:?} receives it for {}, redelivered: {is_marked}",
                    key.1
                )
            });
        }
        self.add_in_flight(member, tag, is_marked);
        self.note_given(member, tag, is_marked);
        Some(tag)
    }

    /// Checks a message without an id that a member receives. It has no redelivery mark, so its
    /// order cannot be checked.
    pub fn shared_silently(
        &mut self,
        member: ClientAt,
        group: &'static str,
        topic: &[u8],
        body: &[u8],
    ) -> Option<u32> {
        let tag = *self.groups.tags.get(&(stamp(topic, body)?, group))?;
        let task = &mut self.tasks.tasks[tag as usize];
        if task.given > 0 {
            self.note_given(member, tag, true);
        } else {
            task.note_client(member.0);
            (task.given, task.last) = (1, Some((member, self.now)));
        }
        Some(tag)
    }

    /// If topics stay together, no other member may have messages of this topic.
    fn add_in_flight(&mut self, member: ClientAt, tag: u32, is_marked: bool) {
        let task = &self.tasks.tasks[tag as usize];
        let Some(topic) = task.topic else { return };
        let queue = task.queue;
        let member = match self.planted {
            Some(Planted::SplitTopic) if tag % 16 == 3 => (member.0, ClientId(0)),
            _ => member,
        };
        let first = (queue, topic, (ProcessId(0), ClientId(0)));
        let last = (queue, topic, (ProcessId(u32::MAX), ClientId(u32::MAX)));
        let mut newest = None;
        for ((.., other), had) in self.groups.in_flight.range_mut(first..=last) {
            if *other != member {
                // A redelivered task is no longer in flight at its previous member.
                had.remove(&tag);
                newest = newest.max(had.last().map(|it| (*it, *other)));
            }
        }
        if let Some((had, other)) = newest.filter(|_| !is_marked) {
            let [older, newer] =
                [had.min(tag), had.max(tag)].map(|it| &self.tasks.tasks[it as usize]);
            let nodes = [older.nodes(), newer.nodes(), vec![member.0]].concat();
            let obstacles = self.contacts.between(&nodes, older.at, self.now);
            let verdict = Violation
                .unless(obstacles.were_apart(), Excuse::TaskOnBothSides)
                .unless(!self.tasks.order.is_settled(older), Excuse::TaskRerouted);
            self.judge(Kind::SplitTopic, verdict, |_| {
                let topic = TOPICS[usize::from(topic)];
                format!("{member:?} got task {tag} of {topic:?}, while {other:?} has {had}")
            });
        }
        let in_flight = self.groups.in_flight.entry((queue, topic, member));
        in_flight.or_default().insert(tag);
    }

    /// Notes that a task is no longer in flight at this worker.
    pub(super) fn remove_in_flight(&mut self, worker: ClientAt, tag: u32) {
        let task = self.tasks.tasks.get(tag as usize);
        if let Some((queue, topic)) = task.and_then(|it| Some((it.queue, it.topic?)))
            && let Some(had) = self.groups.in_flight.get_mut(&(queue, topic, worker))
        {
            had.remove(&tag);
        }
    }

    /// Notes that the message is committed for every matching group. The acked attempt may
    /// match fewer groups than the previous one, because the others have no members now.
    pub(super) fn note_committed(&mut self, process: ProcessId, stamp: Stamp) {
        for share in &SHARES {
            let tag = self.groups.tags.get(&(stamp, share.group));
            let tag = tag.filter(|it| !self.groups.unmatched.contains(it));
            let task = tag.map(|tag| &mut self.tasks.tasks[*tag as usize]);
            if let Some(task) = task.filter(|task| task.by == process) {
                task.acked_at.get_or_insert(self.now);
            }
        }
    }

    /// Checks that each message has entered the queues of all matching groups.
    pub fn check_groups(&mut self) {
        for ((stamp, group), (process, _)) in std::mem::take(&mut self.groups.expected) {
            let text = format!("{group} did not get {stamp:?}, which {process:?} had received");
            self.report(Kind::Ungrouped, text);
        }
    }
}
