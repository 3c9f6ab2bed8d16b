//! Programs that are connected to two nodes continue when one of them dies: the examples
//! `failover_*`, in each language.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Language, Mesh, Node};
use zmesh_node::report;

/// Three nodes. The last one owns this service, queue or topic, and the programs are connected to
/// the other two.
fn mesh_with_owner_last(name: &str) -> Mesh {
    let mut mesh = Mesh::start(3);
    let path = format!("/api/v1/owner?topic={name}");
    let owner = mesh.nodes[0].ask::<report::Owner>(&path).unwrap().owner;
    mesh.nodes.sort_by_key(|it| it.options.name == owner);
    mesh
}

/// Starts an example in each language, connected to the first two nodes.
fn start(example: &str, mesh: &Mesh) -> [Program; 3] {
    let folder = tempfile::tempdir().unwrap();
    let mut commands = Language::ALL.map(|it| it.example(example, folder.path()));
    for command in &mut commands {
        command.args(mesh.nodes[..2].iter().map(Node::endpoint));
    }
    commands.map(Program::start)
}

/// Kills a node, runs `check`, restarts the node, and waits until these three clients have
/// connected again.
fn without(mesh: &mut Mesh, node: usize, client: &str, check: impl FnOnce()) {
    mesh.nodes[node].kill();
    check();
    mesh.nodes[node].restart();
    mesh.settle();
    let label = format!("{client:?}");
    wait::until_true("the clients to connect again", || {
        mesh.nodes[node].metric("zmesh_connections", &label) == 3
    });
}

/// Waits for this number of replies. At most one request may fail.
fn read_answers(requester: &Program, count: usize) {
    let (mut answers, mut lost) = (0, 0);
    while answers < count {
        let line = requester.read_line();
        answers += usize::from(line == "ok");
        lost += usize::from(line == "no answer");
        assert!(lost <= 1, "{answers} answers, {lost} requests without");
    }
}

#[test]
fn a_req_socket_loses_at_most_one_request() {
    let mut mesh = mesh_with_owner_last("risk");
    let _worker = start_worker(&mesh);
    let requesters = start("failover_request", &mesh);
    let wait_answers = |count| requesters.iter().for_each(|it| read_answers(it, count));
    wait_answers(5);
    without(&mut mesh, 0, "REQ", || wait_answers(15));
    without(&mut mesh, 1, "REQ", || wait_answers(15));
}

fn start_worker(mesh: &Mesh) -> Program {
    let folder = tempfile::tempdir().unwrap();
    let mut worker = Language::Python.example("worker", folder.path());
    worker.arg(mesh.nodes[2].endpoint());
    let worker = Program::start(worker);
    wait::until_true("the worker", || {
        mesh.nodes[2].metric("zmesh_workers", "") == 1
    });
    worker
}

#[test]
fn a_dealer_socket_gets_a_reply_to_each_request() {
    let mut mesh = mesh_with_owner_last("risk");
    let _worker = start_worker(&mesh);
    let requesters = start("failover_dealer", &mesh);
    let mut answered: [Vec<u32>; 3] = Default::default();
    let mut wait_answers = |count| {
        for (requester, answered) in requesters.iter().zip(&mut answered) {
            answered.extend((0..count).map(|_| {
                let line = requester.read_line();
                let number = line.strip_suffix(" ok").expect("an order and its answer");
                number.parse::<u32>().unwrap()
            }));
        }
    };
    wait_answers(100);
    mesh.nodes[0].kill();
    wait_answers(500);
    for mut numbers in answered {
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..600), "each order once");
    }
}

#[test]
fn a_worker_continues_at_the_other_node() {
    let mut mesh = mesh_with_owner_last("risk");
    let workers = start("failover_worker", &mesh);
    wait::until_true("the workers at both nodes", || {
        let workers = |node: &Node| node.metric("zmesh_workers", "");
        mesh.nodes[..2].iter().all(|node| workers(node) == 3)
    });
    let requester = connect(
        &zmq::Context::new(),
        zmq::DEALER,
        &[mesh.nodes[2].endpoint()],
    );
    let ask = |amounts: std::ops::Range<u32>| {
        let lost = amounts.filter(|amount| {
            let order = ["risk", "AAPL", &amount.to_string()];
            requester.send_multipart(order, 0).unwrap();
            receive(&requester, TIMEOUT).expect("an answer or an error") != [b"ok"]
        });
        lost.count()
    };
    // More requests than the credit of all workers. The node that sent a request releases its
    // credit.
    assert_eq!(ask(0..100), 0);
    mesh.nodes[0].kill();
    // The dead node may have had a few requests, because its death is not known immediately.
    assert!(ask(100..200) <= 10);
    assert_eq!(ask(200..250), 0);
    // A worker whose reply was lost with the node seems busy until the deadline of that request.
    // Until then, it gets requests only while the others are busy, too.
    let mut silent: Vec<&Program> = workers.iter().collect();
    wait::until_true("each worker to go on", || {
        for _ in 0..30 {
            requester
                .send_multipart(["risk", "AAPL", "250"], 0)
                .unwrap();
        }
        for _ in 0..30 {
            assert_eq!(receive(&requester, TIMEOUT).expect("an answer"), [b"ok"]);
        }
        silent.retain(|it| !it.lines().any(|line| line == "AAPL 250"));
        silent.is_empty()
    });
}

#[test]
fn a_push_socket_continues_through_the_other_node() {
    let mut mesh = mesh_with_owner_last("orders");
    let context = zmq::Context::new();
    let worker = connect(&context, zmq::DEALER, &[mesh.nodes[2].endpoint()]);
    // The ids of the tasks, by the number of their pusher.
    let mut tasks: BTreeMap<u32, BTreeSet<String>> = BTreeMap::new();
    let mut work_until_complete = |numbers: &dyn Fn(u32) -> std::ops::Range<u32>| {
        let last = tasks.keys().last().copied().unwrap_or(0);
        let deadline = Instant::now() + TIMEOUT;
        while !numbers(last).all(|it| tasks.get(&it).is_some_and(|ids| ids.len() == 3)) {
            assert!(Instant::now() < deadline, "tasks are missing: {tasks:?}");
            let work = ["$zmesh.work", "orders", "1000"];
            worker.send_multipart(work, 0).unwrap();
            // The pushers never pause, so waiting for a gap would not end.
            let next = || receive(&worker, Duration::from_millis(100));
            for task in std::iter::from_fn(next).take(100) {
                worker
                    .send_multipart([&b"$zmesh.done"[..], &task[0]], 0)
                    .unwrap();
                let [id, _, number] = [0, 1, 2].map(|at| String::from_utf8_lossy(&task[at]));
                // A redelivered task has a mark after a dot.
                let id = id.split('.').next().unwrap().to_string();
                tasks.entry(number.parse().unwrap()).or_default().insert(id);
            }
        }
    };
    let _pushers = start("failover_push", &mesh);
    work_until_complete(&|_| 1..20);
    mesh.nodes[0].kill();
    // Messages in flight are lost, but later ones are not.
    work_until_complete(&|last| last + 20..last + 35);
}

#[test]
fn a_publisher_continues_through_the_other_node() {
    let mut mesh = mesh_with_owner_last("FOREX.EURUSD");
    let context = zmq::Context::new();
    let socket = subscriber(&context, mesh.nodes[2].endpoint(), &["FOREX."]);
    let _publishers = start("failover_publisher", &mesh);
    // The numbers of the messages of each publisher.
    let mut came: BTreeMap<String, BTreeSet<u32>> = BTreeMap::new();
    let mut read_more = || {
        let before: BTreeMap<String, usize> = came
            .iter()
            .map(|(it, all)| (it.clone(), all.len()))
            .collect();
        let enough = |(publisher, all): (&String, &BTreeSet<u32>)| {
            all.len() >= before.get(publisher).unwrap_or(&0) + 15
        };
        let deadline = Instant::now() + TIMEOUT;
        while came.len() < 3 || !came.iter().all(enough) {
            assert!(Instant::now() < deadline, "too few messages: {came:?}");
            let message = receive_data(&socket, TIMEOUT).expect("messages keep coming");
            let id = String::from_utf8(message[2].clone()).unwrap();
            let (publisher, number) = id.split_once('-').unwrap();
            let all = came.entry(publisher.into()).or_default();
            assert!(all.insert(number.parse().unwrap()), "{id} came twice");
        }
    };
    read_more();
    mesh.nodes[0].kill();
    read_more();
    mesh.nodes[0].restart();
    mesh.settle();
    mesh.nodes[1].kill();
    read_more();
}

#[test]
fn a_subscriber_prints_every_message_once() {
    let mut mesh = mesh_with_owner_last("FOREX.EURUSD");
    let subscribers = start("failover_subscriber", &mesh);
    let wait_subscribed = |mesh: &Mesh| {
        wait::until_true("the subscriptions at both nodes", || {
            mesh.nodes[..2].iter().all(|node| {
                let held = node.ask::<report::Subscriptions>("/api/v1/subscriptions");
                let mut held = held.into_iter().flat_map(|it| it.subscriptions);
                held.any(|it| it.ready && it.connections == 3)
            })
        });
    };
    let context = zmq::Context::new();
    let publisher = publisher(&context, mesh.nodes[2].endpoint());
    let publish = |numbers: std::ops::Range<u32>| {
        for number in numbers {
            let (rate, id) = (number.to_string(), format!("1-{number}"));
            publisher
                .send_multipart(["FOREX.EURUSD", &rate, &id], 0)
                .unwrap();
        }
    };
    wait_subscribed(&mesh);
    for (dying, start) in [(0, 0), (1, 1000)] {
        publish(start..start + 500);
        mesh.nodes[dying].kill();
        publish(start + 500..start + 1000);
        for subscriber in &subscribers {
            for number in start..start + 1000 {
                assert_eq!(subscriber.read_line(), format!("FOREX.EURUSD {number}"));
            }
        }
        mesh.nodes[dying].restart();
        mesh.settle();
        wait_subscribed(&mesh);
    }
}

#[test]
fn an_acked_publisher_causes_no_loss_and_no_duplicate() {
    let mut mesh = mesh_with_owner_last("news");
    let context = zmq::Context::new();
    let listening = subscriber(&context, mesh.nodes[2].endpoint(), &["news"]);
    let dealer = context.socket(zmq::DEALER).unwrap();
    dealer.set_identity(b"desk").unwrap();
    dealer.set_immediate(true).unwrap();
    dealer.set_linger(0).unwrap();
    for node in &mesh.nodes[..2] {
        dealer.connect(&node.endpoint()).unwrap();
    }
    let publish = |id: &u32| {
        let id = id.to_string();
        let frames = ["$zmesh.publish", &id, "news", &id];
        dealer.send_multipart(frames, 0).unwrap();
    };
    let mut waiting: BTreeSet<u32> = (0..5000).collect();
    waiting.range(..2500).for_each(publish);
    mesh.nodes[0].kill();
    waiting.range(2500..).for_each(publish);
    let deadline = Instant::now() + TIMEOUT;
    while !waiting.is_empty() {
        assert!(Instant::now() < deadline, "no answer for {waiting:?}");
        while let Some(answer) = receive(&dealer, Duration::from_secs(1)) {
            assert_eq!(answer[0], b"$zmesh.published");
            let id = String::from_utf8_lossy(&answer[1]);
            waiting.remove(&id.parse::<u32>().unwrap());
        }
        waiting.iter().for_each(publish);
    }
    publish(&5000);
    let mut came = BTreeSet::new();
    while !came.contains(&5000) {
        let message = receive_data(&listening, TIMEOUT).expect("a message");
        let id = String::from_utf8_lossy(&message[1]).parse::<u32>().unwrap();
        assert!(came.insert(id), "{id} came twice");
    }
    assert_eq!(came.len(), 5001);
}
