//! Majordomo clients and workers with a real mesh. They are written according to the RFCs,
//! independently of the code of zmesh.

use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Language, Mesh, Node};

/// The programs, and the protocol versions that they use.
const PROGRAMS: [(Language, &str); 3] = [
    (Language::Python, "1"),
    (Language::Node, "1"),
    (Language::Python, "2"),
];

fn program(role: &str, version: &str, node: &Node, service: &str) -> Program {
    program_in(Language::Python, role, version, node, service)
}

fn program_in(
    language: Language,
    role: &str,
    version: &str,
    node: &Node,
    service: &str,
) -> Program {
    let mut command = language.program("majordomo");
    command.args([role, version, &node.endpoint(), service]);
    Program::start(command)
}

/// A service whose owner is neither the node of the requester nor that of the worker.
fn service(mesh: &Mesh) -> String {
    mesh.topic_owned_by(1, "echo")
}

#[test]
fn clients_and_workers_of_both_versions_work_unchanged_at_any_node() {
    let mesh = Mesh::start(3);
    let service = service(&mesh);
    for (language, of_worker) in PROGRAMS {
        let worker = program_in(language, "worker", of_worker, &mesh.nodes[2], &service);
        mesh.nodes[0].wait_workers(&service, 1);
        for (language, of_client) in PROGRAMS {
            let mut client = program_in(language, "client", of_client, &mesh.nodes[0], &service);
            for number in 0..50 {
                client.write_line(&format!("a{number}\tb"));
                let request = format!("request\ta{number}\tb");
                assert_eq!(worker.read_line_except("heartbeat"), request);
                if of_client == "2" && of_worker == "2" {
                    assert_eq!(client.read_line(), format!("partial\ta{number}"));
                    assert_eq!(client.read_line(), "partial\tb");
                }
                let last = if of_client == "1" { "reply" } else { "final" };
                assert_eq!(client.read_line(), format!("{last}\ta{number}\tb\tdone"));
            }
        }
        // This client does not use Majordomo.
        let context = zmq::Context::new();
        let asking = connect(&context, zmq::REQ, &[mesh.nodes[0].endpoint()]);
        asking.send_multipart([&service, "x"], 0).unwrap();
        let answer = receive(&asking, TIMEOUT).expect("an answer");
        assert_eq!(answer, [&b"x"[..], b"done"]);
        drop(worker);
        mesh.nodes[0].wait_workers(&service, 0);
    }
}

#[test]
fn other_workers_serve_majordomo_clients_and_errors_have_a_reason() {
    let mesh = Mesh::start(2);
    let service = service(&mesh);
    let mut management = program("client", "1", &mesh.nodes[0], "mmi.service");
    let mut is_there = || {
        management.write_line(&service);
        management.read_line()
    };
    assert_eq!(is_there(), "reply\t404");
    let mut client = program("client", "1", &mesh.nodes[0], &service);
    client.write_line("a");
    let line = client.read_line();
    assert!(
        line.starts_with("reply\t$zmesh.error\tno_worker\t"),
        "{line}"
    );
    let context = zmq::Context::new();
    let worker = connect(&context, zmq::DEALER, &[mesh.nodes[1].endpoint()]);
    let frames = ["$zmesh.serve", service.as_str(), "1"];
    worker.send_multipart(frames, 0).unwrap();
    mesh.nodes[0].wait_workers(&service, 1);
    assert_eq!(is_there(), "reply\t200");
    client.write_line("a");
    let request = receive(&worker, TIMEOUT).expect("a request");
    assert_eq!(request[1], b"a");
    worker.send_multipart([&request[0][..], b"b"], 0).unwrap();
    assert_eq!(client.read_line(), "reply\tb");
    let mut other = program("client", "2", &mesh.nodes[0], "mmi.other");
    other.write_line("a");
    assert_eq!(other.read_line(), "final\t501");
}

#[test]
fn paused_workers_are_removed_and_register_again_later() {
    let flags = [
        "--service",
        "echo1:deadline=60s",
        "--service",
        "echo2:deadline=60s",
    ];
    let mesh = Mesh::start_with(2, &flags);
    let node = &mesh.nodes[0];
    let paused = ["1", "2"].map(|version| {
        let service = format!("echo{version}");
        let worker = program("worker", version, &mesh.nodes[1], &service);
        node.wait_workers(&service, 1);
        let mut client = program("client", version, node, &service);
        worker.signal("STOP");
        client.write_line("a");
        (service, worker, client)
    });
    for (service, worker, mut client) in paused {
        // Long before the deadline of the request.
        let line = client.read_line();
        assert!(line.contains("\t$zmesh.error\tworker_lost\t"), "{line}");
        node.wait_workers(&service, 0);
        worker.signal("CONT");
        // It completes its request, is told to disconnect, and registers again.
        node.wait_workers(&service, 1);
        client.write_line("b");
        let last = if service == "echo1" { "reply" } else { "final" };
        while client.read_line() != format!("{last}\tb\tdone") {}
    }
}

#[test]
fn a_worker_registers_again_when_its_node_restarts() {
    let mut mesh = Mesh::start(2);
    let worker = program("worker", "1", &mesh.nodes[1], "echo");
    mesh.nodes[0].wait_workers("echo", 1);
    mesh.nodes[1].kill();
    mesh.nodes[0].wait_workers("echo", 0);
    mesh.nodes[1].restart();
    // Its socket reconnects by itself, but the restarted node receives a heartbeat of an unknown
    // worker.
    assert_eq!(worker.read_line_except("heartbeat"), "disconnect");
    mesh.nodes[0].wait_workers("echo", 1);
    let mut client = program("client", "2", &mesh.nodes[0], "echo");
    client.write_line("a");
    assert_eq!(client.read_line(), "final\ta\tdone");
}
