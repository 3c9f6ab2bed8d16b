//! A failing topic and a full group make nobody else wait.

use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;
use zmesh_core::settings::{JobRule, WorkQueueRule};

use super::{At, Jobs};

fn group(rule: WorkQueueRule, credit: &str) -> (Jobs, At) {
    let mut jobs = Jobs::new();
    jobs.set_rules(&[rule]);
    let member = jobs.dealer(jobs.third);
    jobs.send(member, &["$zmesh.subscribe", "T", "g", credit, "sticky"]);
    jobs.pass(1);
    assert_eq!(jobs.ids(member), ["$zmesh.subscribed"]);
    (jobs, member)
}

#[test]
fn only_the_failing_topic_of_a_sticky_group_waits() {
    let rule = WorkQueueRule {
        jobs: JobRule {
            retry_delay: Some(Time::from_secs(60)),
            ..JobRule::default()
        },
        ..WorkQueueRule::named("$group.g")
    };
    let (mut jobs, member) = group(rule, "5000");
    let publisher = jobs.open(jobs.third, ClientKind::Publisher);
    jobs.send(publisher, &["T.bad", "first"]);
    let id = jobs.ids(member).remove(0);
    jobs.send(member, &["$zmesh.failed", &id, "no"]);
    jobs.send(publisher, &["T.bad", "second"]);
    (0..2000).for_each(|it| jobs.write(publisher, &[&format!("T.{it}"), "good"]));
    jobs.pass(1);
    let good = jobs.read(member);
    assert!(good.len() == 2000 && good.iter().all(|it| it[2] == "good"));
    good.iter()
        .for_each(|it| jobs.write(member, &["$zmesh.done", &it[0]]));
    jobs.pass(76);
    assert_eq!(jobs.frames(member, 2), ["first", "second"]);
}

#[test]
fn an_acked_message_for_a_full_group_is_answered_at_once() {
    for node in 1..=3 {
        let rule = WorkQueueRule {
            tasks: Some(1),
            ..WorkQueueRule::named("$group.g")
        };
        let (mut jobs, member) = group(rule, "1");
        let publisher = jobs.dealer(node);
        let answer = |jobs: &mut Jobs, id: &str| {
            jobs.send(publisher, &["$zmesh.publish", id, "T", id]);
            jobs.mesh.pass(Time::from_millis(300));
            jobs.bodies(publisher).concat()
        };
        let answers = ["1", "2", "3"].map(|id| answer(&mut jobs, id));
        assert_eq!(answers, ["1", "busy", "busy"]);
        let mut got = Vec::new();
        for resent in ["2", "3"] {
            while let Some(message) = jobs.read(member).pop() {
                jobs.send(member, &["$zmesh.done", &message[0]]);
                jobs.pass(1);
                got.push(message[2].clone());
            }
            assert_eq!(answer(&mut jobs, resent), resent);
        }
        got.extend(jobs.frames(member, 2));
        assert_eq!(got, ["1", "2", "3"]);
    }
}
