//! Requests that a worker fails, and requests to all workers.

use zmesh_core::core::{ClientKind, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::settings::{RuleSubject, ServiceRule};
use zmesh_core::wire::services::Code;

use super::{At, Jobs, NONE};
use crate::support::{plain_rules, wide_limits};

const ASK_ALL: [&str; 4] = ["$zmesh.request-all", "n", "time", "x"];

impl Jobs {
    fn server(&mut self, node: u64) -> At {
        let at = self.dealer(node);
        self.send(at, &["$zmesh.serve", "time", "1"]);
        at
    }

    /// A worker replies to all its requests. Returns their number.
    fn reply(&mut self, worker: At, body: &str) -> usize {
        let ids = self.ids(worker);
        ids.iter().for_each(|id| self.send(worker, &[id, body]));
        ids.len()
    }
}

#[test]
fn a_failed_request_is_counted_frees_its_credit_and_is_not_retried() {
    let mut jobs = Jobs::new();
    let rule = ServiceRule {
        idempotent: true,
        breaker: 2,
        ..ServiceRule::named(RuleSubject::Prefix("ti").rule_name())
    };
    let rules = Rules {
        services: &[rule],
        ..plain_rules(&wide_limits())
    };
    jobs.mesh.input(1, Input::Rules(rules));
    let (requester, worker) = (jobs.dealer(1), jobs.server(2));
    // A worker with several connections answers over any of them.
    for by in [worker, jobs.dealer(3), worker] {
        jobs.send(requester, &["time", "x"]);
        let id = jobs.ids(worker).remove(0);
        jobs.send(by, &["$zmesh.fail-request", &id, "no clock"]);
        jobs.pass(1);
        assert_eq!(
            jobs.read(requester),
            [["$zmesh.error", "failed", "no clock", &id]]
        );
    }
    assert_eq!(
        jobs.mesh.nodes[&1].services().stats().failed[Code::Failed as usize],
        3
    );
    // The rule applies by its prefix: a lost worker causes a retry.
    jobs.send(requester, &["time", "x"]);
    jobs.close(worker);
    let next = jobs.server(3);
    jobs.pass(1);
    assert_eq!(jobs.reply(next, "noon"), 1);
}

#[test]
fn a_client_without_the_right_fails_no_request_and_asks_nobody() {
    let mut jobs = Jobs::new();
    let (requester, worker, stranger) = (jobs.dealer(1), jobs.server(2), jobs.stranger(3));
    jobs.send(requester, &["time", "x"]);
    let id = jobs.ids(worker).remove(0);
    jobs.send(stranger, &["$zmesh.fail-request", &id, "no"]);
    jobs.send(stranger, &ASK_ALL);
    assert_eq!(jobs.ids(requester), NONE);
    assert_eq!(jobs.bodies(stranger), ["denied"]);
}

#[test]
fn each_worker_gets_one_request_and_the_last_message_counts_the_replies() {
    let mut jobs = Jobs::new();
    let requester = jobs.dealer(1);
    jobs.send(requester, &ASK_ALL);
    assert_eq!(jobs.read(requester), [["$zmesh.replied", "n", "0", "0"]]);
    let busy = jobs.server(2);
    jobs.send(requester, &["time", "first"]);
    let [quick, failing, lost, slow] = [1, 3, 3, 2].map(|node| jobs.server(node));
    jobs.send(requester, &ASK_ALL);
    let id = jobs.ids(failing).remove(0);
    jobs.send(failing, &["$zmesh.fail-request", &id, "no"]);
    jobs.close(lost);
    assert_eq!(
        [quick, busy, busy, quick].map(|it| jobs.reply(it, "noon")),
        [1, 1, 1, 0]
    );
    assert!(!jobs.mesh.nodes[&1].is_idle(ClientId(requester.1)));
    jobs.pass(6);
    let starts = jobs
        .read(requester)
        .into_iter()
        .map(|it| it[..it.len().min(3)].join(" "));
    let expected = [
        "$zmesh.no-reply n failed",
        "$zmesh.no-reply n worker_lost",
        "$zmesh.reply n noon",
        "noon",
        "$zmesh.reply n noon",
        "$zmesh.no-reply n timeout",
        "$zmesh.replied n 2",
    ];
    assert_eq!(Vec::from_iter(starts), expected);
    jobs.reply(slow, "late");
    assert_eq!(jobs.ids(requester), NONE);
    assert!(jobs.mesh.nodes[&1].is_idle(ClientId(requester.1)));
}

#[test]
fn a_node_that_lists_no_workers_is_reported() {
    for (is_dead, code) in [(true, "worker_lost"), (false, "timeout")] {
        let mut jobs = Jobs::new();
        let (requester, worker) = (jobs.dealer(1), jobs.server(2));
        jobs.mesh.separated.insert((3, 1));
        jobs.send(requester, &ASK_ALL);
        jobs.reply(worker, "noon");
        match is_dead {
            true => jobs.kill(3),
            false => jobs.pass(6),
        }
        let answers = jobs.read(requester);
        assert_eq!(answers[1][..3], ["$zmesh.no-reply", "n", code]);
        assert_eq!(answers[2..], [["$zmesh.replied", "n", "1", "1"]]);
    }
}

#[test]
fn a_request_to_all_is_refused_for_req_sockets() {
    let mut jobs = Jobs::new();
    let req = jobs.open(1, ClientKind::Req);
    jobs.write(req, &[&[""][..], &ASK_ALL].concat());
    assert_eq!(jobs.frames(req, 2), ["bad_request"]);
}

#[test]
fn a_requester_chooses_its_deadline_up_to_the_maximum_of_the_rule() {
    let mut jobs = Jobs::new();
    let rule = ServiceRule {
        max_deadline: Some(Time::from_secs(20)),
        breaker: 1,
        ..ServiceRule::named("time")
    };
    let rules = Rules {
        services: &[rule],
        ..plain_rules(&wide_limits())
    };
    jobs.mesh.input(1, Input::Rules(rules));
    let (requester, worker) = (jobs.dealer(1), jobs.server(2));
    let ask = |jobs: &mut Jobs, service, millis, seconds| {
        jobs.send(requester, &["$zmesh.request-within", "n", service, millis]);
        jobs.pass(seconds);
        jobs.read(requester).pop()
    };
    for (service, millis) in [("time", "20001"), ("time", "9"), ("other", "5001")] {
        let error = ask(&mut jobs, service, millis, 0).unwrap();
        assert_eq!([&error[1], &error[3]], ["bad_request", "n"]);
        assert!(error[2].contains("max-deadline"), "{error:?}");
    }
    assert_eq!(ask(&mut jobs, "time", "900", 1).unwrap()[1], "timeout");
    assert_eq!(jobs.reply(worker, "late"), 1);
    // The impatience of one requester has not opened the breaker.
    assert_eq!(ask(&mut jobs, "time", "20000", 19), None);
    assert_eq!(jobs.reply(worker, "noon"), 1);
    assert_eq!(jobs.read(requester), [["$zmesh.reply", "n", "noon"]]);
}

#[test]
fn only_timeouts_at_the_deadline_of_a_service_make_it_fail() {
    for (millis, failing) in [("100", 0), ("5000", 1)] {
        let mut jobs = Jobs::new();
        let (worker, requester) = (jobs.dealer(1), jobs.dealer(2));
        jobs.send(worker, &["$zmesh.serve", "search", "100"]);
        for _ in 0..12 {
            jobs.send(requester, &["$zmesh.request-within", "n", "search", millis]);
            jobs.pass(1);
        }
        let (services, now) = (jobs.mesh.nodes[&2].services(), jobs.mesh.now);
        assert!(services.asked(1, now)[0].failed_per_second > 0.0);
        assert_eq!(services.failing(now).len(), failing);
    }
}
