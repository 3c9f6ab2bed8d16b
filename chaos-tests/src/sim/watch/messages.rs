//! Records messages, their subscribers, and the groups that have to get them.

use std::collections::BTreeMap;

use super::{ClientAt, Watch, unsent};
use crate::oracle::{Id, Node, Sent, Subscriber, Subscription, Task};
use crate::sim::Time;
use crate::sim::clients::ORDERED;
use crate::sim::patterns::groups::{COUNTED, GroupPlan, SHARES, Share};
use crate::sim::tags::Tag;

#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The subscriptions of members, as indexes of [`SHARES`], and since when they are confirmed.
    members: BTreeMap<(usize, ClientAt), Option<Time>>,
    /// For each share, when its last confirmed member has gone, its node and its confirmation.
    departures: BTreeMap<usize, (Time, (Node, Time))>,
    /// The task of a message in each group that it matches.
    tasks: BTreeMap<(Id, &'static str), Id>,
    exist: bool,
    have_silent_members: bool,
}

impl Groups {
    pub(super) fn remove(&mut self, member: ClientAt, now: Time) {
        (0..SHARES.len()).for_each(|share| self.leave(share, member, now));
    }

    fn leave(&mut self, share: usize, member: ClientAt, now: Time) {
        if let Some(Some(since)) = self.members.remove(&(share, member)) {
            self.departures.insert(share, (now, (member.0.0, since)));
        }
    }
}

impl Watch {
    /// Lets messages count as tasks of the groups of this run.
    pub fn expect_groups(&mut self, plan: &GroupPlan) {
        (self.groups.exist, self.groups.have_silent_members) =
            (plan.members > 0, plan.silent > 0.0);
        self.history.absence = plan.absence;
    }

    /// Records the first attempt of a message.
    pub fn publishes(&mut self, client: ClientAt, topic: &str, wants_ack: bool) -> Id {
        let id = self.history.messages.len() as Id;
        self.history.messages.push(Sent {
            is_ordered: topic.starts_with(ORDERED),
            ..unsent(topic, wants_ack)
        });
        self.attempt(client, Tag::Message(id));
        let matches = |share: &Share| topic.starts_with(share.prefix);
        for share in SHARES.iter().filter(|it| matches(it)) {
            if !self.groups.exist || self.task_of(id, share.group).is_some() {
                continue;
            }
            let members = self
                .groups
                .members
                .iter()
                .filter_map(|((index, at), since)| {
                    let own = &SHARES[*index];
                    (own.group == share.group && matches(own)).then_some((at.0.0, (*since)?))
                });
            // The origin is most certain to know its own members, and then the oldest.
            let member = members.min_by_key(|(node, since)| (*node != client.0.0, *since));
            let departures = self.groups.departures.iter().filter(|(index, _)| {
                let own = &SHARES[**index];
                member.is_none() && own.group == share.group && matches(own)
            });
            let (absent_since, absent) = departures.map(|it| *it.1).max().unzip();
            let member = member.or(absent);
            let task = self.history.tasks.len() as Id;
            self.groups.tasks.insert((id, share.group), task);
            let queues = SHARES.iter().filter(|it| it.group == share.group);
            self.history.tasks.push(Task {
                member,
                absent_since,
                is_sticky: share.sticky,
                may_expire: member.is_none() || self.may_be_silent(share),
                has_several_queues: queues.filter(|it| matches(it)).count() > 1,
                ..Task::default()
            });
        }
        id
    }

    fn may_be_silent(&self, share: &Share) -> bool {
        self.groups.have_silent_members && !share.sticky
    }

    /// Records that an ack has named receivers. On one topic, that can only be its group.
    pub fn counted(&mut self, id: Id) {
        if let Some(task) = self.task_of(id, COUNTED.group) {
            let may_expire = self.may_be_silent(&COUNTED);
            let task = &mut self.history.tasks[task as usize];
            (task.member, task.absent_since, task.may_expire) = (None, None, may_expire);
        }
    }

    /// The task of a message in a group.
    pub fn task_of(&self, message: Id, group: &'static str) -> Option<Id> {
        self.groups.tasks.get(&(message, group)).copied()
    }

    /// Gives the task of each group the attempts and answers of its message.
    pub(super) fn complete_groups(&mut self) {
        for ((message, group), task) in &self.groups.tasks {
            let mut sent = self.history.messages[*message as usize].clone();
            sent.name = format!("{group} {}", sent.name);
            self.history.tasks[*task as usize].sent = sent;
        }
    }

    /// The id of a message that has arrived, or `None` if it was changed.
    pub fn message_of(&self, topic: &[u8], body: &[u8]) -> Option<Id> {
        let Tag::Message(id) = Tag::of(body)? else {
            return None;
        };
        (self.history.messages.get(id as usize)?.name.as_bytes() == topic).then_some(id)
    }

    /// Records that a member joins a group with this share, or leaves it.
    pub fn changes_group(&mut self, member: ClientAt, share: usize, joins: bool) {
        self.trace(|| format!("{member:?} joins {:?}: {joins}", SHARES[share]));
        self.churn(member);
        match joins {
            true => _ = self.groups.members.entry((share, member)).or_default(),
            false => self.groups.leave(share, member, self.now),
        }
    }

    /// Records that a member has got `$zmesh.subscribed`.
    pub fn joined(&mut self, member: ClientAt, share: usize) {
        if let Some(since) = self.groups.members.get_mut(&(share, member)) {
            since.get_or_insert(self.now);
        }
    }

    /// The record of a subscriber.
    pub fn subscriber(&mut self, client: ClientAt) -> &mut Subscriber {
        let next = self.history.subscribers.len();
        let index = *self.connection(client).subscriber.get_or_insert(next);
        if index == next {
            self.history.subscribers.push(Subscriber {
                node: client.0.0,
                ..Subscriber::default()
            });
        }
        &mut self.history.subscribers[index]
    }

    /// Records a subscription. Returns `false` if it exists, or if the notice of an earlier one
    /// could still arrive.
    pub fn subscribes(&mut self, client: ClientAt, prefix: &str) -> bool {
        let all = &mut self.subscriber(client).subscriptions;
        let mut earlier = all.iter().filter(|it| it.prefix == prefix);
        let is_new = earlier.all(|it| it.ready.and(it.until).is_some());
        all.extend(is_new.then(|| Subscription {
            prefix: prefix.into(),
            ..Subscription::default()
        }));
        is_new
    }

    /// The subscription that a client has for this prefix now.
    pub fn subscription(&mut self, client: ClientAt, prefix: &[u8]) -> Option<&mut Subscription> {
        let mut all = self.subscriber(client).subscriptions.iter_mut();
        all.find(|it| it.prefix.as_bytes() == prefix && it.until.is_none())
    }
}
