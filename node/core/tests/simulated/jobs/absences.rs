//! A group collects messages for its absence, however its members have gone.

mod expiry;
mod states;

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::queues::Operation;
use zmesh_core::settings::WorkQueueRule;

use super::{At, Jobs};
use crate::support::topology;

const GROUP: &str = "billing";
const ALL: &str = "ORDER.";
const SOME: &str = "ORDER.eu.";

/// How a member goes.
type Departure = fn(&mut Jobs, At);

const DEPARTURES: [Departure; 4] = [
    |jobs, member| jobs.leave(member, SOME),
    |jobs, member| jobs.close(member),
    |jobs, member| jobs.restart(member.0),
    |jobs, member| {
        let moved = jobs.member(2, SOME, true);
        jobs.leave(member, SOME);
        jobs.close(member);
        jobs.pass(40);
        jobs.leave(moved, SOME);
    },
];

impl Jobs {
    fn with_absence(seconds: u64) -> Self {
        let mut jobs = Self::new();
        jobs.set_absence(seconds);
        jobs
    }

    fn set_absence(&mut self, seconds: u64) {
        self.set_rules(&[WorkQueueRule {
            absence: Some(Time::from_secs(seconds)),
            ..WorkQueueRule::named("$group.billing")
        }]);
    }

    fn member(&mut self, node: u64, prefix: &str, has_credit: bool) -> At {
        let (member, frames) = (self.dealer(node), ["$zmesh.subscribe", prefix, GROUP, "99"]);
        self.send(member, &frames[..3 + usize::from(has_credit)]);
        self.pass(1);
        member
    }

    fn leave(&mut self, member: At, prefix: &str) {
        self.send(member, &["$zmesh.unsubscribe", prefix, GROUP]);
    }

    /// Ends a process, and starts another.
    fn restart(&mut self, node: u64) {
        self.mesh.input(node, Input::Withdrawal);
        self.kill(node);
        for other in self.mesh.ids() {
            for input in [Input::LinkDown, Input::LinkClosed, Input::LinkRefused] {
                self.mesh.input(other, input(Instance(node)));
            }
        }
        self.add_node();
    }

    fn add_node(&mut self) {
        self.mesh.join();
        let new = *self.mesh.ids().last().unwrap();
        for other in self.mesh.ids().into_iter().filter(|it| *it != new) {
            self.mesh.input(new, Input::LinkAccepted(Instance(other)));
            self.mesh.input(other, Input::LinkAccepted(Instance(new)));
        }
        self.mesh.input(new, Input::Joined);
        self.pass(3);
    }

    /// A host is lost, so the sessions with its node go on.
    fn lose(&mut self, node: u64) {
        self.kill(node);
        self.report_dead(node);
    }

    fn report_dead(&mut self, node: u64) {
        let mut others = self.mesh.ids();
        others.remove(&node);
        for other in &others {
            let mut view = topology(*other, &others, &others);
            view.dead.insert(Instance(node));
            self.mesh.input(*other, Input::Topology(view));
        }
        self.mesh.carry_all();
    }

    /// Publishes a message at each node. Returns how many the queues of both prefixes have got.
    fn collected(&mut self) -> [usize; 2] {
        let held = |jobs: &Self, prefix: &str| -> usize {
            let queue = format!("$group.{GROUP} {prefix}");
            let nodes = jobs.mesh.nodes.values();
            let copies = nodes.filter_map(|it| it.queues().queue(queue.as_bytes()));
            copies.map(|it| it.ready + it.given).sum()
        };
        let before = [ALL, SOME].map(|it| held(self, it));
        for node in self.mesh.ids() {
            let publisher = self.open(node, ClientKind::Publisher);
            self.send(publisher, &["ORDER.eu.new", "17"]);
        }
        self.pass(1);
        [held(self, ALL) - before[0], held(self, SOME) - before[1]]
    }

    fn delete(&mut self) {
        let queue = format!("$group.{GROUP} {SOME}").into();
        for node in self.mesh.ids() {
            self.mesh
                .at(node, |it, now| it.operate(&queue, Operation::Delete, now));
        }
        self.mesh.carry_all();
    }
}

#[test]
fn a_group_without_acks_collects_for_its_own_kind_of_absence() {
    for depart in &DEPARTURES[..3] {
        let mut jobs = Jobs::new();
        jobs.set_rules(&[WorkQueueRule {
            absence: Some(Time::from_secs(3600)),
            absence_without_acks: Some(Time::from_secs(100)),
            ..WorkQueueRule::named("$group.billing")
        }]);
        let member = jobs.member(1, SOME, false);
        depart(&mut jobs, member);
        jobs.pass(80);
        assert_eq!(jobs.collected(), [0, 3]);
        jobs.pass(60);
        assert_eq!(jobs.collected(), [0, 0]);
    }
}

#[test]
fn a_group_whose_members_have_a_credit_collects_for_30_seconds() {
    for depart in DEPARTURES {
        let mut jobs = Jobs::new();
        let member = jobs.member(1, SOME, true);
        depart(&mut jobs, member);
        assert_eq!(jobs.collected(), [0, 3]);
        jobs.pass(24);
        assert_eq!(jobs.collected(), [0, 3]);
        jobs.pass(5);
        assert_eq!(jobs.collected(), [0, 0]);
        let next = jobs.member(3, SOME, true);
        assert_eq!(
            jobs.read(next).len(),
            1 + 6,
            "its confirmation, and the backlog"
        );
    }
}

#[test]
fn without_a_credit_only_a_rule_lets_a_group_outlive_an_unsubscription() {
    for (mut jobs, collected) in [(Jobs::new(), 0), (Jobs::with_absence(60), 3)] {
        let member = jobs.member(1, SOME, false);
        jobs.leave(member, SOME);
        assert_eq!(jobs.collected(), [0, collected]);
        jobs.pass(50);
        assert_eq!(jobs.collected(), [0, collected]);
        jobs.pass(15);
        assert_eq!(jobs.collected(), [0, 0]);
    }
}

#[test]
fn a_new_rule_applies_to_a_group_that_is_without_members() {
    let mut jobs = Jobs::new();
    let member = jobs.member(1, SOME, true);
    jobs.leave(member, SOME);
    jobs.set_absence(60);
    jobs.pass(40);
    assert_eq!(jobs.collected(), [0, 3]);
}

#[test]
fn an_unsubscription_that_has_waited_in_a_pause_gets_the_whole_absence() {
    let mut jobs = Jobs::new();
    let member = jobs.member(1, SOME, true);
    jobs.mesh.wait(Time::from_secs(40));
    jobs.leave(member, SOME);
    jobs.pass(10);
    assert_eq!(jobs.collected(), [0, 3]);
}

#[test]
fn an_unsubscribed_prefix_outlives_all_nodes_and_still_yields() {
    let mut jobs = Jobs::new();
    let member = jobs.member(1, SOME, true);
    jobs.leave(member, SOME);
    for node in 1..=3 {
        jobs.restart(node);
        assert_eq!(jobs.collected(), [0, 3]);
    }
    jobs.member(4, ALL, true);
    assert_eq!(jobs.collected(), [3, 0]);
}

#[test]
fn a_node_that_joins_just_after_the_loss_of_a_host_knows_its_groups() {
    let mut jobs = Jobs::new();
    jobs.member(1, SOME, true);
    jobs.lose(1);
    jobs.add_node();
    jobs.report_dead(1);
    assert_eq!(jobs.collected(), [0, 3]);
}

#[test]
fn an_unsubscribed_prefix_gets_only_what_no_prefix_with_members_matches() {
    for depart in [DEPARTURES[0], DEPARTURES[3]] {
        let mut jobs = Jobs::with_absence(600);
        let [member, other] = [(1, SOME), (3, ALL)].map(|it| jobs.member(it.0, it.1, true));
        depart(&mut jobs, member);
        assert_eq!(jobs.collected(), [3, 0]);
        jobs.close(other);
        assert_eq!(jobs.collected(), [0, 3]);
        jobs.member(3, ALL, true);
        for node in [1, 3] {
            let next = jobs.member(node, SOME, true);
            assert_eq!(jobs.collected(), [0, 3]);
            jobs.leave(next, SOME);
            assert_eq!(jobs.collected(), [3, 0]);
        }
    }
}

#[test]
fn a_prefix_does_not_yield_while_it_has_another_member() {
    for node in [1, 2] {
        let mut jobs = Jobs::new();
        jobs.member(3, ALL, true);
        let [first, _] = [1, node].map(|it| jobs.member(it, SOME, true));
        jobs.leave(first, SOME);
        assert_eq!(jobs.collected(), [0, 3]);
    }
}

#[test]
fn deleting_its_queue_ends_a_group_at_all_nodes() {
    let lose: Departure = |jobs, member| jobs.lose(member.0);
    for depart in DEPARTURES.into_iter().chain([lose]) {
        let mut jobs = Jobs::with_absence(600);
        let member = jobs.member(1, SOME, true);
        depart(&mut jobs, member);
        jobs.delete();
        assert_eq!(jobs.collected(), [0, 0]);
        jobs.pass(25);
        assert_eq!(jobs.collected(), [0, 0]);
    }
}

#[test]
fn a_deleted_group_goes_on_if_it_has_a_member() {
    for is_reported_dead in [false, true] {
        let mut jobs = Jobs::new();
        jobs.member(1, SOME, true);
        if is_reported_dead {
            jobs.report_dead(1);
        }
        jobs.delete();
        jobs.mesh.update_views();
        jobs.pass(5);
        assert_eq!(jobs.collected(), [0, 3]);
    }
}

#[test]
fn the_absence_begins_when_the_last_job_of_a_stopping_member_ends_or_is_late() {
    for is_finished in [true, false] {
        let mut jobs = Jobs::new();
        let member = jobs.member(1, SOME, true);
        jobs.read(member);
        let publisher = jobs.open(2, ClientKind::Publisher);
        jobs.send(publisher, &["ORDER.eu.new", "long"]);
        jobs.pass(1);
        let id = jobs.ids(member).remove(0);
        jobs.leave(member, SOME);
        for _ in 0..6 {
            jobs.pass(10);
            jobs.send(member, &["$zmesh.working", &id]);
        }
        match is_finished {
            true => jobs.send(member, &["$zmesh.done", &id]),
            false => jobs.pass(30),
        }
        jobs.pass(25);
        assert_eq!(jobs.collected(), [0, 3]);
        jobs.pass(5);
        assert_eq!(jobs.collected(), [0, 0]);
    }
}
