//! What `zmesh pub` does with a blank line.

use std::io::Write;

use crate::support::{Program, node, run};

#[test]
fn a_blank_line_is_skipped_for_a_feed_and_warned_of_where_it_deletes() {
    let rules = "feed.=keep=10:feed=true,state.=keep=10";
    let (_node, address) = node(&["--topic", rules]);
    for (topic, flags, stored, warns) in [
        ("feed.plain", &[][..], "a b c", false),
        ("feed.acked", &["--ack"], "a b c", false),
        ("state.plain", &[], "c", true),
        ("state.acked", &["--ack"], "c", true),
        ("other", &[], "", false),
    ] {
        let mut publisher = Program::start(&[&["pub", topic, "--node", &address], flags].concat());
        publisher.stdin().write_all(b"a\n\nb\r\n\r\nc\n").unwrap();
        let published = publisher.run();
        assert_eq!(published.code, Some(0), "{}", published.stderr);
        let warnings = published.stderr.matches("a blank line deletes").count();
        assert_eq!(warnings, usize::from(warns), "{topic}");

        let got = run(&["get", topic, "--node", &address]).stdout;
        let bodies = got.lines().filter_map(|it| Some(it.split_once('\t')?.1));
        assert_eq!(Vec::from_iter(bodies).join(" "), stored, "{topic}");
    }
}

#[test]
fn an_empty_argument_deletes_a_feed() {
    let (_node, address) = node(&["--topic", "feed=keep=10:feed=true"]);
    let published = run(&["pub", "feed", "a", "", "b", "--ack", "--node", &address]);
    assert_eq!(published.code, Some(0), "{}", published.stderr);

    assert_eq!(
        run(&["get", "feed", "--node", &address]).stdout,
        "feed\tb\n"
    );
}
