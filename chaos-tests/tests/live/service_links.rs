//! Kubernetes and Docker define environment variables for each service. If the name of a service
//! begins with `zmesh`, they look like settings.

use chaos_tests::live::options::zmesh;
use chaos_tests::live::running::Program;
use chaos_tests::live::{Mesh, wait};
use std::process::Output;

/// The variables of the services `zmesh`, `zmesh-gossip` and `zmesh-node`, and of a link named
/// `zmesh`.
const LINKS: [(&str, &str); 14] = [
    ("ZMESH_SERVICE_HOST", "10.96.0.7"),
    ("ZMESH_SERVICE_PORT", "5555"),
    ("ZMESH_SERVICE_PORT_CLIENTS", "5555"),
    ("ZMESH_PORT", "tcp://10.96.0.7:5555"),
    ("ZMESH_PORT_5555_TCP", "tcp://10.96.0.7:5555"),
    ("ZMESH_PORT_5555_TCP_PROTO", "tcp"),
    ("ZMESH_PORT_5555_TCP_PORT", "5555"),
    ("ZMESH_PORT_5555_TCP_ADDR", "10.96.0.7"),
    ("ZMESH_GOSSIP_PORT", "tcp://10.96.0.8:5556"),
    ("ZMESH_GOSSIP_SERVICE_PORT_CLIENTS", "5556"),
    ("ZMESH_NODE_SERVICE_HOST", "10.96.0.9"),
    ("ZMESH_NODE_PORT", "tcp://10.96.0.9:5555"),
    ("ZMESH_NAME", "/web/zmesh"),
    ("ZMESH_ENV_ZMESH_BIND", "0.0.0.0"),
];

fn run(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = zmesh();
    command.args(arguments).envs(LINKS).envs(variables.to_vec());
    command.output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn variables_of_services_are_ignored_with_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let mut command = zmesh();
    command.args(["node", "--port", "0"]).envs(LINKS);
    command.stderr(std::fs::File::create(&log).unwrap());
    let node = Program::start(command);
    assert!(node.read_line().starts_with("ready "));
    wait::until_true("one warning that names them all", || {
        let log = std::fs::read_to_string(&log).unwrap();
        let lines = log.lines().filter(|it| it.contains("enableServiceLinks"));
        let lines: Vec<&str> = lines.collect();
        let names = |line: &str| LINKS.iter().all(|(name, _)| line.contains(name));
        lines.len() == 1 && names(lines[0])
    });
    let settings = run(&["node", "--print-config"], &[]);
    assert!(settings.status.success(), "{}", text(&settings.stderr));
    let settings = text(&settings.stdout);
    assert!(settings.contains("\nport = 5555\n"), "{settings}");
    assert!(!settings.contains("/web/zmesh"), "{settings}");
}

#[test]
fn real_settings_still_apply_and_misspelt_ones_are_reported() {
    let settings = run(&["node", "--print-config"], &[("ZMESH_ZONE", "here")]);
    let printed = text(&settings.stdout);
    assert!(printed.contains("zone = \"here\""), "{printed}");
    for (name, value) in [("ZMESH_GOSSIP_PROT", "7000"), ("ZMESH_PORTS", "7000")] {
        let refused = run(&["node", "--print-config"], &[(name, value)]);
        let stderr = text(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{name}");
        assert!(
            stderr.contains(&format!("unknown variable {name};")),
            "{stderr}"
        );
    }
}

#[test]
fn the_other_commands_still_find_their_node() {
    let mesh = Mesh::start(1);
    let client = &mesh.nodes[0].client;
    let status = run(&["status"], &[("ZMESH_NODE", client)]);
    assert!(
        text(&status.stdout).contains(client),
        "{}",
        text(&status.stderr)
    );
}
