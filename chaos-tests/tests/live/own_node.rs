//! Plain programs that know only the node of their host, while that node restarts.

mod drains;
mod requesters;

use std::collections::BTreeSet;

use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use zmesh_node::report;

/// Two nodes. The second has an `ipc://` endpoint for each of these settings.
struct Host {
    mesh: Mesh,
    context: zmq::Context,
    ipc: Vec<String>,
    _folder: tempfile::TempDir,
}

impl Host {
    fn start(timeout: &str, endpoints: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let address = |number| format!("ipc://{}/{number}", folder.path().display());
        let ipc = Vec::from_iter((0..endpoints.len()).map(address));
        let mesh = Mesh::start_each(2, |_, options| {
            let mut options =
                options.flags(&["--drain-timeout", timeout, "--work-queue=full:tasks=1"]);
            for (address, rest) in ipc.iter().zip(endpoints) {
                if options.name == "n2" {
                    options = options.flags(&[&format!("--endpoint=bind={address}{rest}")]);
                }
            }
            options
        });
        Self {
            mesh,
            context: zmq::Context::new(),
            ipc,
            _folder: folder,
        }
    }

    fn own(&self) -> &Node {
        &self.mesh.nodes[1]
    }

    fn socket(&self, kind: zmq::SocketType, address: &str) -> zmq::Socket {
        connect(&self.context, kind, &[address.into()])
    }

    fn elsewhere(&self, kind: zmq::SocketType) -> zmq::Socket {
        self.socket(kind, &self.mesh.nodes[0].endpoint())
    }

    /// A socket whose queue has room for ten messages.
    fn slow(&self, kind: zmq::SocketType) -> zmq::Socket {
        let socket = self.context.socket(kind).unwrap();
        socket.set_rcvhwm(10).unwrap();
        socket
    }

    /// Returns a worker of this host, and the id of its task.
    fn begin_job(&self) -> (zmq::Socket, Vec<u8>) {
        let worker = self.socket(zmq::DEALER, &self.own().endpoint());
        worker
            .send_multipart(["$zmesh.work", "long", "1"], 0)
            .unwrap();
        self.push("long", 1);
        let id = next(&worker).remove(0);
        (worker, id)
    }

    fn push(&self, queue: &str, count: usize) {
        let pusher = self.elsewhere(zmq::DEALER);
        for number in (0..count).map(|it| format!("{it:0100}")) {
            let id = &number[90..];
            pusher
                .send_multipart(["$zmesh.push", id, queue, &number], 0)
                .unwrap();
        }
        (0..count).for_each(|_| assert_eq!(next(&pusher)[0], b"$zmesh.pushed"));
    }

    fn drain_until(&self, awaited: &str) {
        self.own().signal("TERM");
        wait::until_true(awaited, || {
            let drain = self.own().ask::<report::Drain>("/api/v1/drain");
            drain.is_some_and(|it| it.waits_for.contains(awaited))
        });
    }

    /// Waits until the node has got so many messages from a socket of this type.
    fn wait_for_messages(&self, socket_type: &str, count: u64) {
        wait::until_true("its messages", || {
            let mut clients = self.own().clients().into_iter();
            clients.any(|it| it.socket_type == socket_type && it.taken_messages >= count)
        });
    }

    fn wait_end(&mut self) {
        assert_eq!(
            self.mesh.nodes[1].wait_end(),
            Some(0),
            "{}",
            self.own().log()
        );
    }

    fn restart(&mut self) {
        self.own().signal("TERM");
        self.wait_end();
        self.mesh.nodes[1].restart();
    }
}

fn next(socket: &zmq::Socket) -> Vec<Vec<u8>> {
    receive_data(socket, TIMEOUT).expect("a message")
}

const REQ: &str = ",socket=REQ,service=echo";
const REP: &str = ",socket=REP,service=echo";
const PULL: &str = ",socket=PULL,queue=tasks";

#[test]
fn all_socket_types_connect_and_work_while_the_drain_waits_for_a_job() {
    let mut host = Host::start("1h", &[REQ, REP, PULL]);
    let (own, (worker, id)) = (host.own().endpoint(), host.begin_job());
    let early = publisher(&host.context, own.clone());
    host.drain_until("jobs");

    let reader = subscriber(&host.context, own.clone(), &["T"]);
    for sender in [early, publisher(&host.context, own.clone())] {
        sender.send_multipart(["T", "message"], 0).unwrap();
        assert_eq!(next(&reader)[1], b"message");
    }
    let (pusher, puller) = (
        host.socket(zmq::PUSH, &own),
        host.socket(zmq::PULL, &host.ipc[2]),
    );
    pusher.send_multipart(["tasks", "task"], 0).unwrap();
    assert_eq!(next(&puller), [b"task"]);
    let (caller, server) = (
        host.socket(zmq::REQ, &host.ipc[0]),
        host.socket(zmq::REP, &host.ipc[1]),
    );
    caller.send("question", 0).unwrap();
    server.send_multipart(next(&server), 0).unwrap();
    assert_eq!(next(&caller), [b"question"]);

    worker.send_multipart([b"$zmesh.done", &id[..]], 0).unwrap();
    host.wait_end();
}

#[test]
fn a_pusher_at_a_full_queue_holds_no_other_sender_up_and_loses_nothing() {
    let mut host = Host::start("1h", &[PULL]);
    let [stuck, healthy] = [(); 2].map(|()| host.socket(zmq::PUSH, &host.own().endpoint()));
    let puller = host.socket(zmq::PULL, &host.ipc[0]);
    (0..3).for_each(|_| stuck.send_multipart(["full", "task"], 0).unwrap());
    let passes = |pusher: &zmq::Socket| {
        pusher.send_multipart(["tasks", "task"], 0).unwrap();
        assert_eq!(next(&puller), [b"task"]);
    };
    passes(&stuck);
    passes(&healthy);
    // A hand-off would make room for the waiting tasks.
    let (worker, id) = host.begin_job();
    host.drain_until("jobs");
    stuck.send_multipart(["full", "task"], 0).unwrap();
    passes(&stuck);
    wait::until_true("the end of one pusher", || {
        host.own()
            .clients()
            .iter()
            .filter(|it| it.socket_type == "PUSH")
            .count()
            == 1
    });
    passes(&healthy);
    worker.send_multipart([b"$zmesh.done", &id[..]], 0).unwrap();
    host.wait_end();
    let worker = host.elsewhere(zmq::DEALER);
    worker
        .send_multipart(["$zmesh.work", "full", "1"], 0)
        .unwrap();
    for _ in 0..4 {
        worker
            .send_multipart([b"$zmesh.done", &next(&worker)[0][..]], 0)
            .unwrap();
    }
}

#[test]
fn a_full_queue_takes_the_last_tasks_of_a_draining_node_and_no_others() {
    // More than a node reads ahead.
    const TASKS: u64 = 22_000;
    let mut host = Host::start("1h", &[]);
    let (own, (worker, id)) = (host.own().endpoint(), host.begin_job());
    host.push("full", 1);
    host.drain_until("jobs");
    let [plain, acked] = [zmq::PUSH, zmq::DEALER].map(|it| host.socket(it, &own));
    let staying = host.elsewhere(zmq::PUSH);
    staying.send_multipart(["full", "waits"], 0).unwrap();
    (0..TASKS).for_each(|_| plain.send_multipart(["full", "t"], 0).unwrap());
    acked
        .send_multipart(["$zmesh.push", "1", "full", "t"], 0)
        .unwrap();
    acked
        .send_multipart(["$zmesh.request", "2", "mmi.service", "a"], 0)
        .unwrap();
    next(&acked);
    worker.send_multipart([b"$zmesh.done", &id[..]], 0).unwrap();
    assert_eq!(next(&acked)[0], b"$zmesh.pushed");
    host.wait_end();
    let all = host.mesh.nodes[0]
        .ask::<report::Queues>("/api/v1/queues")
        .unwrap();
    let full = all.queues.iter().find(|it| it.name == "full").unwrap();
    assert_eq!(full.ready, TASKS + 2);
}

#[test]
fn a_pull_socket_that_is_far_behind_loses_no_task_in_a_restart() {
    check_slow_pullers(Host::restart);
}

#[test]
fn a_pull_socket_that_is_far_behind_loses_no_task_in_a_crash() {
    check_slow_pullers(|host| {
        host.own().signal("KILL");
        host.mesh.nodes[1].wait_end();
        host.mesh.nodes[1].restart();
    });
}

/// A PING in the wrong place would make libzmq abort this process.
fn check_slow_pullers(fault: fn(&mut Host)) {
    const COUNT: usize = 900;
    let mut host = Host::start("1h", &[PULL]);
    let [tcp, ipc] = [(); 2].map(|()| host.slow(zmq::PULL));
    tcp.set_plain_username(Some("work:other")).unwrap();
    tcp.set_plain_password(Some("-")).unwrap();
    tcp.connect(&host.own().endpoint()).unwrap();
    ipc.connect(&host.ipc[0]).unwrap();
    for (queue, puller) in [("other", &tcp), ("tasks", &ipc)] {
        host.push(queue, COUNT);
        wait::until_true("a task", || puller.poll(zmq::POLLIN, 0) == Ok(1));
    }
    fault(&mut host);
    for puller in [tcp, ipc] {
        let (mut tasks, mut repeats) = (BTreeSet::new(), 0);
        while tasks.len() < COUNT {
            let task = next(&puller);
            let is_in_order = tasks.last() < Some(&task);
            match tasks.insert(task) {
                true => assert!(is_in_order, "task {} is late", tasks.len()),
                false => repeats += 1,
            }
        }
        assert!(repeats <= 32, "{repeats} tasks have repeated");
    }
}

#[test]
fn what_a_subscriber_lacks_at_the_end_is_counted_and_later_messages_hold_no_drain() {
    const COUNT: u64 = 500;
    let mut host = Host::start("1h", &[""]);
    let (slow, (worker, id)) = (host.slow(zmq::SUB), host.begin_job());
    host.drain_until("jobs");
    slow.connect(&host.ipc[0]).unwrap();
    slow.set_subscribe(b"$zmesh.ready").unwrap();
    slow.set_subscribe(b"T").unwrap();
    while receive(&slow, TIMEOUT).unwrap()[1] != b"T" {}
    let sender = publisher(&host.context, host.own().endpoint());
    (0..COUNT).for_each(|_| sender.send_multipart([&b"T"[..], &[0; 200]], 0).unwrap());
    wait::until_true("all messages", || {
        host.own().status().taken_messages >= COUNT
    });
    worker.send_multipart([b"$zmesh.done", &id[..]], 0).unwrap();
    host.wait_end();

    let log = host.own().log();
    let (_, rest) = log.rsplit_once("dropped_messages=").unwrap();
    let dropped: u64 = rest.split(' ').next().unwrap().parse().unwrap();
    assert!((1..COUNT + 5).contains(&dropped), "{log}");
    (dropped..COUNT).for_each(|_| assert_eq!(next(&slow)[0], b"T"));
}

#[test]
fn a_long_request_pauses_only_its_worker_unless_a_local_program_needs_that() {
    let mut host = Host::start("1h", &[REQ, REP, PULL]);
    let (server, remote) = (
        host.socket(zmq::REP, &host.ipc[1]),
        host.elsewhere(zmq::DEALER),
    );
    let (caller, puller) = (
        host.socket(zmq::REQ, &host.ipc[0]),
        host.socket(zmq::PULL, &host.ipc[2]),
    );
    let wait_for_answer = |expected: &[u8]| {
        wait::until_true("the worker to come or go", || {
            remote.send_multipart(["mmi.service", "echo"], 0).unwrap();
            next(&remote).pop().unwrap() == expected
        })
    };
    wait_for_answer(b"200");
    let waiting = host.elsewhere(zmq::DEALER);
    waiting.send_multipart(["echo", "long"], 0).unwrap();
    let long = next(&server);
    host.drain_until("requests");
    wait_for_answer(b"404");
    host.push("tasks", 1);
    assert_eq!(next(&puller).len(), 1);
    caller.send("local", 0).unwrap();
    wait_for_answer(b"200");
    server.send_multipart(long, 0).unwrap();
    server.send_multipart(next(&server), 0).unwrap();
    assert_eq!(next(&caller), [b"local"]);
    host.wait_end();
}

#[test]
fn a_node_whose_tasks_would_end_with_it_leaves_them_in_the_push_socket() {
    let mut host = Host::start("1h", &[PULL]);
    let (worker, id) = host.begin_job();
    host.mesh.nodes[0].signal("TERM");
    assert_eq!(host.mesh.nodes[0].wait_end(), Some(0));
    let pusher = host.socket(zmq::PUSH, &host.own().endpoint());
    let has_pusher = || {
        host.own()
            .clients()
            .iter()
            .any(|it| it.socket_type == "PUSH")
    };
    wait::until_true("the pusher", has_pusher);
    host.drain_until("jobs");
    wait::until_true("its end", || !has_pusher());
    pusher.send_multipart(["tasks", "task"], 0).unwrap();
    worker.send_multipart([b"$zmesh.done", &id[..]], 0).unwrap();
    host.wait_end();
    host.mesh.nodes[1].restart();
    assert_eq!(next(&host.socket(zmq::PULL, &host.ipc[0])), [b"task"]);
}
