//! The messages of tunnels that wait for the link to one peer.

use std::collections::{BTreeMap, VecDeque};

use super::window::Window;
use crate::mesh::Time;
use crate::peers::Epochs;
use crate::wire::Carried;
use crate::wire::tunnels::{Message, TunnelEnd};

/// The tunnel messages that wait to be sent to one peer.
///
/// Invariant: the connections take turns in sending data. Only a `Credit` message overtakes queued
/// data of its own connection.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Identifies the current sessions to and from the peer. A change means that a session has
    /// ended, so tunnel data may be lost.
    epochs: Epochs,
    urgent: VecDeque<Message>,
    /// The waiting data of each connection, followed by its `End` or `Close`.
    queues: BTreeMap<TunnelEnd, VecDeque<Message>>,
    next_end: TunnelEnd,
    window: Window,
    has_had_turn: bool,
}

impl Outbox {
    /// Stores the numbers that identify the sessions to and from the peer. Returns whether they
    /// have changed, which means that tunnel data may be lost.
    pub(super) fn change_epochs(&mut self, epochs: Epochs) -> bool {
        std::mem::replace(&mut self.epochs, epochs) != epochs
    }

    pub(super) fn has_data_of(&self, end: TunnelEnd) -> bool {
        self.queues.contains_key(&end)
    }

    /// Whether all tunnel messages for the peer are sent and acked.
    pub(super) fn is_empty(&self) -> bool {
        self.urgent.is_empty() && self.queues.is_empty() && self.window.is_empty()
    }

    pub(super) fn push(&mut self, message: Message) {
        let queue = match message {
            Message::Data(end, _) => self.queues.entry(end).or_default(),
            Message::End(end) | Message::Close(end, _) => {
                self.queues.get_mut(&end).unwrap_or(&mut self.urgent)
            }
            Message::Open(..) | Message::Credit(..) => &mut self.urgent,
        };
        queue.push_back(message);
    }

    /// Whether tunnel messages go before other messages in the next write to the link. They do if
    /// the previous write had no tunnel message.
    pub(super) fn begin_turn(&mut self) -> bool {
        !std::mem::take(&mut self.has_had_turn)
    }

    pub(super) fn take(&mut self, now: Time) -> Option<Message> {
        let message = self.urgent.pop_front().or_else(|| self.take_piece())?;
        self.window
            .add(message.body().map_or(0, |it| it.len()), now);
        self.has_had_turn = true;
        Some(message)
    }

    /// Updates the congestion window after an ack from the peer. Returns whether queued tunnel data
    /// can be sent now.
    pub(super) fn handle_ack<'a>(
        &mut self,
        unacked: impl Iterator<Item = &'a Carried>,
        now: Time,
    ) -> bool {
        if !self.window.is_empty() {
            self.window.handle_ack(unacked, now);
        }
        !self.queues.is_empty() && self.window.piece_bytes().is_some()
    }

    fn take_piece(&mut self) -> Option<Message> {
        let max_bytes = self.window.piece_bytes()?;
        let mut turns = self.queues.range(self.next_end..).chain(&self.queues);
        let (&end, _) = turns.next()?;
        self.next_end = end.wrapping_next();
        let queue = self.queues.get_mut(&end)?;
        let message = match queue.front_mut()? {
            Message::Data(_, body) if body.len() > max_bytes => {
                Message::Data(end, body.0.split_to(max_bytes).into())
            }
            _ => queue.pop_front()?,
        };
        if queue.is_empty() {
            self.queues.remove(&end);
        }
        Some(message)
    }
}
