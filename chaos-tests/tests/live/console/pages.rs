//! The console's pages of queues and clients.

use chaos_tests::live::socket::{connect, receive, subscriber};
use chaos_tests::live::{Mesh, wait};

use super::{click, expect_no_complaints, looking_at};
use crate::cleaning::fail;
use crate::web::post;

#[test]
fn lists_show_the_backlog_of_queues_and_the_roles_of_clients() {
    let (mesh, context) = (Mesh::start(1), zmq::Context::new());
    let node = &mesh.nodes[0];
    // The page lists 100 tasks of each kind, and the summary 4 findings of each name.
    for _ in 0..101 {
        post(node, "push?queue=q5&delay=86400000", "later");
    }
    for number in 1..=5 {
        post(node, &format!("push?queue=q{number}"), "at once");
    }
    let _reader = subscriber(&context, node.endpoint(), &["B.", "A."]);
    let worker = connect(&context, zmq::DEALER, &[node.endpoint()]);
    worker
        .send_multipart(["$zmesh.serve", "risk", "1"], 0)
        .unwrap();
    for queue in ["a", "b", "c", "d", "e", "f"] {
        worker
            .send_multipart(["$zmesh.work", queue, "1"], 0)
            .unwrap();
    }
    let browser = looking_at(node);
    browser.size(390, 700);

    click(&browser, "nav [href='#queues=']");
    browser.wait_text("#list tbody tr:nth-child(5)", "! q5\t1\t");
    wait::until_true("five marks", || browser.count("#list th.warning") == 5);
    let oldest = "#list tbody td:nth-child(3)";
    wait::until_true("the age of the oldest task", || {
        let age = browser.text(oldest);
        age.ends_with(" s") || age.ends_with(" min")
    });
    let fits = "return document.querySelector(arguments[0]).getBoundingClientRect().right < 390";
    assert_eq!(browser.run(fits, &[oldest.into()]), true);

    click(&browser, "#list [href='#queue=q5']");
    browser.wait_text("#detail-health", "1 task waits in q5");
    browser.wait_text("#waiting", "at once");
    browser.wait_text("#delayed h3", "101");
    assert_eq!(browser.count("#waiting tbody tr"), 1);

    click(&browser, "nav [href='#clients=']");
    browser.wait_text("#list", "subscribes to A., B.\t");
    browser.wait_text("#list", "works for a, b, c, d, e; serves risk, and more");
    browser.run("location.hash = 'clients=risk'", &[]);
    wait::until_true("only the worker", || browser.count("#list tbody tr") == 1);
    expect_no_complaints(&browser);
}

#[test]
fn an_operator_pages_through_dead_letters_and_cleans_up() {
    let mesh = Mesh::start_with(1, &["--edition=2", "--work-queue=prefix=:retry-delay=1h"]);
    let node = &mesh.nodes[0];
    fail(node, "mails", "$zmesh.reject", &["KeyError"; 101]);
    fail(node, "mails", "$zmesh.reject", &["bounced"]);
    fail(node, "mails", "$zmesh.failed", &["busy"; 2]);
    let browser = looking_at(node);
    browser.run(
        "window.confirm = () => true; location.hash = 'queue=mails'",
        &[],
    );
    browser.wait_text("#settings", "retry-delay\t1h\tprefix = \"\"");
    browser.wait_text("#dead h3", "1 to 100 of 102");
    click(&browser, "#dead .row button:last-child");
    browser.wait_text("#dead h3", "101 to 102 of 102");
    browser.wait_text("#dead tbody", "bounced");

    browser.run("document.querySelector('#reason').focus()", &[]);
    browser.press("Key");
    browser.wait_text("#dead h3", "1 to 100 of 101 with this reason");
    click(&browser, "#dead .tools button:last-child");
    browser.wait_text("#dead h3", "(0 with this reason)");
    assert_eq!(node.queues()[0].dead, 1);

    click(&browser, "#delayed tbody button");
    browser.wait_text("#delayed h3", "(1)");
    click(&browser, "#queue-state + span button:last-child");
    browser.wait_text("#waiting h3", "(2)");
    browser.run("location.hash = 'service=risk'", &[]);
    browser.wait_text("#settings", "deadline\t5s\tdefault");
    expect_no_complaints(&browser);
}

/// The tutorial's step in the console. Its other steps run as a guide.
#[test]
fn a_reader_of_the_tutorial_finds_and_retries_the_dead_letter() {
    let tutorial = include_str!("../../../../docs/tutorial.md");
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let mailer = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    mailer
        .send_multipart(["$zmesh.work", "receipts", "1"], 0)
        .unwrap();
    post(node, "push?queue=receipts", "Finn");
    let id = receive(&mailer, wait::TIMEOUT).unwrap().remove(0);
    mailer
        .send_multipart([b"$zmesh.reject", &id[..], b"KeyError: 'totl'"], 0)
        .unwrap();

    let browser = looking_at(node);
    let expect = |selector: &str, text: &str| {
        assert!(tutorial.contains(text), "the tutorial lacks {text:?}");
        browser.wait_text(selector, text);
    };
    expect("#health", "1 dead letter in receipts");
    expect("main", "Work queues");
    click(&browser, "#queues [href='#queue=receipts']");
    expect("#dead tbody", "Finn");
    expect("#dead tbody", "KeyError: 'totl'");
    expect("#dead button", "Retry all");
    click(&browser, "#dead button");
    assert_eq!(receive(&mailer, wait::TIMEOUT).unwrap()[1], b"Finn");
    expect_no_complaints(&browser);
}
