//! What a drain gives up, and what clients find in its last steps.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::Raw;

use super::{Host, PULL, REQ};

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
