//! The commands with which an operator cleans up after a bad deployment.

use std::process::Output;

use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;

use crate::jobs::{printed, run};
use crate::web::post;
use chaos_tests::live::web::Call;

pub(crate) fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into()
}

/// A worker reports each task with this command, and its body as the reason. Returns their ids.
pub(crate) fn fail(node: &Node, queue: &str, command: &str, bodies: &[&str]) -> Vec<String> {
    let failed = || {
        let found = node.queues().into_iter().find(|it| it.name == queue);
        found.map_or((0, 0), |it| (it.dead + it.delayed, it.workers.len()))
    };
    let (before, _) = failed();
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    worker
        .send_multipart(["$zmesh.work", queue, "1"], 0)
        .unwrap();
    let ids = Vec::from_iter(bodies.iter().map(|body| {
        post(node, &format!("push?queue={queue}"), *body);
        let id = String::from_utf8(receive(&worker, TIMEOUT).unwrap().remove(0)).unwrap();
        worker.send_multipart([command, &id, body], 0).unwrap();
        id
    }));
    worker.send_multipart(["$zmesh.unwork", queue], 0).unwrap();
    wait::until_true("the failures", || {
        failed() == (before + ids.len() as u64, 0)
    });
    ids
}

fn json(node: &Node, args: &[&str]) -> Value {
    serde_json::from_str(&printed(node, &[args, &["--json"]].concat())).unwrap()
}

#[test]
fn failed_tasks_are_retried_now_and_dead_letters_by_their_reason() {
    let mesh = Mesh::start_with(2, &["--work-queue=prefix=:retry-delay=1h"]);
    let (node, queue) = (&mesh.nodes[0], &mesh.topic_owned_by(1, "mails"));
    let command =
        |words: &[&str]| printed(node, &[&["queue", words[0], queue], &words[1..]].concat());
    let counts = || {
        node.queues()
            .first()
            .map(|it| [it.ready, it.delayed, it.dead])
    };
    fail(
        node,
        queue,
        "$zmesh.reject",
        &["KeyError a", "KeyError b", "bounced", "spam"],
    );
    let failed = fail(
        node,
        queue,
        "$zmesh.failed",
        &["KeyError c", "busy", "down"],
    );
    printed(node, &["push", queue, "tomorrow", "--after=24h"]);
    assert!(json(node, &["queue", "dead", queue])["tasks"][0]["age_seconds"].is_f64());
    assert_eq!(
        command(&["dead", "--reason=KeyError"]).lines().count(),
        1 + 2
    );

    command(&["retry", &failed[1]]);
    assert_eq!(counts(), Some([1, 3, 4]));
    let said = command(&["retry", "--failed", "--reason=KeyError"]);
    assert_eq!(
        said,
        "dead letters put back into the queue: 2\nfailed tasks retried now: 1\n"
    );
    assert_eq!(
        command(&["discard", "--reason=spam"]),
        "discarded 1 dead letter\n"
    );
    assert_eq!(counts(), Some([4, 2, 1]));

    // A node of 0.2.2 would ignore the reason at this route.
    let line = format!("POST /api/v1/dead-tasks?queue={queue}&reason=bounced");
    assert_eq!(Call::new(&node.client, &line).send().text().0, 400);
    let without_flag = run(node, &["queue", "discard", queue]);
    assert!(errors(&without_flag).contains("--all"), "{without_flag:?}");
    command(&["discard", "--all"]);
    command(&["retry", "--failed"]);
    assert_eq!(counts(), Some([5, 1, 0]));
}

#[test]
fn the_last_line_of_a_failed_command_is_its_reason() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    printed(node, &["push", "mails", "ann", "--ack"]);
    let command = "--command=echo first >&2; echo KeyError >&2; exit 65";
    let output = run(node, &["pull", "mails", "--count=1", command]);
    assert!(errors(&output).contains("first\nKeyError\n"), "{output:?}");
    wait::until_true("the dead letter", || node.queues()[0].dead == 1);
    let reason = &json(node, &["queue", "dead", "mails"])["tasks"][0]["reason"];
    assert_eq!(
        reason,
        "the command has ended with exit status: 65 (KeyError)"
    );
}

#[test]
fn commands_name_a_mistake_when_it_is_made() {
    let mesh = Mesh::start_with(2, &["--topic=USER.=keep=1"]);
    let node = &mesh.nodes[0];
    let said = |args: &[&str]| errors(&run(node, args));
    printed(node, &["push", "mails", "ann", "--ack"]);
    assert!(said(&["pull", "mails", "--count=1"]).contains("use --command"));

    let member = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let join = ["$zmesh.subscribe", "ORDER.", "billing", "1"];
    member.send_multipart(join, 0).unwrap();
    wait::until_true("a hint", || {
        said(&["queue", "billing"]).contains("'$group.billing ORDER.'")
    });

    let topics = [
        mesh.topic_owned_by(0, "USER.1"),
        mesh.topic_owned_by(1, "USER.1"),
    ];
    for topic in ["USER.1", &topics[0], &topics[1]] {
        printed(node, &["pub", topic, "x", "--ack"]);
    }
    let values = json(node, &["get", "USER.", "--age"])["values"].clone();
    let ages = values
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["age_seconds"].is_number());
    assert_eq!(Vec::from_iter(ages), [true; 3]);
    assert!(said(&["get", "USER.*.name"]).contains("no wildcards"));
    assert!(said(&["delete", "USER.1"]).contains("is a prefix, and also matches"));
    assert!(said(&["get", "USER."]).contains("no topic that begins with"));
    assert_eq!(printed(node, &["get", "USER."]), "");
}
