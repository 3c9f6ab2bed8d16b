//! When an absence ends, and who is told.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::settings::{RuleSubject, WorkQueueRule};

use super::{ALL, DEPARTURES, GROUP, Jobs, SOME};
use crate::support::topology;

impl Jobs {
    /// A member with a credit has left node 1, and its absence is over.
    fn expired() -> Self {
        let mut jobs = Self::new();
        let member = jobs.member(1, SOME, true);
        jobs.close(member);
        jobs.pass(32);
        jobs
    }

    fn warns(&self) -> bool {
        let mut nodes = self.mesh.nodes.values();
        nodes.any(|it| it.router().expired_groups().next().is_some())
    }

    fn has_logged(&self) -> bool {
        let mut outputs = self.mesh.outputs.iter();
        outputs.any(|it| matches!(it.1, Output::GroupExpired(_)))
    }
}

#[test]
fn a_rule_for_many_groups_prolongs_only_those_with_a_credit() {
    for (depart, has_credit) in DEPARTURES[..3]
        .iter()
        .flat_map(|it| [(it, true), (it, false)])
    {
        let mut jobs = Jobs::new();
        let rules = [WorkQueueRule {
            absence: Some(Time::from_secs(50)),
            ..WorkQueueRule::named(RuleSubject::Prefix("$group.bill").rule_name())
        }];
        jobs.set_rules(&rules);
        let member = jobs.member(1, SOME, has_credit);
        depart(&mut jobs, member);
        jobs.pass(40);
        assert_eq!(jobs.collected(), [0, 3 * usize::from(has_credit)]);
        assert!(!jobs.warns() && !jobs.has_logged());
        jobs.pass(12);
        assert_eq!([jobs.warns(), jobs.has_logged()], [has_credit; 2]);
    }
}

#[test]
fn a_member_that_has_moved_causes_no_warning_until_its_last_absence_ends() {
    let mut jobs = Jobs::new();
    for (node, seconds) in [(1, 0), (2, 40), (3, 10)] {
        let member = jobs.member(node, SOME, true);
        jobs.pass(seconds);
        jobs.close(member);
    }
    jobs.pass(28);
    assert!(!jobs.warns() && !jobs.has_logged());
    jobs.pass(4);
    assert!(jobs.warns() && jobs.has_logged());
}

#[test]
fn the_warning_outlives_all_nodes() {
    let mut jobs = Jobs::expired();
    for node in 1..=3 {
        jobs.restart(node);
        assert!(jobs.warns());
    }
    assert_eq!(jobs.collected(), [0, 0]);
}

#[test]
fn a_member_or_a_deletion_ends_the_warning_for_good() {
    for prefix in [Some(SOME), Some(ALL), None] {
        let mut jobs = Jobs::expired();
        jobs.lose(1);
        jobs.pass(1);
        assert!(jobs.warns());
        match prefix {
            Some(prefix) => _ = jobs.member(2, prefix, true),
            None => jobs.delete(),
        }
        assert!(!jobs.warns());
        jobs.pass(25);
        assert!(!jobs.warns());
    }
}

#[test]
fn a_member_with_notices_learns_whether_its_group_has_continued() {
    let mut jobs = Jobs::new();
    for (node, state, seconds) in [(1, "new", 20), (2, "continued", 32), (3, "new", 0)] {
        let member = jobs.listener(node);
        jobs.send(member, &["$zmesh.subscribe", SOME, GROUP, "9"]);
        jobs.pass(1);
        assert_eq!(
            jobs.read(member),
            [["$zmesh.subscribed", SOME, GROUP, state]]
        );
        jobs.close(member);
        jobs.pass(seconds);
    }
}

#[test]
fn only_a_minority_suspends_absences_and_only_those_with_a_credit() {
    for (lost, has_credit, collected) in [(2, true, 1), (2, false, 0), (1, true, 0)] {
        let mut jobs = Jobs::new();
        jobs.member(1, SOME, has_credit);
        (1..=lost).for_each(|it| jobs.kill(it));
        let rest = jobs.mesh.ids();
        for node in &rest {
            let mut view = topology(*node, &rest, &rest);
            view.dead.extend((1..=lost).map(Instance));
            jobs.mesh.input(*node, Input::Topology(view));
            for peer in (1..=lost).map(Instance) {
                jobs.mesh.input(*node, Input::LinkDown(peer));
                jobs.mesh.input(*node, Input::LinkClosed(peer));
            }
        }
        jobs.pass(90);
        assert_eq!(jobs.collected(), [0, collected]);
        assert_eq!(jobs.warns(), lost == 1);
    }
}

#[test]
fn the_backlog_of_a_durable_subscriber_outlasts_its_absence() {
    let mut jobs = Jobs::new();
    let subscriber = jobs.open(1, ClientKind::Member(GROUP.into()));
    let client = ClientId(subscriber.1);
    jobs.mesh.at(1, |it, now| {
        it.subscribe(client, SOME.as_bytes(), now).unwrap()
    });
    jobs.pass(1);
    jobs.close(subscriber);
    assert_eq!(jobs.collected(), [0, 3]);
    jobs.pass(70);
    assert!(jobs.warns());
    let next = jobs.member(2, SOME, true);
    assert_eq!(jobs.read(next).len(), 1 + 3);
}

#[test]
fn a_group_that_the_majority_has_ended_in_a_cut_is_new_for_its_member() {
    for stays in [true, false] {
        let (mut jobs, join) = (Jobs::new(), ["$zmesh.subscribe", SOME, GROUP, "9"]);
        let mut member = jobs.listener(1);
        jobs.send(member, &join);
        jobs.pass(1);
        jobs.read(member);
        let pairs = [(1, 2), (1, 3), (2, 1), (3, 1)];
        jobs.mesh.separated.extend(pairs);
        for (node, other) in pairs {
            jobs.mesh.input(node, Input::LinkDown(Instance(other)));
            jobs.mesh.input(node, Input::LinkClosed(Instance(other)));
            jobs.mesh.misreport_until(node, other, Time::MAX);
        }
        if !stays {
            jobs.close(member);
        }
        // `pass` would let pings cross the cut.
        for _ in 0..360 {
            for pong in [Input::LinkHeard, Input::LinkAlive] {
                jobs.mesh.input(2, pong(Instance(3)));
                jobs.mesh.input(3, pong(Instance(2)));
            }
            jobs.mesh.wait(Time::from_millis(250));
            jobs.mesh.carry_all();
        }
        assert!(jobs.warns());
        jobs.mesh.separated.clear();
        for (node, other) in pairs {
            jobs.mesh.view_of(node, &[1, 2, 3], &[1, 2, 3]);
            jobs.mesh.input(node, Input::LinkAccepted(Instance(other)));
            jobs.mesh.link(node, other);
        }
        jobs.pass(5);
        assert_eq!(jobs.warns(), !stays);
        if !stays {
            member = jobs.listener(1);
            jobs.send(member, &join);
        }
        jobs.pass(2);
        assert_eq!(
            jobs.read(member),
            [["$zmesh.subscribed", SOME, GROUP, "new"]]
        );
        assert!(!jobs.warns());
        let next = jobs.listener(2);
        jobs.send(next, &join);
        jobs.pass(1);
        assert_eq!(jobs.frames(next, 3), ["continued"]);
    }
}
