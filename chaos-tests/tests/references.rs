//! The generated alerts, and the generated references of settings, limits and the HTTP API.

use std::fs;

use chaos_tests::references::{COMMAND, pages};
use chaos_tests::root;

#[test]
fn the_references_are_up_to_date() {
    for (path, made) in pages().unwrap() {
        let page = fs::read_to_string(root().join(path)).unwrap_or_default();
        assert!(
            page == made,
            "{path} is outdated; generate it with: {COMMAND}"
        );
    }
}

#[test]
fn each_example_means_the_same_in_the_file_and_in_a_flag() {
    let parse = |text: String| zmesh::settings_of(&text, "a").unwrap();
    for setting in zmesh::reference::settings().unwrap() {
        let (name, Some(table)) = (setting.key.name, setting.table) else {
            continue;
        };
        let in_file = parse(format!("[[{name}]]\n{}", table.in_file.join("\n")));
        assert_ne!(in_file, parse(String::new()), "{name}");
        assert_eq!(in_file, parse(format!("{name} = '{}'", table.in_flag)));
    }
}

#[test]
fn the_rules_are_generated_from_the_findings_and_each_has_its_alert_and_section() {
    for (path, text) in chaos_tests::alerts::files(&root()).unwrap() {
        let is_current = fs::read_to_string(root().join(&path)).unwrap() == text;
        assert!(
            is_current,
            "{path}: run `cargo run -p chaos-tests -- alerts`"
        );
    }
    let [rules, runbook] = ["dashboards/rules/alerts.yml", "docs/runbook.md"]
        .map(|it| fs::read_to_string(root().join(it)).unwrap());
    for kind in zmesh_node::findings::catalogue::KINDS {
        let (name, alert) = (kind.name, kind.alert.name);
        assert!(rules.contains(&format!("- alert: {alert}\n")), "{alert}");
        let section = runbook
            .split("\n## ")
            .find(|it| it.lines().next() == Some(alert));
        let is_named = section.is_some_and(|it| it.contains(&format!("`{name}`")));
        assert!(
            is_named,
            "docs/runbook.md: the section {alert} must name `{name}`"
        );
    }
}
