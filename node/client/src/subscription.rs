//! Subscriptions. A program that reads slowly leaves its messages in the queues of the nodes.

mod feed;
mod gaps;
mod opening;
mod reconciler;
mod terms;
mod watcher;

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::task::coop::poll_proceed;
use tokio::time::timeout;
use zmesh_handshake::printable;

use self::feed::Feed;
use self::gaps::Gaps;
use self::opening::{subscribe_message, unsubscribe_message, widest};
use self::reconciler::Reconciler;
use self::terms::Terms;
pub use self::watcher::{Change, Watcher};
use crate::error::ERROR;
use crate::link::State;
use crate::sender::MESSAGES_PER_UNIT;
use crate::{Error, ErrorKind, Frames, Message, Result};

const SYSTEM: &[u8] = b"$zmesh.";
const READY: &[u8] = b"$zmesh.ready";
const DENIED: &[u8] = b"$zmesh.denied";
const DROPPED: &[u8] = b"$zmesh.dropped";
const TERM: &[u8] = b"$zmesh.term";
const CURRENT: &[u8] = b"$zmesh.current";
const SYNCED: &[u8] = b"$zmesh.synced";
pub(crate) const SUBSCRIBED: &[u8] = b"$zmesh.subscribed";

/// The id of a `$zmesh.sync` whose answer ends the gap of a member.
const AFTER_GAP: &[u8] = b"gap";

/// The most bytes of messages that are buffered before a subscription is confirmed.
const EARLY_BYTES: usize = 16 << 20;
/// A node closes the connection if it receives a longer prefix.
const MAX_PREFIX_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Subscriber,
    Watcher,
    Member,
    /// Passes on all notices that the program has subscribed to.
    Raw,
}

/// The messages of a subscription, also as a `Stream`. Dropping it unsubscribes.
#[derive(Debug)]
#[must_use]
pub struct Subscription {
    kind: Kind,
    terms: Terms,
    gaps: Gaps,
    early: VecDeque<Message>,
    /// Processes all messages if the subscription is a watcher.
    reconciler: Box<Reconciler>,
    prefixes: Vec<Vec<u8>>,
    /// The topic that identifies this subscriber when it connects to several nodes.
    name: Option<Vec<u8>>,
    is_name_denied: bool,
    /// The prefixes, or their permitted parts, that the nodes have yet to confirm.
    awaited: BTreeSet<Vec<u8>>,
    is_ready: bool,
    /// A prefix that the client is allowed to subscribe to.
    permitted: Vec<u8>,
    id: u128,
    /// Set during a drain: a prefix that matches no topic. Its confirmation arrives after all
    /// earlier messages.
    end: Option<Vec<u8>>,
    received: u64,
    dropped: u64,
    is_new_group: Option<bool>,
}

impl Subscription {
    fn new(kind: Kind, terms: Terms, gaps: Gaps, prefixes: &[&[u8]], id: u128) -> Self {
        let ordinary = prefixes.iter().find(|it| !it.starts_with(SYSTEM));
        let mut subscription = Self {
            kind,
            terms,
            gaps,
            early: VecDeque::new(),
            reconciler: Box::new(Reconciler::new(ordinary.copied().unwrap_or_default())),
            prefixes: prefixes.iter().map(|it| it.to_vec()).collect(),
            name: None,
            is_name_denied: false,
            awaited: BTreeSet::new(),
            is_ready: false,
            permitted: ordinary.map_or_else(Vec::new, |it| it.to_vec()),
            id,
            end: None,
            received: 0,
            dropped: 0,
            is_new_group: None,
        };
        subscription.await_prefixes();
        subscription
    }

    fn await_prefixes(&mut self) {
        if self.kind == Kind::Subscriber {
            let ordinary = widest(&self.prefixes)
                .into_iter()
                .filter(|it| !it.starts_with(SYSTEM));
            self.awaited = ordinary.map(<[u8]>::to_vec).collect();
        }
    }

    /// The next message, or `None` after [`Client::close`](crate::Client::close) and at the end of
    /// a [drain](Self::drain). Cancelling the future loses no message. Fails if the nodes refuse
    /// the subscription or the keys.
    pub async fn receive(&mut self) -> Result<Option<Message>> {
        poll_fn(|context| self.poll_message(context)).await
    }

    /// Unsubscribes. [`Self::receive`] still returns the messages that were already delivered or
    /// were waiting at the node, and then `None`. It waits at most 5 s for a silent node.
    pub fn drain(&mut self) {
        if self.end.is_some() {
            return;
        }
        let unique = format!("\0{:032x}", self.id).into_bytes();
        self.permitted.truncate(MAX_PREFIX_BYTES - unique.len());
        let end = self.end.insert([&self.permitted[..], &unique].concat());
        let mut drain_messages = Vec::new();
        if self.kind != Kind::Member {
            let cancelled = self.prefixes.iter().chain([&*end]);
            drain_messages.extend(cancelled.map(|it| unsubscribe_message(it)));
            drain_messages.extend([READY, end].map(subscribe_message));
        }
        self.terms.drain(&drain_messages);
    }

    /// How many messages the nodes have dropped up to the last received message, usually because
    /// this subscriber was too slow.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// How often the subscription was interrupted, and may have missed messages. Each interruption
    /// also emits an [`Event::Gap`](crate::Event::Gap). The count stays 0 for a raw subscription.
    pub fn gaps(&self) -> u64 {
        self.gaps.count()
    }

    /// Whether any join of this member has created its group anew. `None` without a group, and with
    /// nodes before 0.2.2.
    pub fn is_new_group(&self) -> Option<bool> {
        self.is_new_group
    }

    async fn wait_until_ready(&mut self, time: Duration) -> Result<()> {
        let mut bytes = 0;
        let confirmed = poll_fn(|context| {
            while !self.is_ready && bytes < EARLY_BYTES {
                let frames = ready!(self.terms.poll_next(context, false))?;
                bytes += frames.bytes() + size_of::<Message>();
                if self.kind == Kind::Watcher {
                    self.reconcile(frames)?;
                } else if !self.handle_notice(&frames)? {
                    self.early.push_back(Message(frames));
                }
            }
            Poll::Ready(Ok(()))
        });

        let confirmed = timeout(time, confirmed).await;
        confirmed
            .unwrap_or_else(|_| Err(self.terms.with_current(|it, _| it.timeout_error(time))))?;
        self.terms.await_standbys().await;
        Ok(())
    }

    #[inline]
    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Message>>> {
        if self.received.is_multiple_of(MESSAGES_PER_UNIT) {
            ready!(poll_proceed(context)).made_progress();
        }
        self.received += 1;
        if let Some(message) = self.early.pop_front() {
            return Poll::Ready(Ok(Some(message)));
        }
        Poll::Ready(loop {
            match ready!(self.terms.poll_next(context, self.is_ready)) {
                Ok(frames) if frames.at(0).starts_with(b"$") && self.handle_notice(&frames)? => {}
                Ok(frames) => break Ok(Some(Message(frames))),
                Err(error) if error.kind() == ErrorKind::Closed => break Ok(None),
                Err(error) => break Err(error),
            }
        })
    }

    /// Handles the message if it is a notice. Returns whether to hide it from the program.
    fn handle_notice(&mut self, frames: &Frames) -> Result<bool> {
        if matches!(frames.at(0), READY | DENIED | SUBSCRIBED | SYNCED)
            && self.gaps.take_interruption()
        {
            self.await_prefixes();
        }
        match frames.at(0) {
            TERM => self.terms.handle_mark(frames),
            READY if self.end.as_deref() == Some(frames.at(1)) => self.terms.note_drained(),
            READY => return Ok(self.handle_ready(frames.at(1))),
            DENIED => return self.handle_denied(frames),
            _ if self.kind == Kind::Raw => return Ok(false),
            SYNCED if frames.at(1) == AFTER_GAP => self.note_ready(),
            SYNCED => self.terms.note_drained(),
            SUBSCRIBED => {
                let is_new = (!frames.at(3).is_empty()).then(|| frames.at(3) == b"new");
                self.is_new_group = self.is_new_group.max(is_new);
                self.note_ready();
                self.terms
                    .with_current(|it, connection| it.protocol.note_joined(connection));
            }
            DROPPED => {
                let count = frames.number(1);
                let reason = printable(frames.at(2));
                self.dropped = self.dropped.saturating_add(count);
                tracing::warn!(count, reason, "messages for this subscriber were dropped");
            }
            ERROR if frames.at(1) != b"busy" && !self.has_left() => return Err(Error::of(frames)),
            ERROR => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Whether the subscription is leaving the node that sent the last message. That node's errors
    /// no longer matter.
    fn has_left(&self) -> bool {
        let is_retired = |state: &mut State<Feed>, connection| {
            state.retired.iter().any(|it| it.number() == connection)
        };
        self.end.is_some() || self.terms.with_current(is_retired)
    }

    fn is_from_working_connection(&self) -> bool {
        let reconciler::Source {
            link, connection, ..
        } = self.terms.source();
        self.gaps.is_working(link, connection)
    }

    /// Called when every node knows the subscription.
    fn note_ready(&mut self) {
        let was_ready = std::mem::replace(&mut self.is_ready, true);
        let reports_gaps = matches!(self.kind, Kind::Subscriber | Kind::Member);
        if !reports_gaps || !self.is_from_working_connection() {
            return;
        }

        let gap_since = self.gaps.end();
        if let Some(since) = gap_since
            && was_ready
        {
            self.gaps.report(since, &self.prefixes);
        }
    }

    fn handle_ready(&mut self, prefix: &[u8]) -> bool {
        if self.prefixes.iter().any(|it| prefix.starts_with(it)) {
            if self.kind != Kind::Subscriber || self.is_from_working_connection() {
                self.awaited.remove(prefix);
            }
            if self.awaited.is_empty() {
                self.note_ready();
            }
            self.permitted = prefix.to_vec();
        }
        if self.kind == Kind::Watcher {
            self.reconciler
                .handle_ready(self.is_ready && self.awaited.is_empty());
        }
        self.kind != Kind::Raw
    }

    fn handle_denied(&mut self, frames: &Frames) -> Result<bool> {
        let prefix = frames.at(1);
        let parts = frames.iter().skip(2);
        let is_name = self.name.as_deref() == Some(prefix);
        self.is_name_denied |= is_name;

        if prefix == TERM || prefix == CURRENT || self.end.is_some() {
            return Ok(true);
        } else if self.kind == Kind::Raw && !is_name {
            return Ok(false);
        } else if frames.len() == 2 && prefix != DROPPED {
            let prefix = printable(prefix);
            let text = format!("this client may not subscribe to {prefix}: add it to its rule");
            return Err(ErrorKind::Denied.because(text));
        }

        self.awaited.remove(prefix);
        let ordinary = parts.filter(|it| !it.starts_with(SYSTEM));
        self.awaited.extend(ordinary.map(<[u8]>::to_vec));
        Ok(true)
    }
}

impl futures_core::Stream for Subscription {
    type Item = Result<Message>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_message(context).map(Result::transpose)
    }
}
