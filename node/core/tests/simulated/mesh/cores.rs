//! Whole cores as the nodes of a simulated mesh.

use bytes::Bytes;
use zmesh_core::core::{ClientKind, ClientMessages, Core, Input, Segment, Turn};
use zmesh_core::mesh::{ClientId, Instance, Time, Topology};
use zmesh_core::output::Output;
use zmesh_core::wire::{self, Carried};

use super::{Edge, Ends, Machine, Mesh};
use crate::support::{span, spans};

impl Mesh<Core> {
    pub(crate) fn input(&mut self, node: u64, input: Input<'_>) {
        self.at(node, |it, now| it.handle(input, now));
    }

    /// Lets each node accept the links of the others, so that it sends acks.
    pub(crate) fn accept_links(&mut self) {
        for (from, to) in self.pairs() {
            self.input(to, Input::LinkAccepted(Instance(from)));
        }
    }

    /// Connects a client.
    pub(crate) fn open(&mut self, node: u64, client: ClientId, kind: ClientKind) {
        self.input(node, Input::ClientOpened(client, kind));
    }

    pub(crate) fn subscribe(&mut self, node: u64, client: ClientId, prefix: &[u8]) {
        let taken = self.at(node, |it, now| it.subscribe(client, prefix, now));
        taken.expect("far from the limit");
    }

    /// Delivers the acks from one node to another, and messages until `bytes` is used up.
    pub(crate) fn trickle(&mut self, (from, to): Ends, bytes: &mut isize) {
        while *bytes > 0
            && let Some(message) = self.at(from, |it, _| Machine::take_message(it, Instance(to)))
        {
            wire::encode_carried(&message, |slice| *bytes -= slice.len() as isize);
            self.hand_over(from, to, message);
        }
        *bytes = (*bytes).min(0);
        if let Some(ack) = self.take_ack(from, to) {
            self.at(to, |it, now| it.handle_ack(Instance(from), ack, now));
        }
    }

    /// Sends the messages in a buffer from a client to its node.
    pub(crate) fn send_chunk(&mut self, node: u64, client: ClientId, chunk: &Bytes) {
        self.at(node, |it, now| it.handle_frames(client, chunk, now));
    }
}

impl Machine for Core {
    type Message = Carried;

    fn poll_output(&mut self) -> Option<Output> {
        Self::poll_output(self)
    }

    fn next_deadline(&self) -> Option<Time> {
        Some(Self::next_deadline(self))
    }

    fn handle_timeout(&mut self, now: Time) {
        self.handle(Input::Timeout, now);
    }

    fn handle_topology(&mut self, topology: Topology, now: Time) {
        self.handle(Input::Topology(topology), now);
    }

    fn handle_new_link(&mut self, peer: Instance, now: Time) {
        self.handle(Input::LinkUp(peer), now);
    }

    /// The message is encoded and decoded, as on a link.
    fn take_message(&mut self, peer: Instance) -> Option<Carried> {
        let message = Self::take_message(self, peer, &mut Turn::default())?;
        let mut bytes = Vec::new();
        wire::encode_carried(&message, |slice| bytes.extend_from_slice(&slice));
        let chunk = Bytes::from(bytes);
        Some(wire::decode(&chunk, &span(&chunk)).expect("a node has encoded it"))
    }

    fn handle_message(&mut self, peer: Instance, message: Carried, now: Time) {
        Self::handle_message(self, peer, message, now).expect("a valid message");
    }

    fn take_ack(&mut self, peer: Instance) -> Option<Carried> {
        self.take_reply(peer)
    }

    fn handle_ack(&mut self, peer: Instance, ack: Carried, now: Time) {
        self.handle_reply(peer, ack, now).expect("a valid ack");
    }

    fn handle_pong(&mut self, peer: Instance, now: Time) {
        self.handle(Input::LinkHeard(peer), now);
        self.handle(Input::LinkAlive(peer), now);
    }
}

impl Edge for Core {
    /// All clients have one routing id, so any of them can resend an acked message.
    fn handle_frames(&mut self, client: ClientId, chunk: &Bytes, now: Time) {
        let messages = ClientMessages {
            identity: b"client",
            chunk,
            spans: &spans(chunk),
        };
        self.handle(Input::ClientSent(client, messages), now);
    }

    fn take_bytes(&mut self, client: ClientId, now: Time) -> Option<Bytes> {
        let segment = self.take_segment(client, now)?;
        if let Segment::Tasks(bytes) = &segment {
            self.handle(Input::TasksWritten(client, bytes.len()), now);
        }
        Some(segment.bytes().clone())
    }
}
