//! Request/reply at one node with arbitrary input of its clients and of other nodes. All its output
//! must be valid, and no request may remain after its deadline.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::mesh::{ClientId, Instance, Mesh, Peer, Time, Topology};
use zmesh_core::output::{Inner, Output};
use zmesh_core::services::{Limits, Services};
use zmesh_core::settings::{ServiceRule, TopicRule};
use zmesh_core::wire::services::{Message, Registration};
use zmesh_core::wire::values::{Fetch, Page};
use zmesh_core::wire::{Batch, Carried, Head, PartitionSet, decode, encode_head};
use zmesh_node::zmtp::frames::{FrameLimits, Item, item_at, put_header};

use super::link_message::{framed, message, recorded_steps};
use super::router::ring;
use super::script::Script;

const ME: Instance = Instance(1);
const PEERS: [Instance; 2] = [Instance(2), Instance(3)];
const CLIENTS: u32 = 3;
/// Maximum number of steps.
const STEPS: usize = 300;
const FRAMES: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 64,
};

/// Frames that clients often send.
const COMMON_FRAMES: [&[u8]; 31] = [
    b"",
    b"$zmesh.serve",
    b"$zmesh.unserve",
    b"$zmesh.request",
    b"$zmesh.error",
    b"risk",
    b"prices",
    b"0",
    b"1",
    b"10000",
    b"0000000000000001-1",
    b"0000000000000002-1",
    b"MDPC01",
    b"MDPC02",
    b"MDPW01",
    b"MDPW02",
    &[1],
    &[3],
    &[4],
    b"mmi.service",
    b"$zmesh.get",
    b"$zmesh.get-topic",
    b"$zmesh.request-within",
    b"$zmesh.read",
    b"now",
    b"$zmesh.request-all",
    b"$zmesh.fail-request",
    b"$zmesh.timeout",
    b"$zmesh.withdraw",
    b"$zmesh.expired",
    b"deadlines",
];

struct Trial<'a> {
    script: Script<'a>,
    services: Services,
    mesh: Mesh,
    open: HashSet<u32>,
    here: HashSet<Instance>,
    now: Time,
}

/// Runs a script.
pub fn run(bytes: &[u8]) {
    zmesh_core::invariants::enable();

    let mut trial = Trial {
        script: Script::new(bytes),
        services: Services::new(ME, Limits::default()),
        mesh: Mesh::new(ME),
        open: HashSet::new(),
        here: HashSet::new(),
        now: Duration::from_secs(60),
    };
    let rule = ServiceRule {
        idempotent: true,
        breaker: 2,
        ..ServiceRule::named("risk")
    };
    trial.services.handle_rules(&[rule]);
    let kept = TopicRule {
        keep: 1,
        ..TopicRule::new("")
    };
    trial.services.handle_topic_rules(&[kept]);
    trial.send_topology();
    for _ in 0..STEPS {
        if trial.script.is_over() {
            break;
        }
        trial.step();
        trial.drain();
    }
    trial.end();
}

impl Trial<'_> {
    fn step(&mut self) {
        match self.script.below(8) {
            0..=2 => self.client_sends(),
            3 => self.peer_sends(),
            4 => {
                let client = 1 + self.script.below(CLIENTS as usize) as u32;
                if self.open.remove(&client) {
                    self.services
                        .handle_client_closed(ClientId(client), self.now);
                } else {
                    self.open.insert(client);
                    match client % 2 {
                        0 => self.services.handle_req_opened(ClientId(client)),
                        _ => self.services.handle_client_opened(ClientId(client)),
                    }
                }
            }
            5 => {
                let peer = self.script.pick(&PEERS);
                if !self.here.remove(&peer) {
                    self.here.insert(peer);
                }
                self.send_topology();
            }
            6 => {
                let peer = self.script.pick(&PEERS);
                self.services.handle_link_up(peer, self.now);
            }
            _ => {
                let time = self.script.number() % 3000;
                self.pass(Duration::from_millis(time));
            }
        }
    }

    fn send_topology(&mut self) {
        let mut nodes: Vec<Instance> = self.here.iter().copied().chain([ME]).collect();
        nodes.sort_unstable();
        let ring = ring(nodes.iter().map(|node| 1usize << (node.0 - 1)).sum());
        let others = nodes.into_iter().filter(|it| *it != ME);
        let peers = others.map(|instance| Peer {
            instance,
            record: Bytes::new(),
        });
        let topology = Topology {
            record: Bytes::new(),
            peers: peers.collect(),
            dead: HashSet::new(),
            left: HashSet::new(),
            ring,
        };
        self.mesh.handle_topology(&topology, self.now);
        self.services.handle_mesh(&self.mesh, self.now);
    }

    fn client_sends(&mut self) {
        let client = ClientId(1 + self.script.below(CLIENTS as usize) as u32);
        let frames = 1 + self.script.below(6);
        let mut bytes = Vec::new();
        for index in 0..frames {
            let frame = match COMMON_FRAMES.get(self.script.below(COMMON_FRAMES.len() + 2)) {
                Some(frame) => *frame,
                None => {
                    let length = self.script.number() % 300;
                    self.script.bytes(length as usize)
                }
            };
            put_header(&mut bytes, index + 1 < frames, frame.len());
            bytes.extend_from_slice(frame);
        }
        let chunk = Bytes::from(bytes);
        let Ok(Item::Message(span)) = item_at(&chunk, 0, FRAMES) else {
            panic!("it was framed by the rules")
        };
        if self.open.contains(&client.0) {
            self.services
                .handle_client_message(client, &chunk, &span, self.now);
        }
    }

    fn peer_sends(&mut self) {
        let peer = self.script.pick(&PEERS);
        let length = usize::from(self.script.byte());
        let chunk = framed(&mut Script::new(self.script.bytes(length)));
        let span = message(&chunk).expect("it was framed by the rules");
        if let Ok(Carried::Request(message)) = decode(&chunk, &span) {
            self.services.handle_message(peer, message, self.now);
        }
    }

    fn pass(&mut self, time: Time) {
        self.now += time;
        if self
            .services
            .next_deadline()
            .is_some_and(|at| at <= self.now)
        {
            self.services.handle_timeout(self.now);
            let next = self.services.next_deadline();
            assert!(
                next.is_none_or(|at| at > self.now),
                "a timer that never ends"
            );
        }
    }

    fn drain(&mut self) {
        while let Some(output) = self.services.poll_output() {
            match output {
                Output::Link(peer) => while self.services.take_message(peer).is_some() {},
                Output::Client(client) => {
                    while let Some(bytes) = self.services.take_segment(client) {
                        whole(&bytes);
                    }
                }
                Output::CloseClient(client) => panic!("{client:?} reads everything"),
                Output::Inner(Inner::Fetch(ME, fetch)) => self.answer(fetch),
                _ => {}
            }
        }
        let stats = self.services.stats();
        assert!(stats.workers <= self.open.len());
    }

    /// Answers a request for kept messages, of which there are none.
    fn answer(&mut self, fetch: Fetch) {
        let page = Page {
            id: fetch.id,
            partitions: fetch.partitions,
            more: false,
            batch: Batch::received(ME, Vec::new(), Bytes::new()),
            heard: Vec::new(),
            pruned: Default::default(),
            stamps: Default::default(),
            is_complete: Default::default(),
        };
        let stale = PartitionSet::default();
        self.services.handle_page(ME, &page, &stale, self.now);
    }

    fn end(&mut self) {
        // A read from a cursor has the longest deadline.
        self.pass(Duration::from_secs(9));
        self.drain();
        let stats = self.services.stats();
        assert_eq!(stats.in_flight, 0, "its time is up");
        for client in std::mem::take(&mut self.open) {
            self.services
                .handle_client_closed(ClientId(client), self.now);
        }
        self.drain();
        assert_eq!(self.services.stats().workers, 0);
    }
}

/// Checks that the output for a client consists of complete messages.
fn whole(bytes: &[u8]) {
    let mut at = 0;
    while at < bytes.len() {
        match item_at(bytes, at, FRAMES) {
            Ok(Item::Message(span)) => at = span.end as usize,
            other => panic!("{other:?} at {at} of {bytes:?}"),
        }
    }
}

/// A worker and a requester at this node, a worker that disconnects, and other nodes that send
/// messages.
pub fn examples() -> Vec<Vec<u8>> {
    let serve = [0, 0, 2, 1, 5, 8];
    let ask = [0, 1, 1, 5, 6];
    let answer = [0, 0, 1, 10, 8];
    let open = [4, 0, 4, 1];
    let mut served = open.to_vec();
    served.extend(serve);
    served.extend(ask);
    served.extend(answer);
    let mut lost = open.to_vec();
    lost.extend(serve);
    lost.extend(ask);
    lost.extend([4, 0, 7, 200]);
    let mut mesh = vec![5, 0, 6, 0, 5, 1, 6, 1];
    mesh.extend(open);
    mesh.extend(serve);
    let registration = Registration {
        service: Bytes::from_static(b"risk"),
        worker: ClientId(7),
        credit: 1,
        room: 1,
    };
    let registration = encode_head(&Head::Request(Message::Registration(registration)), false);
    // A script contains the length of a short frame, but not its flags.
    let registration = &registration[1..];
    mesh.extend([3, 0, registration.len() as u8]);
    mesh.extend(registration);
    mesh.extend(ask);

    let mut examples = vec![served, lost, [&mesh[..], &[5, 0, 7, 247]].concat()];
    for step in recorded_steps(|message| matches!(message, Carried::Request(_))) {
        examples.push([&mesh[..], &[3, 0], &step].concat());
    }
    // A request with a deadline, a read from a cursor, a request to all, and a failure.
    for frames in [[22, 8, 5, 9], [23, 8, 6, 24], [25, 8, 5, 6], [26, 10, 6, 6]] {
        examples.push([&mesh[..], &[0, 0, 3], &frames].concat());
    }
    examples
}
