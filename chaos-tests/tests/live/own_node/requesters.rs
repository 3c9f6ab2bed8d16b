//! REQ sockets, which wait for ever if a restart loses their request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use chaos_tests::live::socket::receive;
use chaos_tests::live::wait;

use super::{Host, REP, REQ, next};

impl Host {
    /// A server of `echo` at the other node.
    pub(super) fn remote_server(&self) -> zmq::Socket {
        let server = self.context.socket(zmq::REP).unwrap();
        server.set_linger(0).unwrap();
        server.set_plain_username(Some("serve:echo")).unwrap();
        server.set_plain_password(Some("-")).unwrap();
        server.connect(&self.mesh.nodes[0].endpoint()).unwrap();
        server
    }
}

/// Answers each message in a thread, for as long as the returned count of them exists.
fn keep_answering(socket: zmq::Socket, answer: Vec<Vec<u8>>) -> Arc<AtomicU64> {
    let count = Arc::new(AtomicU64::new(0));
    let weak = Arc::downgrade(&count);
    thread::spawn(move || {
        while let Some(count) = weak.upgrade() {
            if receive(&socket, Duration::from_millis(100)).is_some() {
                socket.send_multipart(&answer, 0).unwrap();
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    count
}

fn wait_for_replies(counts: &[Arc<AtomicU64>]) {
    counts.iter().for_each(|it| it.store(0, Ordering::Relaxed));
    wait::until_true("replies for every thread", || {
        counts.iter().all(|it| it.load(Ordering::Relaxed) >= 2)
    });
}

#[test]
fn threads_that_share_a_context_go_on_over_tcp() {
    for reply_bytes in [10, 20_000] {
        let mut host = Host::start("1h", &[]);
        let _server = keep_answering(host.remote_server(), vec![vec![0; reply_bytes]]);
        let request = vec![b"echo".to_vec(), b"question".to_vec()];
        let counts = [(); 16].map(|()| {
            let caller = host.socket(zmq::REQ, &host.own().endpoint());
            caller.send_multipart(&request, 0).unwrap();
            keep_answering(caller, request.clone())
        });
        for _ in 0..3 {
            wait_for_replies(&counts);
            host.restart();
        }
        wait_for_replies(&counts);
    }
}

#[test]
fn a_drain_waits_for_a_server_whose_node_restarts_too() {
    let mut host = Host::start("1h", &[REQ]);
    let (caller, server) = (host.socket(zmq::REQ, &host.ipc[0]), host.remote_server());
    let answer = |expected: &[u8]| {
        server.send_multipart(next(&server), 0).unwrap();
        assert_eq!(next(&caller), [expected]);
    };
    caller.send("before", 0).unwrap();
    answer(b"before");
    host.mesh.nodes[0].signal("TERM");
    assert_eq!(host.mesh.nodes[0].wait_end(), Some(0));

    caller.send("during", 0).unwrap();
    host.wait_for_messages("REQ", 2);
    host.drain_until("a worker");
    host.mesh.nodes[0].options.seeds = vec![host.own().gossip.clone()];
    host.mesh.nodes[0].restart();
    answer(b"during");
    host.wait_end();
}

#[test]
fn requesters_in_a_loop_go_on_with_a_worker_of_their_own_host() {
    let mut host = Host::start("1h", &[REQ, REP]);
    let callers = [(); 4].map(|()| host.socket(zmq::REQ, &host.ipc[0]));
    let server = host.socket(zmq::REP, &host.ipc[1]);
    callers
        .iter()
        .for_each(|it| it.send("question", 0).unwrap());
    let turn = |replies: &mut [u32; 4]| {
        if let Some(request) = receive(&server, Duration::from_millis(1)) {
            server.send_multipart(request, 0).unwrap();
        }
        for (caller, count) in callers.iter().zip(replies) {
            if caller.recv_bytes(zmq::DONTWAIT).is_ok() {
                caller.send("question", 0).unwrap();
                *count += 1;
            }
        }
    };
    let all_go_on = || {
        let mut replies = [0; 4];
        wait::until_true("replies for every requester", || {
            turn(&mut replies);
            replies.iter().all(|it| *it >= 2)
        });
    };
    for _ in 0..3 {
        all_go_on();
        thread::scope(|scope| {
            let restart = scope.spawn(|| host.restart());
            while !restart.is_finished() {
                turn(&mut [0; 4]);
            }
        });
    }
    all_go_on();
}
