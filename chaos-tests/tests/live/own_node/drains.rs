//! What a drain gives up, and what clients find in its last steps.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::wait;

use super::{Host, PULL, REQ, next};

#[test]
fn abandoned_jobs_and_requests_are_counted_and_change_no_exit_code() {
    let mut host = Host::start("20s", &[REQ]);
    let (_job, caller) = (host.begin_job(), host.socket(zmq::REQ, &host.ipc[0]));
    caller.send("nobody serves this", 0).unwrap();
    host.wait_for_messages("REQ", 1);

    let arguments = ["drain", "--node", &host.own().client];
    let output = zmesh().args(arguments).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0), "{text}");
    assert!(text.contains("abandoned 1 job,"), "{text}");
    assert!(text.contains("abandoned 1 request,"), "{text}");
    host.wait_end();
    assert!(host.own().log().contains("jobs=1 requests=1 edges=0"));
}

#[test]
fn a_client_that_reconnects_at_once_finds_the_ports_closed() {
    let mut host = Host::start("1h", &[PULL]);
    let mut pusher = Raw::handshake(&host.own().client, "PUSH");
    host.wait_for_messages("PUSH", 0);
    host.own().signal("TERM");
    pusher.until_closed();

    let refused = TcpStream::connect(&host.own().client).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    assert!(UnixStream::connect(&host.ipc[0]["ipc://".len()..]).is_err());
    drop(pusher);
    host.wait_end();
}

#[test]
fn the_client_port_reopens_while_a_last_request_takes_long() {
    let mut host = Host::start("1h", &[REQ]);
    let (server, first) = (host.remote_server(), host.socket(zmq::REQ, &host.ipc[0]));
    first.send("first", 0).unwrap();
    let request = next(&server);
    host.drain_until("requests");
    let last = host.socket(zmq::REQ, &host.own().endpoint());
    last.send_multipart(["echo", "last"], 0).unwrap();
    wait::until_true("both requests", || {
        let clients = host.own().clients().into_iter();
        clients.filter(|it| it.taken_messages > 0).count() == 2
    });
    server.send_multipart(request, 0).unwrap();

    // The endpoint closes in the same step as the client port.
    let endpoint = &host.ipc[0]["ipc://".len()..];
    wait::until_true("a closed port", || UnixStream::connect(endpoint).is_err());
    let is_open = || TcpStream::connect(&host.own().client).is_ok();
    wait::until_true("the client port", is_open);
    server.send_multipart(next(&server), 0).unwrap();
    assert_eq!(next(&last).pop().unwrap(), b"last");
    host.wait_end();
}

#[test]
fn the_drain_command_gets_its_reports_while_the_client_port_is_closed() {
    let mut host = Host::start("1h", &[]);
    // The last steps wait 2 s for the one, and 1 s for the other, because they never close.
    let _clients = ["PUSH", "SUB"].map(|it| Raw::handshake(&host.own().client, it));
    host.wait_for_messages("PUSH", 0);
    host.wait_for_messages("SUB", 0);

    let arguments = ["drain", "--node", &host.own().client];
    let output = zmesh().args(arguments).output().unwrap();
    let progress = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(0), "{progress}");
    assert!(progress.contains("waits for"), "{progress}");
    host.wait_end();
}
