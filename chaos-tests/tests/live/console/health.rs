//! How the console shows any findings.

use chaos_tests::live::browser::Browser;
use serde_json::{Value, json};

use super::made_up::made_up;
use super::{click, finding};

fn made_up_finding(name: &str, level: &str, about: &str, subject: &str) -> Value {
    json!({
        "name": name, "level": level, "about": about, "subject": subject, "node": "node002",
        "text": format!("{name} of {subject}"), "remedy": "run `this`", "runbook": "anchor",
    })
}

/// The texts and targets of the findings that are shown.
fn shown(browser: &Browser) -> Value {
    let script = "return [...document.querySelectorAll('#health .text')]\
                  .map((it) => `${it.text} ${it.hash}`)";
    browser.run(script, &[])
}

pub(super) fn many_findings_leave_the_worst_on_a_phone(browser: &Browser) {
    let mut findings = vec![made_up_finding("old", "minor", "queue", "q")];
    let idle = |number| made_up_finding("idle", "warning", "queue", &format!("q{number}"));
    findings.extend((0..20).map(idle));
    findings.extend([
        made_up_finding("refused", "warning", "reason", "key"),
        made_up_finding("down", "critical", "service", "a&b"),
        made_up_finding("dead", "critical", "node", "node001"),
    ]);
    browser.size(390, 700);
    let data = json!({"mesh": made_up(3), "findings": findings, "truncated": ["workers"]});
    browser.run("render(arguments[0])", &[data]);
    let first = [
        "down of a&b #service=a%26b",
        "dead of node001 #node=node001",
        "idle of q0 #queue=q0",
        "refused of key #node=node002",
    ];
    assert_eq!(shown(browser), json!(first));
    assert_eq!(
        browser.text(&(finding("dead") + " p")),
        "Remedy: run this. Runbook"
    );
    assert_eq!(browser.count("#health [href='runbook#anchor']"), 4);
    let fits = "scrollTo(0, 0); return health.getBoundingClientRect().bottom < innerHeight";
    assert_eq!(browser.run(fits, &[]), true);
    assert_eq!(
        browser.text("#health button"),
        "Show 20 more (19 warning, 1 minor)"
    );
    click(browser, "#health button");
    assert_eq!(shown(browser)[23], "old of q #queue=q");
    assert!(browser.text("#health").contains("There are more"));
    browser.size(1280, 800);
}

pub(super) fn only_complete_data_without_findings_is_green(browser: &Browser) {
    let (whole, mut partial) = (made_up(3), made_up(3));
    partial.nodes[1].overview = None;
    let minor = made_up_finding("old", "minor", "queue", "q");
    for (mesh, findings, green) in [
        (&whole, json!([]), 1),
        (&whole, json!([minor]), 0),
        (&partial, json!([]), 0),
    ] {
        let data = json!({"mesh": mesh, "findings": findings});
        browser.run("render(arguments[0])", &[data]);
        assert_eq!(browser.count("#health .good"), green, "{findings}");
    }
}
