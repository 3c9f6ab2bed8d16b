//! Kills workers and owners of work queues one after another. Every task must be done, and a
//! redelivered one must have a mark.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::running::Running;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::{Mesh, Node, wait};
use zmesh_node::report;

const TASKS: usize = 100_000;
const DEATHS: usize = 5;

/// The completed tasks of a queue, by their numbers.
#[derive(Default)]
struct Done(Mutex<BTreeMap<usize, Times>>);

/// How often a task was done.
#[derive(Clone, Copy, Default)]
struct Times {
    all: u32,
    without_mark: u32,
}

impl Done {
    fn len(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    fn note(&self, id: &str, number: &str) {
        let number = number.parse().expect("a task is a number");
        let mut done = self.0.lock().unwrap();
        let times = done.entry(number).or_default();
        times.all += 1;
        times.without_mark += u32::from(!id.contains('.'));
    }

    /// Notes the tasks that a worker prints. They are done when it has printed them.
    fn follow(&self, printed: ChildStdout) {
        for line in BufReader::new(printed).lines().map_while(Result::ok) {
            // The last line may be incomplete, because the worker was killed.
            if let Ok(task) = serde_json::from_str::<serde_json::Value>(&line) {
                let text = |value: &serde_json::Value| value.as_str().map(str::to_string);
                let (id, number) = (text(&task["id"]), text(&task["frames"][0]));
                self.note(&id.expect("an id"), &number.expect("a frame"));
            }
        }
    }
}

/// Works until `stop` is set. Sometimes it disconnects with tasks in flight, and connects again.
fn work(stop: &AtomicBool, endpoint: &str, name: &str, done: &Done) {
    let mut rounds = 0_u32;
    while !stop.load(Ordering::Relaxed) {
        let socket = connect(&zmq::Context::new(), zmq::DEALER, &[endpoint.into()]);
        rounds += 1;
        let mut left = 2000 * rounds;
        let mut silence = 0;
        while !stop.load(Ordering::Relaxed) && left > 0 {
            if silence % 10 == 0 {
                let frames = ["$zmesh.work", name, "50"];
                let _ = socket.send_multipart(frames, zmq::DONTWAIT);
            }
            let Some(task) = receive(&socket, Duration::from_millis(100)) else {
                silence += 1;
                continue;
            };
            silence = 1;
            left -= 1;
            let text = |frame: &[u8]| String::from_utf8_lossy(frame).into_owned();
            done.note(&text(&task[0]), &text(&task[1]));
            let frames = [&b"$zmesh.done"[..], &task[0]];
            let _ = socket.send_multipart(frames, zmq::DONTWAIT);
        }
        socket.set_linger(0).unwrap();
    }
}

/// Starts a worker as a new process.
fn start_worker(node: &Node, queue: &str) -> (Running, ChildStdout) {
    let mut command = zmesh();
    command.args(["pull", queue, "--ack", "--json"]);
    command
        .args(["--node", &node.client])
        .stdout(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    let printed = child.stdout.take().expect("stdout is piped");
    (Running(child), printed)
}

/// Whether each queue has a complete replica.
fn is_replicated(mesh: &Mesh) -> bool {
    let answer: Option<report::Queues> = mesh.nodes[0].ask("/api/v1/queues");
    answer.is_some_and(|it| it.silent.is_empty() && it.queues.iter().all(|it| it.copied))
}

#[test]
fn killed_workers_and_owners_lose_no_task_and_redeliveries_are_marked() {
    let mut mesh = Mesh::start(4);
    let names: Vec<String> = (1..4)
        .map(|node| mesh.topic_owned_by(node, "jobs"))
        .collect();
    let done: Vec<Done> = names.iter().map(|_| Done::default()).collect();
    let all_done = || -> usize { done.iter().map(Done::len).sum() };
    // Pushing is limited between two deaths, so that there are tasks at each of them.
    let (stop, allowed) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let (stop, allowed, names, done) = (&stop, &allowed, &names, &done);
        let first = mesh.nodes[0].endpoint();
        scope.spawn(move || {
            // The pushers' node stays alive, because it keeps the uncommitted tasks.
            let sender = connect(&zmq::Context::new(), zmq::PUSH, &[first]);
            for number in 0..TASKS {
                wait::until_true("permission to push", || {
                    number < allowed.load(Ordering::Relaxed)
                });
                let text = number.to_string();
                let name = &names[number % names.len()];
                sender.send_multipart([name.as_str(), &text], 0).unwrap();
            }
            wait::until_true("the end", || stop.load(Ordering::Relaxed));
        });
        for (index, name) in names.iter().enumerate() {
            let first = mesh.nodes[0].endpoint();
            scope.spawn(move || work(stop, &first, name, &done[index]));
        }
        // One more worker for each queue, which will be killed.
        let start = |mesh: &Mesh, index: usize, node: usize| {
            let (worker, printed) = start_worker(&mesh.nodes[node], &names[index]);
            scope.spawn(move || done[index].follow(printed));
            worker
        };
        let mut workers = [0, 1, 2].map(|index| start(&mesh, index, (index + 2) % 4));
        for death in 0..DEATHS {
            let before = death * TASKS / DEATHS;
            allowed.store(before + TASKS / DEATHS, Ordering::Relaxed);
            wait::until_true("work between deaths", || {
                all_done() >= before + 1000 && is_replicated(&mesh)
            });
            let victim = 1 + death % 3;
            workers[death % 3] = start(&mesh, death % 3, victim % 3 + 1);
            mesh.nodes[victim].kill();
            mesh.nodes[victim].restart();
            mesh.settle();
        }
        wait::until_true("every task", || all_done() == TASKS);
        stop.store(true, Ordering::Relaxed);
        drop(workers);
    });
    let all = done.iter().map(|it| it.0.lock().unwrap());
    let all: Vec<Times> = all
        .flat_map(|it| it.values().copied().collect::<Vec<_>>())
        .collect();
    let count = |is: fn(&Times) -> bool| all.iter().filter(|it| is(it)).count();
    let twice = count(|it| it.all > 1);
    let unseen = count(|it| it.without_mark > 1);
    println!(
        "{TASKS} tasks, {DEATHS} workers and {DEATHS} owners killed: {} done once, {twice} more \
         often, {unseen} of them without the mark, {} lost",
        all.len() - twice,
        TASKS - all.len()
    );
    assert_eq!(unseen, 0, "the mark is missing");
}
