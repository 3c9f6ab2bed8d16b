//! Published messages that wait for the link to a peer.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use super::Instance;
use super::batch::{Batch, Header};
use super::catching_up::Page;
use super::flight::{Flight, Tally};
use super::message::Message;
use super::parts::{self, PART_BYTES, Part};
use super::session::OnAck;

/// Batches in the order in which they will be sent.
#[derive(Debug, Default)]
pub(crate) struct Outgoing(VecDeque<Waiting>);

#[derive(Debug)]
struct Waiting {
    batch: Batch,
    kind: Kind,
    tally: Tally,
    /// The unsent parts of a large batch.
    parts: VecDeque<Part>,
}

/// What the peer does with a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// It matches the messages, as the owner of their topics.
    Publish,
    /// It delivers them to its clients.
    Deliver,
    /// It delivers these kept messages to a new subscriber.
    Page(Page),
}

impl Waiting {
    fn message(&self) -> Message {
        match &self.kind {
            Kind::Publish => Message::Publish(self.batch.clone()),
            Kind::Deliver => Message::Deliver(self.batch.clone()),
            Kind::Page(page) => Message::Page(page.clone()),
        }
    }

    /// Bytes of its messages.
    fn bytes(&self) -> usize {
        match &self.kind {
            Kind::Page(page) => page.batch.bytes(),
            _ => self.batch.bytes(),
        }
    }
}

impl Outgoing {
    /// Adds messages to the last batch if they have the same kind and origin, otherwise to a new
    /// one. Without a flight, the peer will match them as their owner.
    pub(crate) fn add(
        &mut self,
        flight: Option<&Rc<Flight>>,
        tally: Tally,
        (origin, header): (Instance, Header),
        (chunk, ranges): (&Bytes, &[Range<usize>]),
    ) {
        let kind = match flight {
            None => Kind::Publish,
            Some(_) => Kind::Deliver,
        };
        let joins = self.0.back().is_some_and(|it| {
            let is_alike = (it.tally.parked, it.tally.excused) == (tally.parked, tally.excused);
            is_alike && it.kind == kind && it.batch.origin == origin && it.batch.has_room()
        });
        if !joins {
            self.close_batch(chunk);
            self.0.push_back(Waiting {
                batch: Batch::new(origin),
                kind,
                tally,
                parts: VecDeque::new(),
            });
        }
        let Some(last) = self.0.back_mut() else {
            return;
        };
        last.batch.add(header, chunk, ranges);
        if let Some(flight) = flight {
            last.tally.add(flight, header.messages, header.length);
        }
    }

    /// Adds kept messages.
    pub(crate) fn add_page(&mut self, page: Page) {
        self.0.push_back(Waiting {
            batch: Batch::new(page.batch.origin),
            kind: Kind::Page(page),
            tally: Tally::default(),
            parts: VecDeque::new(),
        });
    }

    /// Ends the open range of the last batch.
    pub(crate) fn close_batch(&mut self, chunk: &Bytes) {
        if let Some(last) = self.0.back_mut() {
            last.batch.close(chunk);
        }
    }

    /// The next batch for the link, or a part of it.
    pub(crate) fn take(&mut self) -> Option<(Message, OnAck)> {
        if let Some(part) = self.take_part() {
            return Some((Message::Part(part), OnAck::Other));
        }
        let first = self.0.pop_front()?;
        let on_ack = match first.kind {
            Kind::Deliver => OnAck::Published(first.tally),
            Kind::Publish | Kind::Page(_) => OnAck::Other,
        };
        let message = match (first.parts.into_iter().next(), first.kind) {
            (Some(last), _) => Message::Part(last),
            (None, Kind::Publish) => Message::Publish(first.batch),
            (None, Kind::Deliver) => Message::Deliver(first.batch),
            (None, Kind::Page(page)) => Message::Page(page),
        };
        Some((message, on_ack))
    }

    /// The next part of the first batch, except the last one.
    fn take_part(&mut self) -> Option<Part> {
        let first = self.0.front_mut()?;
        if first.parts.is_empty() && first.bytes() > PART_BYTES {
            first.parts = parts::cut(&first.message());
        }
        (first.parts.len() > 1).then(|| first.parts.pop_front())?
    }

    /// Drops all batches. Returns the messages for the peer's clients.
    pub(crate) fn end(&mut self) -> impl Iterator<Item = (Vec<Bytes>, Tally)> {
        let published = self.0.drain(..).filter(|it| it.kind == Kind::Deliver);
        published.map(|it| (it.batch.body, it.tally))
    }

    pub(crate) fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.0.iter().map(|it| &it.tally)
    }

    /// The tallies of batches for the peer's clients.
    pub(crate) fn tallies_mut(&mut self) -> impl Iterator<Item = &mut Tally> {
        let published = self.0.iter_mut().filter(|it| it.kind == Kind::Deliver);
        published.map(|it| &mut it.tally)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(Waiting::bytes).sum()
    }

    /// Copies all batches out of their buffers.
    pub(crate) fn compact(&mut self) {
        self.0.iter_mut().for_each(|it| it.batch.compact());
    }
}
