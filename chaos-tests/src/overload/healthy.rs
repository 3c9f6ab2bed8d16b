//! Ordinary clients of every pattern, which must lose nothing.

use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Stop;
use crate::live::Node;
use crate::live::socket::{self, Message};
use crate::live::wait::TIMEOUT;

/// The pause between two messages of a client.
const PAUSE: Duration = Duration::from_millis(10);

/// Starts clients that send at each node, and receive at the next one. Each returns its summary.
pub(super) fn start<'a>(
    scope: &'a Scope<'a, '_>,
    nodes: &'a [Node],
    stop: &'a Stop,
) -> Vec<ScopedJoinHandle<'a, Result<String>>> {
    let mut all = Vec::new();
    for (from, to) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
        all.push(scope.spawn(|| publish(from, to, stop)));
        all.push(scope.spawn(|| push(from, to, stop)));
    }
    all.push(scope.spawn(|| request(&nodes[0], &nodes[1], stop)));
    all.push(scope.spawn(|| follow(&nodes[1], &nodes[2], stop)));
    all
}

/// Sends numbered messages until the end, and expects each of them once and in order.
fn stream(
    (sender, name): (&zmq::Socket, &str),
    mut receive: impl FnMut(Duration) -> Result<Option<Message>>,
    stop: &Stop,
) -> Result<String> {
    let (mut sent, mut received) = (0u64, 0);
    loop {
        let is_running = stop.pace(PAUSE);
        if is_running {
            sender.send_multipart([name, &format!("{sent:01000}")], 0)?;
            sent += 1;
        }
        let patience = if is_running { Duration::ZERO } else { TIMEOUT };
        while received < sent
            && let Some(message) = receive(patience)?
        {
            let number = String::from_utf8_lossy(message.last().context("a frame")?).parse();
            ensure!(number == Ok(received), "{name}: {number:?} for {received}");
            received += 1;
        }
        if !is_running {
            ensure!(received == sent, "{name}: {received} of {sent} arrived");
            return Ok(format!("{name}: all {sent} arrived"));
        }
    }
}

fn publish(from: &Node, to: &Node, stop: &Stop) -> Result<String> {
    let (context, topic) = (zmq::Context::new(), format!("OK.{}", from.options.name));
    let subscriber = socket::subscriber(&context, to.endpoint(), &[&topic]);
    let publisher = socket::publisher(&context, from.endpoint());
    let receive = |patience| Ok(socket::receive_data(&subscriber, patience));
    stream((&publisher, &topic), receive, stop)
}

fn push(from: &Node, to: &Node, stop: &Stop) -> Result<String> {
    let (context, queue) = (zmq::Context::new(), format!("jobs.{}", from.options.name));
    let worker = socket::connect(&context, zmq::DEALER, &[to.endpoint()]);
    worker.send_multipart(["$zmesh.work", &queue, "100"], 0)?;
    let pusher = socket::connect(&context, zmq::PUSH, &[from.endpoint()]);
    let receive = |patience| {
        let task = socket::receive(&worker, patience);
        if let Some(task) = &task {
            worker.send_multipart([b"$zmesh.done", &task[0][..]], 0)?;
        }
        Ok(task)
    };
    stream((&pusher, &queue), receive, stop)
}

fn request(from: &Node, to: &Node, stop: &Stop) -> Result<String> {
    let context = zmq::Context::new();
    let worker = socket::connect(&context, zmq::DEALER, &[to.endpoint()]);
    worker.send_multipart(["$zmesh.serve", "echo", "1"], 0)?;
    from.wait_workers("echo", 1);
    let requester = socket::connect(&context, zmq::REQ, &[from.endpoint()]);
    let mut count = 0;
    while stop.pace(PAUSE) {
        let text = count.to_string();
        requester.send_multipart(["echo", &text], 0)?;
        let asked = socket::receive(&worker, TIMEOUT).context("a request is missing")?;
        worker.send_multipart([&asked[0][..], text.as_bytes()], 0)?;
        let reply = socket::receive(&requester, TIMEOUT).context("a reply is missing")?;
        ensure!(reply == [text.as_bytes()], "{reply:?} for {count}");
        count += 1;
    }
    Ok(format!("echo: all {count} were answered"))
}

/// Each message is read before the next is sent. So it arrives even if older ones are evicted.
fn follow(from: &Node, to: &Node, stop: &Stop) -> Result<String> {
    let (context, topic) = (zmq::Context::new(), "VALUE.followed");
    let publisher = socket::publisher(&context, from.endpoint());
    let follower = socket::connect(&context, zmq::DEALER, &[to.endpoint()]);
    let read = |cursor: &[u8]| {
        follower.send_multipart([b"$zmesh.read", &b"id"[..], topic.as_bytes(), cursor], 0)?;
        let page = socket::receive(&follower, TIMEOUT).context("a page is missing")?;
        ensure!(page[0] == b"$zmesh.messages", "a read has got {page:?}");
        Ok(page)
    };

    let (mut page, mut count) = (read(b"now")?, 0);
    while stop.pace(10 * PAUSE) {
        let text = format!("message {count}");
        publisher.send_multipart([topic, &text], 0)?;
        let sent_at = Instant::now();
        while page.last().is_none_or(|it| it != text.as_bytes()) {
            ensure!(sent_at.elapsed() < TIMEOUT, "a follower has missed {text}");
            page = read(&page[3])?;
        }
        count += 1;
    }
    Ok(format!("{topic}: all {count} were read"))
}
