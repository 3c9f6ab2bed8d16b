//! A node without free file descriptors logs this once, with the remedy, and later accepts
//! connections again.
#![cfg(target_os = "linux")]

use chaos_tests::live::options::zmesh;
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::fs::{self, File};
use std::net::TcpStream;

/// A node needs most of these itself.
const LIMIT: usize = 100;

#[test]
fn the_log_reports_a_shortage_once_and_the_node_recovers() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let mut command = zmesh();
    command.args(["node", "--port", "0", "--handshake-timeout", "300s"]);
    command.stderr(File::create(&log).unwrap());
    let node = Program::start(command);
    let ready = node.read_line();
    let ports = ["client=", "gossip=", "link="].map(|name| {
        let address = ready.split(' ').find_map(|it| it.strip_prefix(name));
        address.unwrap().to_string()
    });

    let limit = Rlimit {
        current: Some(LIMIT as u64),
        maximum: Some(LIMIT as u64),
    };
    let pid = Pid::from_raw(node.pid() as i32);
    prlimit(pid, Resource::Nofile, limit).unwrap();

    // This connection stays open, so that requests work during the shortage.
    let agent = ureq::Agent::new_with_defaults();
    let shortages = |wanted_for: &str| {
        let page = agent.get(format!("http://{}/metrics", ports[0])).call();
        let page = page.unwrap().body_mut().read_to_string().unwrap();
        let label = format!("wanted_for=\"{wanted_for}\"");
        let mut lines = page.lines();
        let line = lines.find(|it| it.contains("descriptor_shortages") && it.contains(&label));
        let count = line.and_then(|it| it.rsplit(' ').next()?.parse::<u64>().ok());
        count.unwrap_or_else(|| panic!("no metric for {wanted_for}"))
    };
    assert_eq!(shortages("clients"), 0);
    let connect = |address: &String| TcpStream::connect(address).unwrap();
    let clients: Vec<TcpStream> = (0..LIMIT).map(|_| connect(&ports[0])).collect();
    // An earlier connection to another port could still get a descriptor.
    wait::until_true("a shortage", || shortages("clients") > 0);
    let others = [connect(&ports[1]), connect(&ports[2])];
    wait::until_true("many attempts on each port", || {
        let counts = ["clients", "gossip", "links"].map(shortages);
        counts.iter().all(|it| *it > 20)
    });
    let text = fs::read_to_string(&log).unwrap();
    let lines = text.lines().filter(|it| it.contains("Too many open files"));
    let lines: Vec<&str> = lines.collect();
    assert_eq!(lines.len(), 1, "{text}");
    for remedy in ["`ulimit -n`", "LimitNOFILE"] {
        assert!(lines[0].contains(remedy), "{text}");
    }

    drop((clients, others));
    let (context, endpoint) = (zmq::Context::new(), format!("tcp://{}", ports[0]));
    let subscriber = subscriber(&context, endpoint.clone(), &["topic"]);
    publisher(&context, endpoint)
        .send_multipart(["topic", "body"], 0)
        .unwrap();
    assert!(receive_data(&subscriber, TIMEOUT).is_some());
}
