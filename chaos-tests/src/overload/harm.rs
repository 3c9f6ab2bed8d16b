//! Clients that take all the memory that they can get.

use std::collections::VecDeque;
use std::io::Write;
use std::thread::Scope;
use std::time::Duration;

use super::Stop;
use crate::live::raw::Raw;
use crate::live::{Node, socket};

const MIB: usize = 1 << 20;

/// The number of connections of each kind that hang at a time.
const HUNG: usize = 20;

/// How often each follower or reader of values asks. That is more than its buffers hold.
const READS: usize = 8;

/// The first frame and the size of the message with a number.
type Shape = fn(usize) -> (String, usize);

/// Starts all kinds at a node.
pub(super) fn start<'a>(scope: &'a Scope<'a, '_>, node: &'a Node, stop: &'a Stop) {
    let name = &node.options.name;
    scope.spawn(|| hang(node, stop));
    scope.spawn(|| send_halves(node, stop));
    scope.spawn(|| follow(node, stop));
    scope.spawn(|| get(node, stop));
    let kinds: [(_, Shape); 3] = [
        (zmq::XPUB, |_| ("BULK".into(), MIB / 10)),
        (zmq::PUSH, |it| (format!("full{}", it % 7), MIB / 10)),
        (zmq::XPUB, |it| match it % 200 {
            199 => (format!("VALUE.{it}"), 8 * MIB),
            _ => (format!("VALUE.{it}"), MIB / 8),
        }),
    ];
    for (kind, message) in kinds {
        scope.spawn(move || {
            let sender = socket::connect(&zmq::Context::new(), kind, &[]);
            let set = sender.set_sndhwm(10);
            set.and_then(|()| sender.connect(&node.endpoint()))
                .expect("a valid endpoint");
            for number in (0..).take_while(|_| stop.pace_harm(Duration::from_millis(20))) {
                let (topic, size) = message(number);
                let frames = [format!("{topic}.{name}").into_bytes(), vec![0; size]];
                // The queues of the pusher are soon full.
                let _ = sender.send_multipart(frames, zmq::DONTWAIT);
            }
        });
    }
}

/// Keeps the last connections open.
fn keep<T>(all: &mut VecDeque<T>, connection: T) {
    all.push_back(connection);
    if all.len() > HUNG {
        all.pop_front();
    }
}

/// Subscribers that never read.
fn hang(node: &Node, stop: &Stop) {
    let mut all = VecDeque::new();
    for prefix in ["BULK", "VALUE."].into_iter().cycle() {
        let mut raw = Raw::handshake(&node.client, "SUB");
        raw.subscribe(prefix.as_bytes());
        keep(&mut all, raw);
        if !stop.pace_harm(Duration::from_secs(1)) {
            return;
        }
    }
}

/// Followers of large messages that keep asking, and never read.
fn follow(node: &Node, stop: &Stop) {
    let (context, mut all) = (zmq::Context::new(), VecDeque::new());
    let topic = format!("VALUE.large.{}", node.options.name);
    let publisher = socket::publisher(&context, node.endpoint());
    while stop.pace_harm(Duration::from_secs(1)) {
        let _ = publisher.send_multipart([topic.as_bytes(), &vec![1; 2 * MIB]], zmq::DONTWAIT);
        let follower = socket::connect(&context, zmq::DEALER, &[]);
        let set = follower.set_rcvhwm(1);
        set.and_then(|()| follower.connect(&node.endpoint()))
            .expect("a valid endpoint");
        for _ in 0..READS {
            let _ = follower.send_multipart(["$zmesh.read", "id", &topic, ""], zmq::DONTWAIT);
        }
        keep(&mut all, follower);
    }
}

/// Clients that ask for all values, and never read.
fn get(node: &Node, stop: &Stop) {
    let (context, mut all) = (zmq::Context::new(), VecDeque::new());
    while stop.pace_harm(Duration::from_secs(1)) {
        let reader = socket::connect(&context, zmq::DEALER, &[]);
        let set = reader.set_rcvhwm(1);
        set.and_then(|()| reader.connect(&node.endpoint()))
            .expect("a valid endpoint");
        for _ in 0..READS {
            let _ = reader.send_multipart(["$zmesh.get", "VALUE."], zmq::DONTWAIT);
        }
        keep(&mut all, reader);
    }
}

/// Publishers that stop shortly before the end of a large message.
fn send_halves(node: &Node, stop: &Stop) {
    let (mut all, body) = (VecDeque::new(), vec![0; 15 * MIB]);
    for size in [15 * MIB, MIB / 2, 4 * MIB].into_iter().cycle() {
        let mut raw = Raw::handshake(&node.client, "PUB");
        let patience = Some(Duration::from_millis(100));
        raw.stream.set_write_timeout(patience).expect("above zero");
        raw.send(&[&[2][..], &(size as u64 + 1).to_be_bytes()].concat());
        // The node may not read all of it.
        let _ = raw.stream.write(&body[..size]);
        keep(&mut all, raw);
        if !stop.pace_harm(Duration::from_millis(400)) {
            return;
        }
    }
}
