//! Tests the rules for queues, topics and services.

use std::time::Duration;

use super::tests::{complaint, load};

#[test]
fn rules_for_queues_are_tables_of_the_file_and_short_text_elsewhere() {
    let file = "port = 7000\n\n[[queue]]\nprefix = \"STOCK.\"\npolicy = \"drop-oldest\"\n\
                size = \"1MiB\"\n\n[[queue]]\npolicy = \"block\"\nprefix = \"ORDER\"\n";
    let of_file = load(file, &[], &[]).expect("all valid").node;
    let text = "STOCK.=drop-oldest:1MiB, ORDER=block";
    let of_variable = load("", &[("ZMESH_QUEUE", text)], &[]).expect("all valid");
    assert_eq!(of_file.port, 7000);
    assert_eq!(of_file.queue_rules, of_variable.node.queue_rules);
    let [stock, order] = &of_file.queue_rules[..] else {
        panic!("two rules: {:?}", of_file.queue_rules)
    };
    assert_eq!((&*stock.prefix, stock.bytes), ("STOCK.", Some(1 << 20)));
    assert_eq!((&*order.prefix, order.bytes), ("ORDER", None));
    // A flag replaces the rules of the file, as any other flag does.
    let of_flag = load(file, &[], &[("queue", "A=b=disconnect")]).expect("valid");
    assert_eq!(of_flag.node.queue_rules.len(), 1);
    assert_eq!(of_flag.node.queue_rules[0].prefix, "A=b");
}

#[test]
fn rules_for_topics_are_tables_of_the_file_and_short_text_elsewhere() {
    let file = "[[topic]]\nprefix = \"ORDER.\"\norder = \"topic\"\n";
    let of_file = load(file, &[], &[]).expect("all valid").node;
    let of_flag = load("", &[], &[("topic", "ORDER.=topic")]).expect("all valid");
    assert_eq!(of_file.topic_rules.len(), 1);
    assert_eq!(of_file.topic_rules, of_flag.node.topic_rules);
    let file = "[[topic]]\nprefix = \"A=\"\nkeep = 2\nkeep-for = \"1h\"\nnotify-expiry = true\n";
    let of_file = load(file, &[], &[]).expect("all valid").node;
    let text = "A==keep=2:keep-for=1h:notify-expiry=true";
    let of_flag = load("", &[], &[("topic", text)]).expect("all valid");
    assert!(of_file.topic_rules[0].notifies_expiry);
    assert_eq!(of_file.topic_rules[0].keep, 2);
    assert_eq!(of_file.topic_rules, of_flag.node.topic_rules);
    for (rule, expected) in [
        (
            "prefix = \"A\"\norder = \"total\"",
            "3: order = total: must be one of publisher, topic",
        ),
        ("prefix = \"A\"", "1: [[topic]] has no order and no keep"),
        (
            "prefix = \"A\"\norder = \"publisher\"\nkeep = 1",
            "1: topics with keep have order = topic: remove the order",
        ),
        (
            "prefix = \"A\"\norder = \"topic\"\nkeep-for = \"1h\"",
            "1: keep-for needs keep, the number of messages",
        ),
        (
            "prefix = \"A\"\nkeep = 1\nnotify-expiry = true",
            "1: notify-expiry needs keep-for, the time after which values expire",
        ),
        (
            "prefix = \"A\"\norder = \"topic\"\nfeed = true",
            "1: feed needs keep, the number of messages",
        ),
        (
            "prefix = \"A\"\nkeep = 1\nkeep-for = \"1h\"\nnotify-expiry = true\nfeed = true",
            "1: the subscribers of a feed have no values: remove notify-expiry",
        ),
        (
            "prefix = \"A.b\"\nkeep = 5\n[[topic]]\nprefix = \"A.\"\nkeep = 9\nfeed = true",
            "1: the rule for \"A.b\" lies within the feed \"A.\": give it feed = true, or feed = \
             false for last values",
        ),
        (
            "prefix = \"$group.\"\norder = \"topic\"",
            "2: prefix = $group.: names that begin with $zmesh., $group. or $client. \
             are reserved",
        ),
    ] {
        let file = format!("[[topic]]\n{rule}\n");
        assert_eq!(complaint(&file, &[], &[]), expected);
    }
    let nothing = complaint("", &[], &[("topic", "ORDER.")]);
    assert!(
        nothing.contains("must be PREFIX=ORDER or PREFIX=keep=N"),
        "{nothing}"
    );
}

#[test]
fn a_wrong_rule_for_queues_is_refused_with_its_line_and_what_is_allowed() {
    let policies = "must be one of drop-newest, drop-oldest, disconnect, block";
    for (table, expected) in [
        ("prefix = \"A\"", "3: [[queue]] has no policy".to_string()),
        ("policy = \"block\"", "3: [[queue]] has no prefix".into()),
        (
            "prefix = \"A\"\npolicy = \"drop\"",
            format!("5: policy = drop: {policies}"),
        ),
        (
            "prefix = \"A\"\npolicy = \"block\"\nsize = 5",
            "6: size = 5: must be a size from 64KiB to 64GiB".into(),
        ),
        (
            "prefx = \"A\"\npolicy = \"block\"",
            "4: unknown key `prefx` of [[queue]]; it has prefix, policy, size".into(),
        ),
        (
            "prefix = \"$zmesh.ready\"\npolicy = \"block\"",
            "4: prefix = $zmesh.ready: names that begin with $zmesh., $group. or $client. \
             are reserved"
                .into(),
        ),
        (
            "prefix = 7\npolicy = \"block\"",
            "4: prefix = 7: must be text".into(),
        ),
    ] {
        let file = format!("port = 7000\n\n[[queue]]\n{table}\n");
        assert_eq!(complaint(&file, &[], &[]), expected);
    }
    let twice = "[[queue]]\nprefix = \"A\"\npolicy = \"block\"\n";
    assert_eq!(
        complaint(&twice.repeat(2), &[], &[]),
        "4: there are two rules for A: keep one"
    );
    for (text, expected) in [
        (
            "STOCK.",
            "must be PREFIX=POLICY[:SIZE], such as STOCK.=drop-oldest:1MiB".to_string(),
        ),
        ("A=drop", format!("the policy of A {policies}")),
        (
            "A=block:1",
            "the size of A must be a size from 64KiB to 64GiB".into(),
        ),
        (
            "=block",
            "an empty prefix is every topic: set queue-policy and queue-size".into(),
        ),
        (
            "A=block,A=disconnect",
            "there are two rules for A: keep one".into(),
        ),
    ] {
        let error = complaint("", &[("ZMESH_QUEUE", text)], &[]);
        assert_eq!(error, format!("ZMESH_QUEUE={text}: {expected}"));
    }
    assert!(complaint("[[port]]\nprefix = \"A\"\n", &[], &[]).starts_with("1: port = "));
}

#[test]
fn rules_for_services_are_tables_of_the_file_and_short_text_elsewhere() {
    let file = "[[service]]\nname = \"prices\"\ndeadline = \"2s\"\nidempotent = true\n\n\
                [[service]]\nname = \"orders\"\nin-flight = 7\nbreaker = 0\n";
    let of_file = load(file, &[], &[]).expect("all valid").node;
    let text = "prices:deadline=2s:idempotent=yes, orders:in-flight=7:breaker=0";
    let of_variable = load("", &[("ZMESH_SERVICE", text)], &[]).expect("all valid");
    assert_eq!(of_file.service_rules, of_variable.node.service_rules);
    let [prices, orders] = &of_file.service_rules[..] else {
        panic!("two rules: {:?}", of_file.service_rules)
    };
    assert_eq!(prices.deadline, Duration::from_secs(2));
    assert_eq!((prices.idempotent, orders.idempotent), (true, false));
    assert_eq!((orders.in_flight, orders.breaker), (7, 0));
    let printed = of_variable.to_toml();
    let of_print = load(&printed, &[], &[]).expect("what is printed is valid");
    assert_eq!(of_print.node.service_rules, of_file.service_rules);
    assert_eq!(of_print.to_toml(), printed);
}

#[test]
fn rules_for_work_queues_are_tables_of_the_file_and_short_text_elsewhere() {
    let file = "[[work-queue]]\nname = \"thumbs\"\ntime = \"2m\"\nattempts = 3\ntasks = 50\n\
                size = \"8MiB\"\npull-port = 5600\n";
    let of_file = load(file, &[], &[]).expect("all valid");
    let text = "thumbs:time=2m:attempts=3:tasks=50:size=8MiB:pull-port=5600";
    let of_variable = load("", &[("ZMESH_WORK_QUEUE", text)], &[]).expect("all valid");
    assert_eq!(
        of_file.node.work_queue_rules,
        of_variable.node.work_queue_rules
    );
    let [thumbs] = &of_file.node.work_queue_rules[..] else {
        panic!("one rule: {:?}", of_file.node.work_queue_rules)
    };
    assert_eq!(thumbs.time, Duration::from_secs(120));
    assert_eq!((thumbs.attempts, thumbs.pull_port), (3, Some(5600)));
    assert_eq!((thumbs.tasks, thumbs.bytes), (Some(50), Some(8 << 20)));
    let printed = of_file.to_toml();
    assert_eq!(
        load(&printed, &[], &[]).expect("what is printed is valid"),
        of_file
    );
    let error = complaint("[[work-queue]]\nname = \"A\"\nattempts = 0\n", &[], &[]);
    assert_eq!(
        error,
        "3: attempts = 0: must be a whole number from 1 to 100"
    );
}

#[test]
fn a_wrong_rule_for_services_is_refused_with_its_line_and_what_is_allowed() {
    for (table, expected) in [
        ("deadline = \"2s\"", "1: [[service]] has no name or prefix"),
        (
            "name = \"A\"\ndeadline = \"2h\"",
            "3: deadline = 2h: must be a duration from 10ms to 1h",
        ),
        (
            "name = \"A\"\ndeadline = \"1ms\"",
            "3: deadline = 1ms: must be a duration from 10ms to 1h",
        ),
        (
            "name = \"A\"\nidempotent = 1",
            "3: idempotent = 1: must be yes or no",
        ),
        (
            "name = \"A\"\nin-flight = 0",
            "3: in-flight = 0: must be a whole number from 1 to 1000000",
        ),
        (
            "name = \"$zmesh.\"",
            "2: name = $zmesh.: names that begin with $zmesh., $group. or $client. \
             are reserved",
        ),
        (
            "nme = \"A\"",
            "2: unknown key `nme` of [[service]]; it has name, prefix, deadline, in-flight, \
             idempotent, breaker, rep-port, max-deadline",
        ),
    ] {
        assert_eq!(
            complaint(&format!("[[service]]\n{table}\n"), &[], &[]),
            expected
        );
    }
    for (text, expected) in [
        (
            "A:deadline",
            "must be NAME:KEY=VALUE, such as prices:deadline=2s:idempotent=yes",
        ),
        (
            "A:deadline=2",
            "deadline of A must be a duration with its unit, such as 250ms, 5s, 1m30s or 7d",
        ),
        (
            "A:x=2",
            "x of A is no key of a service; it has deadline, in-flight, idempotent, breaker, \
             rep-port, max-deadline",
        ),
        ("A,A", "there are two rules for A: keep one"),
    ] {
        let error = complaint("", &[("ZMESH_SERVICE", text)], &[]);
        assert_eq!(error, format!("ZMESH_SERVICE={text}: {expected}"));
    }
}

#[test]
fn a_file_is_refused_at_its_first_rule_beyond_the_limit() {
    for (table, key) in [
        ("service", "in-flight = 1"),
        ("topic", "keep = 1"),
        ("queue", "policy = 'block'"),
    ] {
        let rules = (0..300).map(|it| format!("[[{table}]]\nprefix = 'p{it}'\n{key}\n"));
        let error = complaint(&String::from_iter(rules), &[], &[]);
        assert_eq!(error, "769: must be at most 256 rules");
    }
}

#[test]
fn a_rule_can_cover_groups_by_a_prefix() {
    let table = |lines: &str| format!("[[work-queue]]\n{lines}\n");
    let of_file = load(&table("group-prefix = \"\"\nabsence = \"24h\""), &[], &[]).expect("valid");
    let of_flag = load("", &[], &[("work-queue", "group-prefix=:absence=24h")]).expect("valid");
    assert_eq!(of_file.node.work_queue_rules, of_flag.node.work_queue_rules);
    let of_print = load(&of_file.to_toml(), &[], &[]).expect("valid");
    assert_eq!(
        of_print.node.work_queue_rules,
        of_flag.node.work_queue_rules
    );
    for (lines, expected) in [
        ("group-prefix = \"a b\"", "no spaces"),
        ("group-prefix = \"a\"\npull-port = 1", "for one queue"),
        ("prefix = \"$group.\"", "reserved"),
        ("prefix = \"\"\nabsence = \"1h\"", "is for a group"),
    ] {
        let error = complaint(&table(lines), &[], &[]);
        assert!(error.contains(expected), "{error}");
    }
}
