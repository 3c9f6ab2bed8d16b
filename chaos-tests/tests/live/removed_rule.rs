//! A reload that removes a `keep` rule: the warning, and `zmesh delete`.

use std::fs;

use chaos_tests::live::Mesh;

use crate::jobs::{printed, run};

#[test]
fn values_without_their_rule_can_be_deleted_and_the_others_return() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("zmesh.toml");
    let keep = |prefix| fs::write(&file, format!("topic = \"{prefix}=keep=1\"\n")).unwrap();
    keep("STATE.");
    let mesh = Mesh::start_with(1, &["--config", file.to_str().unwrap()]);
    let node = &mesh.nodes[0];
    for topic in ["STATE.a", "STATE.b"] {
        printed(node, &["pub", topic, "17", "--ack"]);
    }
    keep("STAET.");
    node.signal("HUP");
    let warning = node.logged("no member has a `keep` rule");
    assert!(warning.contains("STATE."), "{warning}");
    assert!(!run(node, &["get", "STATE."]).status.success());
    assert!(printed(node, &["delete", "STATE.a"]).contains("1 topic"));
    keep("STATE.");
    node.signal("HUP");
    node.logged("STAET.");
    let values = printed(node, &["get", "STATE."]);
    assert!(values.contains("STATE.b") && !values.contains("STATE.a"));
}
