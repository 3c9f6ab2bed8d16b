//! The log is not read: a supervisor only keeps the pipe open, a terminal is stopped, or a log
//! driver hangs. Nodes and `zmesh dev` must still work, and stop on request.
#![cfg(target_os = "linux")]

use chaos_tests::live::options::{own_host, zmesh};
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{http, wait};
use rustix::fs::{OFlags, fcntl_setfl};
use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write, pipe};
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;

/// A full pipe.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().unwrap();
    fcntl_setfl(&writer, OFlags::NONBLOCK).unwrap();
    while writer.write(&[b'\n'; 4096]).is_ok() {}
    fcntl_setfl(&writer, OFlags::empty()).unwrap();
    (reader, writer)
}

/// Starts a program whose stderr is not read.
fn start(arguments: &[&str]) -> (Program, PipeReader) {
    let (unread, stderr) = full_pipe();
    let mut command = zmesh();
    command.args(arguments).stderr(stderr);
    (Program::start(command), unread)
}

/// The client address of a ready node.
fn client(node: &Program) -> String {
    let ready = node.read_line();
    let client = ready.split(' ').find_map(|it| it.strip_prefix("client="));
    client.expect("the ready line").into()
}

fn dropped(client: &str) -> u64 {
    let dropped = http::metric(client, "zmesh_log_lines_dropped_total", "");
    dropped.expect("the node answers") as u64
}

/// Reads a pipe from now on.
fn read(pipe: PipeReader) -> Arc<Mutex<Vec<String>>> {
    let lines: Arc<Mutex<Vec<String>>> = Arc::default();
    let into = Arc::clone(&lines);
    thread::spawn(move || {
        for line in BufReader::new(pipe).lines().map_while(Result::ok) {
            into.lock().unwrap().push(line);
        }
    });
    lines
}

#[test]
fn a_node_works_and_later_reports_the_number_of_dropped_lines() {
    let (mut node, unread) = start(&["node", "--name", "a", "--port", "0", "--log", "debug"]);
    let client = client(&node);
    wait::until_true("dropped lines", || {
        // Each connection causes a line in the log.
        (0..500).for_each(|_| drop(TcpStream::connect(&client)));
        dropped(&client) > 0
    });
    let (context, endpoint) = (zmq::Context::new(), format!("tcp://{client}"));
    let subscriber = subscriber(&context, endpoint.clone(), &["topic"]);
    let publisher = publisher(&context, endpoint);
    publisher.send_multipart(["topic", "body"], 0).unwrap();
    let message = receive_data(&subscriber, TIMEOUT).expect("a message");
    assert_eq!(message, [b"topic", &b"body"[..]]);

    let lines = read(unread);
    wait::until_true("a report of every dropped line", || {
        let lines = lines.lock().unwrap();
        let reports = lines
            .iter()
            .filter(|it| it.contains("log lines were dropped"));
        let counts = reports.filter_map(|it| it.rsplit("lines=").next()?.parse::<u64>().ok());
        counts.sum::<u64>() == dropped(&client)
    });
    node.signal("TERM");
    assert_eq!(node.wait_end(), Some(0));
    wait::until_true("its last line", || {
        let lines = lines.lock().unwrap();
        lines
            .iter()
            .any(|it| it.contains("drained dropped_messages=0"))
    });
}

#[test]
fn a_node_with_a_full_stdout_becomes_ready_and_stops() {
    let (host, (_unread, output)) = (own_host(), full_pipe());
    let node = |flags: &[&str]| {
        let mut command = zmesh();
        command
            .args(["node", "--name", "a", "--bind", &host])
            .args(flags);
        command.stdout(output.try_clone().unwrap());
        command.stderr(output.try_clone().unwrap());
        Program::start_silent(command)
    };
    let mut running = node(&[]);
    wait::until_true("a node that is ready", || {
        let page = http::page(&format!("{host}:5555"), "/readyz");
        page.is_ok_and(|(status, _)| status == 200)
    });
    // This node has to print an error.
    assert_eq!(node(&["--weight", "99"]).wait_end(), Some(2));
    assert_eq!(node(&[]).wait_end(), Some(2));
    running.signal("TERM");
    assert_eq!(running.wait_end(), Some(0));
}

#[test]
fn a_node_works_after_the_reader_of_its_log_has_ended() {
    let (reader, stderr) = pipe().unwrap();
    drop(reader);
    let mut command = zmesh();
    command.args(["node", "--port", "0"]).stderr(stderr);
    let mut node = Program::start(command);
    let client = client(&node);
    wait::until_true("a line that cannot be written", || dropped(&client) > 0);
    node.signal("TERM");
    assert_eq!(node.wait_end(), Some(0));
}

#[test]
fn zmesh_dev_stops_on_request_although_its_log_is_not_read() {
    let (mut mesh, _unread) = start(&["dev", "--nodes", "2", "--port", "0"]);
    let line = std::iter::repeat_with(|| mesh.read_line()).find(|it| it.starts_with("node2 "));
    let line = line.unwrap();
    let pid = line.split_whitespace().last().unwrap();
    let killed = std::process::Command::new("kill")
        .args(["-9", pid])
        .status();
    assert!(killed.unwrap().success());
    // This event makes `zmesh dev` write a message.
    let process = Path::new("/proc").join(pid);
    wait::until_true("the mesh to notice", || !process.exists());
    mesh.signal("TERM");
    assert_eq!(mesh.wait_end(), Some(0));
}
