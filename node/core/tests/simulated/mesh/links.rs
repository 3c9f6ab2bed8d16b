//! Links between whole cores. They deliver messages in order one step later, and lose the messages
//! in flight when they break.

use zmesh_core::core::{Core, Input};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::wire::Carried;

use super::{Ends, Machine, Mesh};

/// Maximum number of messages in flight in one direction.
const ROOM: u32 = 4;

/// Interval of the heartbeats.
const PING_EVERY: Time = Time::from_secs(1);

/// The state of a link that is up.
#[derive(Default)]
pub(super) struct Connection {
    /// The ack in flight to the node that dialed.
    ack: Option<Carried>,
    next_ping: Time,
    /// Whether neither side has sent anything recently.
    is_idle: bool,
}

impl Mesh<Core> {
    /// Prevents a link from one node to another until this time.
    pub(crate) fn cut(&mut self, ends: Ends, until: Time) {
        self.cuts.insert(ends, until);
        self.break_link(ends);
    }

    /// Prevents all links between a node and these others until this time.
    pub(crate) fn cut_off(&mut self, node: u64, others: &[u64], until: Time) {
        for other in others {
            self.cut((node, *other), until);
            self.cut((*other, node), until);
        }
    }

    /// Ends a process and its links. The views of the other nodes do not change.
    pub(crate) fn crash(&mut self, node: u64) {
        for other in self.ids() {
            self.break_link((node, other));
            self.break_link((other, node));
        }
        self.nodes.remove(&node);
        self.links.retain(|(from, _), _| *from != node);
        self.outputs.retain(|(at, _)| *at != node);
    }

    fn break_link(&mut self, (from, to): Ends) {
        if self.connections.remove(&(from, to)).is_some() {
            self.links.remove(&(from, to));
            self.input(from, Input::LinkDown(Instance(to)));
            self.input(to, Input::LinkClosed(Instance(from)));
        }
    }

    pub(crate) fn is_up(&self, ends: Ends) -> bool {
        self.connections.contains_key(&ends)
    }

    /// Whether a link is up and idle.
    pub(crate) fn is_idle(&self, ends: Ends) -> bool {
        self.connections.get(&ends).is_some_and(|it| it.is_idle)
    }

    /// Simulates one step of the links that are up, and dials the others.
    pub(crate) fn move_links(&mut self) {
        for from in self.ids() {
            for to in (1..self.next_node).filter(|to| *to != from) {
                match self.connections.remove(&(from, to)) {
                    Some(connection) => self.move_link((from, to), connection),
                    None => self.dial((from, to)),
                }
            }
        }
    }

    fn dial(&mut self, (from, to): Ends) {
        if self.cuts.get(&(from, to)) > Some(&self.now) {
            return;
        }
        if !self.nodes.contains_key(&to) {
            return self.input(from, Input::LinkRefused(Instance(to)));
        }
        self.connections.insert((from, to), Connection::default());
        self.input(to, Input::LinkAccepted(Instance(from)));
        self.link(from, to);
    }

    /// Delivers the messages in flight, and sends more.
    fn move_link(&mut self, (from, to): Ends, mut connection: Connection) {
        let mut is_idle = true;
        while let Some(message) = self.next_in_flight(from, to) {
            is_idle = false;
            self.hand_over(from, to, message);
        }
        if let Some(ack) = connection.ack.take() {
            is_idle = false;
            self.at(from, |it, now| it.handle_ack(Instance(to), ack, now));
        }
        if connection.next_ping <= self.now {
            connection.next_ping = self.now + PING_EVERY;
            self.at(from, |it, now| it.handle_pong(Instance(to), now));
        }
        is_idle &= self.load(from, to, ROOM) == 0;
        connection.ack = self.take_ack(to, from);
        connection.is_idle = is_idle && connection.ack.is_none();
        self.connections.insert((from, to), connection);
    }
}
