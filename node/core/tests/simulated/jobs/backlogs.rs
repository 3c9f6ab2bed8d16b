//! What a group gets and keeps after its last member has gone.

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::settings::WorkQueueRule;

use super::{Jobs, Mesh, QUEUE, START};
use crate::support::wide_limits;

const WITH_CREDIT: [&str; 4] = ["$zmesh.subscribe", "ORDER", "billing", "1"];

impl Jobs {
    /// A member joins and goes, and a message follows.
    fn abandon(&mut self, subscribe: &[&str]) {
        let member = self.dealer(self.owner);
        self.send(member, subscribe);
        self.pass(1);
        self.close(member);
        self.publish();
    }

    fn publish(&mut self) {
        let node = *self.mesh.ids().first().unwrap();
        let publisher = self.open(node, ClientKind::Publisher);
        self.send(publisher, &["ORDER", &"x".repeat(3000)]);
    }

    /// After this time: the messages of groups, and how many were counted and logged as dropped.
    fn backlog_after(&mut self, seconds: u64) -> [usize; 3] {
        self.pass(seconds);
        let stats = || self.mesh.nodes.values().map(|it| it.queues().stats());
        let logged = self.mesh.outputs.iter().map(|(_, it)| match it {
            Output::BacklogDropped { messages, .. } => *messages,
            _ => 0,
        });
        [
            stats().map(|it| it.of_groups).sum(),
            stats().map(|it| it.counts.unclaimed as usize).sum(),
            logged.sum(),
        ]
    }

    fn leave_one_node(&mut self) {
        for node in [self.replica, self.third] {
            self.kill(node);
            self.mesh
                .input(self.owner, Input::LinkRefused(Instance(node)));
        }
        self.third = self.owner;
        self.pass(5);
    }
}

#[test]
fn a_group_whose_members_ack_keeps_its_backlog_for_a_day() {
    let mut jobs = Jobs::new();
    jobs.leave_one_node();
    jobs.abandon(&WITH_CREDIT);
    jobs.mesh.tick = Time::from_millis(900);
    assert_eq!(jobs.backlog_after(24 * 3600 - 60), [1, 0, 0]);
    assert_eq!(jobs.backlog_after(120), [0, 1, 1]);
}

#[test]
fn a_backlog_stays_for_an_absence_of_more_than_a_day() {
    let mut jobs = Jobs::new();
    jobs.leave_one_node();
    jobs.set_rules(&[WorkQueueRule {
        absence: Some(Time::from_secs(26 * 3600)),
        ..WorkQueueRule::named("$group.billing")
    }]);
    jobs.abandon(&WITH_CREDIT);
    jobs.mesh.tick = Time::from_millis(900);
    assert_eq!(jobs.backlog_after(26 * 3600 - 60), [1, 0, 0]);
    assert_eq!(jobs.backlog_after(120), [0, 1, 1]);
}

#[test]
fn the_next_owner_keeps_the_backlog() {
    for node in 1..=3 {
        let mut jobs = Jobs::new();
        jobs.abandon(&WITH_CREDIT);
        jobs.pass(40);
        jobs.kill(node);
        assert_eq!(jobs.backlog_after(100), [1, 0, 0]);
    }
}

#[test]
fn a_group_without_acks_ends_with_its_absence() {
    for (absence, seconds) in [(None, 30), (Some(Time::from_secs(100)), 100)] {
        let mut jobs = Jobs::new();
        let rule = WorkQueueRule::named("$group.billing");
        jobs.set_rules(&[WorkQueueRule { absence, ..rule }]);
        jobs.abandon(&WITH_CREDIT[..3]);
        jobs.pass(seconds - 5);
        jobs.publish();
        assert_eq!(jobs.backlog_after(1), [2, 0, 0]);
        jobs.pass(10);
        jobs.publish();
        assert_eq!(jobs.backlog_after(1), [0, 2, 2]);
    }
}

#[test]
fn a_backlog_goes_only_when_another_queue_waits_for_its_room() {
    let mut limits = wide_limits();
    limits.queues.all_bytes = 5000;
    let mut jobs = Jobs::with_limits(limits);
    jobs.leave_one_node();
    jobs.abandon(&WITH_CREDIT);
    jobs.push(QUEUE, &[&"x".repeat(3000)]);
    assert_eq!(jobs.backlog_after(60), [1, 0, 0]);
    jobs.push(QUEUE, &["waits"]);
    assert_eq!((jobs.backlog_after(2), jobs.counts()[0]), ([0, 1, 1], 2));
}

#[test]
fn a_pause_of_the_node_does_not_use_up_the_absence_of_a_member() {
    // A node that had lost its peers would suspend the absence anyway.
    let mesh = Mesh::of_seed(0, 1, |me| Core::new(me, wide_limits(), START));
    let mut jobs = Jobs {
        mesh,
        owner: 1,
        replica: 1,
        third: 1,
        last_client: 0,
    };
    jobs.mesh.input(1, Input::Joined);
    jobs.pass(5);
    jobs.abandon(&WITH_CREDIT);
    jobs.mesh.wait(Time::from_secs(40));
    for _ in 0..2 {
        jobs.publish();
        assert_eq!(jobs.backlog_after(35), [2, 0, 0]);
    }
}
