//! Links between the nodes. They deliver messages in order, and lose the messages in flight when
//! they break.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use zmesh_node::forward::{BadMessage, Batch, Instance, Message, Router, Time};
use zmesh_node::link::wire::Carried;

use super::world::{NODES, World};

/// Maximum number of messages in flight in one direction.
const ROOM: usize = 4;

/// Interval of the heartbeats.
const PING_EVERY: Duration = Duration::from_secs(1);

/// The link from one node to another.
#[derive(Debug)]
pub(crate) struct Link {
    messages: VecDeque<Message>,
    replies: VecDeque<Message>,
    next_ping: Time,
    /// Whether neither side has sent anything recently.
    pub(crate) is_idle: bool,
}

/// The node that dials a link, and its peer.
type Ends = (Instance, Instance);

impl World {
    /// Prevents a link from one node to another until this time.
    pub(crate) fn cut(&mut self, ends: Ends, until: Time) {
        self.cuts.insert(ends, until);
        self.break_link(ends);
    }

    /// Prevents all links between a node and these others until this time.
    pub(crate) fn cut_off(&mut self, node: Instance, others: &[Instance], until: Time) {
        for other in others {
            self.cut((node, *other), until);
            self.cut((*other, node), until);
        }
    }

    pub(crate) fn break_link(&mut self, (from, to): Ends) {
        if self.links.remove(&(from, to)).is_some() {
            self.input(from, |router, now| router.handle_link_down(to, now));
            self.input(to, |router, _| router.handle_accepted_closed(from));
        }
    }

    pub(crate) fn move_links(&mut self) {
        for from in self.nodes() {
            for to in NODES {
                if let Some(mut link) = self.links.remove(&(from, to)) {
                    self.carry((from, to), &mut link);
                    self.links.insert((from, to), link);
                } else if from != to {
                    self.dial((from, to));
                }
            }
        }
    }

    fn dial(&mut self, (from, to): Ends) {
        let now = self.now;
        let is_cut = self.cuts.get(&(from, to)).is_some_and(|until| *until > now);
        if is_cut {
            return;
        }
        if !self.processes.contains_key(&to) {
            return self.input(from, |router, now| router.handle_refused(to, now));
        }
        let link = Link {
            messages: VecDeque::new(),
            replies: VecDeque::new(),
            next_ping: now,
            is_idle: false,
        };
        self.links.insert((from, to), link);
        self.input(to, |router, now| router.handle_accepted(from, now));
        self.input(from, |router, now| router.handle_link_up(to, now));
    }

    /// Delivers the messages in flight, and sends more.
    fn carry(&mut self, (from, to): Ends, link: &mut Link) {
        link.is_idle = link.messages.is_empty() && link.replies.is_empty();
        for message in link.messages.drain(..).map(arrived) {
            let message = Carried::Core(message);
            let taken = self.input(to, |it, now| it.handle_message(from, message, now));
            self.note_refused(taken.err());
        }
        for reply in link.replies.drain(..) {
            let taken = self.input(from, |it, now| it.handle_reply(to, reply, now));
            self.note_refused(taken.err());
        }
        if link.next_ping <= self.now {
            link.next_ping = self.now + PING_EVERY;
            self.input(from, |router, now| router.handle_link_alive(to, now));
        }
        let next =
            |router: &mut Router, _| router.take_resend(to).or_else(|| router.take_message(to));
        while link.messages.len() < ROOM
            && let Some(message) = self.input(from, next)
        {
            let Carried::Core(message) = &*message else {
                panic!("there are no requests and tasks here");
            };
            link.messages.push_back(message.clone());
        }
        let reply = self.input(to, |router, _| router.take_reply(from));
        link.replies.extend(reply.filter(|_| !self.loses_acks));
        link.is_idle &= link.messages.is_empty() && link.replies.is_empty();
    }

    fn note_refused(&mut self, error: Option<BadMessage>) {
        self.violations.extend(error.map(|error| error.to_string()));
    }
}

/// A message as the peer decodes it, in one buffer.
fn arrived(message: Message) -> Message {
    let flat = |batch: Batch| {
        let body = Bytes::from(batch.body.concat());
        Batch::received(batch.origin, batch.headers, body)
    };
    match message {
        Message::Publish(batch) => Message::Publish(flat(batch)),
        Message::Deliver(batch) => Message::Deliver(flat(batch)),
        other => other,
    }
}
