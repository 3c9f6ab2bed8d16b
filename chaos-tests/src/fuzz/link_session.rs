//! The forwarding core with three other nodes and a few clients, and with arbitrary input: links,
//! clients and members that come and go, and valid and invalid messages. It must never panic, must
//! count every message, and must be empty at the end.

mod examples;
mod messages;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use zmesh_core::core::Sessions;
use zmesh_core::mesh::{ClientId, Instance, LinkEvent, Mesh, Peer, Topology};
use zmesh_core::output::Output;
use zmesh_core::pubsub::Router;
use zmesh_core::wire::pubsub::{KnownMember, Message};
use zmesh_core::wire::sessions::Message::Begin;
use zmesh_core::wire::{
    self, Batch, Carried, Header, MessageSeq, PartitionId, SessionEpoch, SessionSeq, Stamp,
    StreamId, Trailing,
};
use zmesh_node::config::QueuePolicy;

pub use self::examples::examples;
pub(super) use self::messages::messages;
use self::messages::{acceptor_message, changes, spans, survives};
use super::link_message::{framed, message};
use super::router::{ME, START, conserves, drain, is_empty, ring, small};
use super::script::Script;
use super::topics::{PREFIXES, TOPICS, put_message};

/// Maximum number of steps. Longer scripts find nothing new.
const STEPS: usize = 300;

/// The other nodes. The last one is never in the ring.
const PEERS: [Instance; 4] = [Instance(2), Instance(3), Instance(4), Instance(5)];

/// Maximum number of clients.
const CLIENTS: usize = 4;

/// Longer than all time-outs of the core.
const FOREVER: Duration = Duration::from_secs(700);

#[derive(Default)]
struct Connection {
    dialed: bool,
    accepted: bool,
    /// The id of the session to it, and the last sequence number.
    sent: (u64, u64),
    /// The last sequence number that it sent, and whether its link is new.
    last_sent: u64,
}

struct Run {
    router: Router,
    sessions: Sessions,
    mesh: Mesh,
    now: Duration,
    peers: BTreeMap<Instance, Connection>,
    /// The connected clients. Ids are never used again.
    clients: [Option<ClientId>; CLIENTS],
    connected: u32,
    /// The next sequence number of each stream of each origin.
    next: BTreeMap<(Instance, StreamId), u64>,
}

/// Runs a script.
pub fn run(bytes: &[u8]) {
    let mut script = Script::new(bytes);
    let policies = QueuePolicy::ALL.map(|(_, policy)| policy);
    let mut run = Run {
        router: small(script.pick(&policies)),
        mesh: Mesh::new(ME),
        sessions: Sessions::new(usize::MAX),
        now: START,
        peers: PEERS.map(|peer| (peer, Connection::default())).into(),
        clients: [None; CLIENTS],
        connected: 0,
        next: BTreeMap::new(),
    };
    for _ in 0..STEPS {
        if script.is_over() {
            break;
        }
        run.step(&mut script);
        run.check();
    }
    run.end();
}

impl Run {
    fn step(&mut self, script: &mut Script) {
        match script.byte() {
            0..=89 => self.link(script),
            90..=129 => self.message(script),
            130..=149 => self.reply(script),
            150..=159 => self.raw(script),
            160..=189 => self.client(script),
            190..=209 => self.publish(script),
            210..=219 => self.topology(script.byte(), script.byte(), script.byte()),
            220..=229 => self.pass(Duration::from_millis(250)),
            230..=233 => self.pass(Duration::from_secs(script.byte().into())),
            234..=244 => {
                let slot = script.below(CLIENTS);
                self.take_segment(slot, script.byte() == 255);
            }
            245..=255 => {
                let peer = script.pick(&PEERS);
                self.take_messages(peer, script.byte());
            }
        }
    }

    /// Opens, closes, reads or writes a link.
    fn link(&mut self, script: &mut Script) {
        let (what, peer) = (script.below(8), script.pick(&PEERS));
        let (now, router) = (self.now, &mut self.router);
        let Some(link) = self.peers.get_mut(&peer) else {
            return;
        };
        match what {
            0 | 1 if !link.dialed => {
                link.dialed = true;
                self.feed_mesh(|it, now| it.handle_link(peer, LinkEvent::Up, now));
                self.router.handle_link_up(&mut self.sessions, peer, now);
            }
            2 if link.dialed => self.hang_up(peer, false),
            3 | 4 if !link.accepted => {
                link.accepted = true;
                let (epoch, next) = (1, link.last_sent + 1);
                self.feed_mesh(|it, now| it.handle_link(peer, LinkEvent::Accepted, now));
                self.router.handle_accepted(&mut self.sessions, peer, now);
                self.receive(
                    peer,
                    true,
                    Carried::Session(Begin {
                        epoch: SessionEpoch::new(epoch),
                        next: SessionSeq::new(next),
                    }),
                );
            }
            5 if link.accepted => self.hang_up(peer, true),
            6 if script.flag() => {
                self.feed_mesh(|it, now| it.handle_link(peer, LinkEvent::Refused, now));
                self.router.handle_refused(&mut self.sessions, peer, now);
            }
            6 => router.handle_link_alive(&mut self.sessions, peer, now),
            _ => self.take_messages(peer, 255),
        }
    }

    /// Takes messages for the links of a peer.
    fn take_messages(&mut self, peer: Instance, most: u8) {
        let Some(link) = self.peers.get_mut(&peer) else {
            return;
        };
        for _ in 0..most {
            let again = self.sessions.take_resend(peer, self.now);
            let message = again.or_else(|| self.router.take_message(&mut self.sessions, peer));
            let Some(message) = message else { break };
            assert!(link.dialed, "there is no link to {peer:?}");
            survives(&message);
            link.sent = match &*message {
                Carried::Session(Begin { epoch, next }) => (epoch.get(), next.get() - 1),
                _ => (link.sent.0, link.sent.1 + 1),
            };
        }
        for _ in 0..most {
            let Some(reply) = self.sessions.take_ack(peer, self.now) else {
                break;
            };
            survives(&Carried::Session(reply));
        }
    }

    /// Receives a message on a link that the peer dialed.
    fn message(&mut self, script: &mut Script) {
        let peer = script.pick(&PEERS);
        let message = self.dialer_message(peer, script);
        self.receive(peer, true, Carried::PubSub(message));
    }

    /// Receives a message on a link that this node dialed.
    fn reply(&mut self, script: &mut Script) {
        let peer = script.pick(&PEERS);
        let reply = acceptor_message(self.peers[&peer].sent, script);
        self.receive(peer, false, Carried::Session(reply));
    }

    /// Receives arbitrary bytes from a peer.
    fn raw(&mut self, script: &mut Script) {
        let (peer, dialer) = (script.pick(&PEERS), script.flag());
        let length = usize::from(script.byte());
        let chunk = framed(&mut Script::new(script.bytes(length)));
        let span = message(&chunk).expect("it was framed by the rules");
        match wire::decode(&chunk, &span) {
            Ok(message @ (Carried::Session(_) | Carried::Mesh(_) | Carried::PubSub(_))) => {
                self.receive(peer, dialer, message)
            }
            Ok(
                Carried::Request(_)
                | Carried::Queue(_)
                | Carried::Values(_)
                | Carried::Tunnel(_)
                | Carried::Edge(_),
            ) => {}
            Err(_) => self.hang_up(peer, dialer),
        }
    }

    /// Passes a message to the core. As in the node, the link closes if the message is invalid.
    fn receive(&mut self, peer: Instance, dialer: bool, message: Carried) {
        let Some(link) = self.peers.get_mut(&peer) else {
            return;
        };
        let (now, router) = (self.now, &mut self.router);
        let (sessions, mesh) = (&mut self.sessions, &self.mesh);
        let is_numbered = !matches!(message, Carried::Session(Begin { .. }));
        let handled = match dialer {
            true if link.accepted => {
                link.last_sent += u64::from(is_numbered);
                let slot = router.handle_sign_of_life(sessions, peer, now);
                slot.map_or(Ok(()), |slot| {
                    let arrival =
                        sessions.receive(slot, message, mesh, router.outputs_mut(), now)?;
                    router.handle_arrival(sessions, peer, slot, arrival)
                })
            }
            false if link.dialed => sessions.handle_ack(peer, &message, mesh, now).map(|ack| {
                if let Some(ack) = ack {
                    router.handle_ack(sessions, &ack, now);
                }
            }),
            _ => Ok(()),
        };
        if handled.is_err() {
            self.hang_up(peer, dialer);
        }
    }

    fn hang_up(&mut self, peer: Instance, dialer: bool) {
        let Some(link) = self.peers.get_mut(&peer) else {
            return;
        };
        if dialer && std::mem::take(&mut link.accepted) {
            self.feed_mesh(|it, now| it.handle_link(peer, LinkEvent::Closed, now));
            self.router.handle_accepted_closed(&mut self.sessions, peer);
        } else if !dialer && std::mem::take(&mut link.dialed) {
            self.feed_mesh(|it, now| it.handle_link(peer, LinkEvent::Down, now));
            self.router
                .handle_link_down(&mut self.sessions, peer, self.now);
        }
    }

    fn dialer_message(&mut self, peer: Instance, script: &mut Script) -> Message {
        match script.below(8) {
            0 => Message::Greeting {
                record: b"card".to_vec(),
                version: script.number(),
                knows: script.flag(),
                prefixes: Rc::new(changes(script).into_iter().map(|it| it.1).collect()),
                digest: Default::default(),
            },
            1 if script.byte() < 192 => Message::Interest {
                version: script.number(),
                changes: changes(script),
            },
            1 => Message::Pause {
                publishers: vec![script.byte().into()],
                is_full: script.flag(),
            },
            2 => {
                let count = usize::from(script.byte() & 3);
                let named = script.bytes(count);
                let members = named.iter().map(|byte| KnownMember {
                    instance: Instance(u64::from(byte & 7)),
                    record: b"card".to_vec(),
                    silent_ms: u32::from(*byte) * 100,
                });
                Message::Answer {
                    version: script.number(),
                    joined: script.flag(),
                    members: members.collect(),
                }
            }
            3..=5 => Message::Publish(
                self.batch(peer, script),
                Trailing(vec![Stamp::new(1), Stamp::new(u64::MAX)]),
            ),
            _ => {
                let origin = script.pick(&[ME, PEERS[0], PEERS[1], PEERS[2], PEERS[3]]);
                Message::Deliver(
                    self.batch(origin, script),
                    Trailing(vec![Stamp::new(u64::MAX), Stamp::new(1)]),
                )
            }
        }
    }

    /// Records with correct or wrong sequence numbers.
    fn batch(&mut self, origin: Instance, script: &mut Script) -> Batch {
        let (mut headers, mut body) = (Vec::new(), Vec::new());
        for _ in 0..=script.below(3) {
            let before = body.len();
            let topic = script.pick(&TOPICS);
            let traits = script.byte();
            let messages = u32::from(traits & 3);
            for _ in 0..messages {
                let another = if traits & 4 == 0 {
                    topic
                } else {
                    script.pick(&TOPICS)
                };
                put_message(&mut body, another, usize::from(traits >> 3 & 1), 30);
            }
            let stream = match traits & 8 {
                0 => StreamId::ordered(PartitionId::of_topic(topic)),
                _ => StreamId::DIRECT,
            };
            let next = self.next.entry((origin, stream)).or_insert(1);
            let mut header = Header {
                stream,
                publisher: script.byte().into(),
                first: MessageSeq::new(*next),
                count: messages.max(1),
                messages,
                length: (body.len() - before) as u32,
            };
            *next += u64::from(header.count);
            match traits >> 4 {
                8..=10 => header.first = MessageSeq::new(script.number()),
                11 => header.count = script.number() as u32,
                12 => header.messages = script.number() as u32,
                13 => header.length = script.number() as u32,
                14 => header.stream = StreamId::new(script.number() as u16),
                15 => body.truncate(body.len() - usize::from(!body.is_empty())),
                _ => {}
            }
            headers.push(header);
        }
        Batch::received(origin, headers, body.into())
    }

    fn client(&mut self, script: &mut Script) {
        let (what, slot) = (script.below(8), script.below(CLIENTS));
        let prefix = script.pick(&PREFIXES);
        let (now, router) = (self.now, &mut self.router);
        let Some(client) = self.clients[slot] else {
            self.connected += 1;
            let client = ClientId(self.connected);
            self.clients[slot] = Some(client);
            return router.handle_client_opened(client);
        };
        match what {
            0..=3 => {
                if router.handle_subscribe(client, prefix, now).is_err() {
                    self.close(client);
                }
            }
            4 | 5 => router.handle_unsubscribe(client, prefix),
            6 => self.close(client),
            _ => drop(router.may_read(client)),
        }
    }

    fn close(&mut self, client: ClientId) {
        let mut slots = self.clients.iter_mut();
        if let Some(slot) = slots.find(|slot| **slot == Some(client)) {
            *slot = None;
            self.router.handle_client_closed(client, self.now);
        }
    }

    fn publish(&mut self, script: &mut Script) {
        let Some(client) = self.clients[script.below(CLIENTS)] else {
            return;
        };
        if !self.router.may_read(client) {
            return;
        }
        let mut chunk = Vec::new();
        for _ in 0..=script.below(4) {
            let topic = script.pick(&TOPICS);
            put_message(&mut chunk, topic, script.below(3), script.below(256));
        }
        let spans = spans(&chunk);
        let chunk = Bytes::from(chunk);
        self.router
            .handle_publish(&mut self.sessions, client, &chunk, &spans, self.now);
    }

    fn take_segment(&mut self, slot: usize, breaks: bool) {
        let Some(client) = self.clients[slot] else {
            return;
        };
        let Some(segment) = self.router.take_segment(client, self.now) else {
            return;
        };
        let spans = spans(&segment.bytes);
        assert_eq!(
            spans.len(),
            segment.messages as usize,
            "as many as the segment declares"
        );
        if breaks {
            let messages = segment.messages.into();
            self.router.handle_unwritten(messages, segment.bytes.len());
            self.close(client);
        }
    }

    fn topology(&mut self, here: u8, gone: u8, owning: u8) {
        let among = |mask: u8| {
            let bits = PEERS
                .iter()
                .enumerate()
                .filter(move |(bit, _)| mask >> bit & 1 == 1);
            bits.map(|(_, peer)| *peer)
        };
        let peers = among(here).map(|instance| Peer {
            instance,
            record: Bytes::from_static(b"card"),
        });
        let topology = Topology {
            peers: peers.collect(),
            record: Bytes::from_static(b"card"),
            dead: among(gone & !here & 5).collect(),
            left: among(gone & !here & !5).collect(),
            ring: ring(owning.into()),
        };
        self.feed_mesh(|it, now| it.handle_topology(&topology, now));
        self.router
            .handle_topology(&mut self.sessions, topology, self.now);
    }

    /// Passes the time and an input to the mesh, and the mesh to the router, as a core does.
    fn feed_mesh(&mut self, input: impl FnOnce(&mut Mesh, Duration)) {
        let deadline = self.router.next_deadline();
        self.mesh.handle_deadline(deadline, self.now);
        input(&mut self.mesh, self.now);
        self.sessions.handle_mesh(&self.mesh);
        self.router.handle_mesh(&mut self.sessions, &self.mesh);
    }

    fn pass(&mut self, time: Duration) {
        self.now = (self.now + time).max(self.router.next_deadline());
        self.feed_mesh(Mesh::handle_timeout);
        self.router.handle_timeout(&mut self.sessions, self.now);
        assert!(
            self.router.next_deadline() > self.now,
            "its deadline is always due"
        );
    }

    fn check(&mut self) {
        let mut closing = Vec::new();
        drain(&mut self.router, |output| {
            if let Output::CloseClient(client) = output {
                closing.push(client);
            }
        });
        closing.into_iter().for_each(|client| self.close(client));
        assert_eq!(self.router.stats().unaccounted(), [0; 3]);
        drain(&mut self.router, drop);
        conserves(&self.router, self.clients.iter().flatten());
    }

    /// Disconnects all clients and nodes.
    fn end(&mut self) {
        for peer in PEERS {
            self.hang_up(peer, true);
            self.hang_up(peer, false);
        }
        for client in self.clients.into_iter().flatten() {
            self.close(client);
        }
        self.topology(0, 0xFF, 1);
        self.check();
        // Use short steps, because a long one would count as a pause of this node.
        for _ in 0..100 {
            self.pass(Duration::from_millis(250));
        }
        for _ in 0..3 {
            self.pass(FOREVER);
            self.check();
        }
        is_empty(&self.router, &self.sessions);
    }
}
