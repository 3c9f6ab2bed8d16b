//! Reads the links of a subscription in the order of their terms.
//!
//! A *term* is a period in which one node delivers. The node sends a mark at its start and at its
//! end. The messages of a later term wait until the earlier term has ended, by its mark or with its
//! connection. Otherwise an older value could be read last. Nodes of 0.2.0 send no marks, so their
//! terms begin with their first message.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::timeout;

use super::TERM;
use super::feed::{Feed, Item};
use super::reconciler::Source;
use crate::link::{Batch, Link, Protocol, State};
use crate::{Error, Frames, Result};

/// How long later terms wait for a silent node that has not ended its term.
const SILENT_TICKS: u32 = 3;
/// How long a ready subscription waits for nodes that neither answer nor refuse.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(1);

/// Invariant: `batch` is the rest of a batch of the `current` link.
#[derive(Debug)]
pub(super) struct Terms {
    cursors: Vec<Cursor>,
    current: usize,
    batch: Batch,
    /// The connection of the last message.
    connection: u64,
    highest: u64,
}

/// How far a link has been read.
#[derive(Debug)]
struct Cursor {
    link: Link<Feed>,
    /// The link's next message, and the rest of that message's batch.
    head: Option<Frames>,
    rest: Batch,
    term: Option<Term>,
}

#[derive(Debug)]
struct Term {
    number: u64,
    is_marked: bool,
    /// The link's tick count when later terms last checked on this term.
    awaited_since: Option<u32>,
    /// How many ticks later terms have waited for this term so far.
    waited: u32,
}

impl Terms {
    /// Merges the messages of these links, in the order of their terms.
    pub(super) fn new(links: impl IntoIterator<Item = Link<Feed>>) -> Self {
        let cursor = |link| Cursor {
            link,
            head: None,
            rest: Batch::default(),
            term: None,
        };
        Self {
            cursors: links.into_iter().map(cursor).collect(),
            current: 0,
            batch: Batch::default(),
            connection: 0,
            highest: 0,
        }
    }

    /// The next message or notice. Until the subscription `is_ready`, a single refusal is an error
    /// if no other node answers.
    #[inline]
    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        is_ready: bool,
    ) -> Poll<Result<Frames>> {
        match self.batch.next() {
            Some(frames) => Poll::Ready(Ok(frames)),
            None => self.poll_turn(context, is_ready),
        }
    }

    /// Starts or ends the current link's term. Call this if the last message was a mark.
    pub(super) fn handle_mark(&mut self, mark: &Frames) {
        let cursor = &mut self.cursors[self.current];
        cursor.rest = std::mem::take(&mut self.batch);
        cursor.term = Term::from_mark(mark, &mut self.highest);
    }

    /// Where the last message is from.
    pub(super) fn source(&self) -> Source {
        let term = self.cursors[self.current].term.as_ref();
        Source {
            link: self.current,
            connection: self.connection,
            term: term.map_or(0, |it| it.number),
        }
    }

    /// Calls `with` with the link that brought the last message, and the number of its connection.
    pub(super) fn with_current<T>(&self, with: impl FnOnce(&mut State<Feed>, u64) -> T) -> T {
        with(&mut self.cursors[self.current].link.lock(), self.connection)
    }

    /// Called when the last message has confirmed the end of a drain. With several links, this
    /// counts for all of them, because only one link delivers.
    pub(super) fn note_drained(&self) {
        let connection = (self.cursors.len() == 1).then_some(self.connection);
        for cursor in &self.cursors {
            cursor.link.lock().protocol.note_confirmed(connection);
        }
    }

    pub(super) fn drain(&self, drain_messages: &[Frames]) {
        for cursor in &self.cursors {
            let state = &mut *cursor.link.lock();
            let outboxes = state.outbox.iter_mut().chain(&mut state.retired);
            state.protocol.drain(drain_messages, outboxes);
        }
    }

    /// Waits until the other nodes have read the subscription, or have failed.
    pub(super) async fn await_standbys(&self) {
        let all = async {
            for index in (0..self.cursors.len()).filter(|it| *it != self.current) {
                let is_known = self.cursors[index].link.wait_until(|state| {
                    let is_done =
                        state.has_failed() || (state.outbox.is_some() && state.confirm_all());
                    is_done.then_some(())
                });
                is_known.await;
            }
        };
        // A node that hangs gets the subscription when it continues.
        let _ = timeout(STANDBY_TIMEOUT, all).await;
    }

    /// Switches to the link whose next message has the lowest term, and returns that message. Waits
    /// until all links have passed the earlier terms.
    fn poll_turn(&mut self, context: &mut Context<'_>, is_ready: bool) -> Poll<Result<Frames>> {
        self.batch = Batch::default();
        for cursor in &mut self.cursors {
            cursor.advance(context, &mut self.highest);
        }

        let Some((number, index)) = self
            .cursors
            .iter()
            .enumerate()
            .filter(|(_, it)| it.head.is_some())
            .filter_map(|(index, it)| Some((it.term.as_ref()?.number, index)))
            .min()
        else {
            return self.poll_end(is_ready).map(Err);
        };

        for cursor in &mut self.cursors {
            ready!(cursor.poll_passed(number));
        }
        let cursor = &mut self.cursors[index];
        self.current = index;
        self.connection = cursor.rest.connection();
        self.batch = std::mem::take(&mut cursor.rest);

        let head = cursor.head.take().expect("it was chosen for its head");
        for cursor in &self.cursors {
            cursor.link.lock().protocol.note_read();
        }
        Poll::Ready(Ok(head))
    }

    /// Called when no link has a message. Returns `Ready` if no message will ever come.
    fn poll_end(&mut self, is_ready: bool) -> Poll<Error> {
        let mut failure = None;
        let mut may_deliver = false;
        let mut is_drained = true;
        for cursor in &self.cursors {
            let state = cursor.link.lock();
            is_drained &= state.protocol.is_drained();
            match state.protocol.refusal.clone().or(state.check().err()) {
                // A message has arrived since the link was found empty, and has woken the reader.
                _ if !state.protocol.is_empty() => may_deliver = true,
                Some(error) => failure = Some(error),
                None => may_deliver |= is_ready || !state.has_failed(),
            }
        }

        if is_drained {
            self.cursors.clear();
            return Poll::Ready(Error::closed());
        }
        match failure {
            Some(error) if !may_deliver => Poll::Ready(error),
            _ => Poll::Pending,
        }
    }
}

impl Cursor {
    /// Finds the link's next message, and the term that the message belongs to.
    fn advance(&mut self, context: &Context<'_>, highest: &mut u64) {
        while self.head.is_none() {
            match self.rest.next() {
                Some(mark) if mark.at(0) == TERM => self.term = Term::from_mark(&mark, highest),
                Some(frames) => {
                    self.head = Some(frames);
                    let term = self.term.get_or_insert_with(|| Term::unmarked(highest));
                    term.awaited_since = None;
                }
                None => match self.pop(context) {
                    Some(Item::Batch(batch)) => self.rest = batch,
                    Some(Item::End) => self.term = None,
                    None => return self.rest = Batch::default(),
                },
            }
        }
    }

    fn pop(&self, context: &Context<'_>) -> Option<Item> {
        let mut state = self.link.lock();
        if !state.protocol.has_room() {
            state.wake();
        }
        let item = state.protocol.pop();
        if item.is_none() {
            state.protocol.reader.clone_from(context.waker());
        }
        item
    }

    /// Returns `Ready` if the term with this number need not wait for this link.
    fn poll_passed(&mut self, number: u64) -> Poll<()> {
        let Some(term) = self.term.as_mut().filter(|it| it.number < number) else {
            return Poll::Ready(());
        };
        if term.waited < SILENT_TICKS {
            let now = self.link.lock().protocol.await_tick();
            let since = term.awaited_since.replace(now).unwrap_or(now);
            term.waited = term.waited.saturating_add(now.wrapping_sub(since));
        }
        if term.waited < SILENT_TICKS {
            return Poll::Pending;
        }
        // If the node sends no marks, its next messages may belong to a later term.
        self.term.take_if(|it| !it.is_marked);
        Poll::Ready(())
    }
}

impl Term {
    /// The term that this mark starts, or `None` if the mark ends a term.
    fn from_mark(mark: &Frames, highest: &mut u64) -> Option<Self> {
        let number: u64 = mark.text(1).parse().ok()?;
        *highest = number.max(*highest);
        Some(Self {
            is_marked: true,
            ..Self::new(number)
        })
    }

    fn unmarked(highest: &mut u64) -> Self {
        *highest = highest.saturating_add(1);
        Self::new(*highest)
    }

    fn new(number: u64) -> Self {
        Self {
            number,
            is_marked: false,
            awaited_since: None,
            waited: 0,
        }
    }
}
