//! Large backlogs: of a publisher on many kept topics, of tasks, and of subscriptions that end.

use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::socket::{connect, publisher, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};

#[test]
fn a_backlog_on_many_kept_topics_arrives_in_the_order_of_each_topic() {
    const TOPICS: usize = 1000;
    const ROUNDS: u8 = 60;
    let mesh = Mesh::start_with(3, &["--topic", "K.=keep=1"]);
    let context = zmq::Context::new();
    let receiver = subscriber(&context, mesh.nodes[2].endpoint(), &["K."]);
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    for round in 0..ROUNDS {
        for topic in 0..TOPICS {
            let topic = format!("K.{topic}");
            let frames = [topic.as_bytes(), &[round; 128]];
            sender.send_multipart(frames, 0).unwrap();
        }
    }
    let mut next = [0; TOPICS];
    for _ in 0..TOPICS * usize::from(ROUNDS) {
        let message = receive_data(&receiver, TIMEOUT).unwrap();
        let topic: usize = String::from_utf8_lossy(&message[0][2..]).parse().unwrap();
        assert_eq!(message[1], [next[topic]; 128]);
        next[topic] += 1;
    }
}

#[test]
fn the_memory_of_tasks_returns_to_the_system() {
    const TASKS: u64 = 200_000;
    let mesh = Mesh::start(1);
    let node: &Node = &mesh.nodes[0];
    let pusher = connect(&zmq::Context::new(), zmq::PUSH, &[node.endpoint()]);
    let idle = node.memory();
    // The last task stays, and keeps the end of the heap in use.
    for queue in std::iter::repeat_n("jobs", TASKS as usize).chain(["other"]) {
        let frames = [queue.as_bytes(), &[0; 100]];
        pusher.send_multipart(frames, 0).unwrap();
    }
    wait::until_true("all tasks to wait", || {
        node.queues().iter().map(|it| it.ready).sum::<u64>() > TASKS
    });
    let full = node.memory() - idle;
    let purge = ["queue", "purge", "jobs", "--yes", "--node", &node.client];
    let purged = zmesh().args(purge).output().unwrap();
    assert!(purged.status.success(), "{purged:?}");
    wait::until_true("the memory to return", || node.memory() < idle + full / 2);
}

#[test]
fn subscriptions_that_end_in_several_turns_leave_those_of_other_clients() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let [_staying, one, other] = [0..100, 0..5000, 3000..6000].map(|numbers| {
        let mut client = Raw::handshake(&node.client, "SUB");
        numbers.for_each(|it| client.subscribe(format!("{it}.").as_bytes()));
        client
    });
    let counts = || (node.clients().len(), node.metric("zmesh_subscriptions", ""));
    wait::until_true("all subscriptions", || counts() == (3, 6000));
    drop((one, other));
    wait::until_true("the end of two clients", || counts() == (1, 100));
}
