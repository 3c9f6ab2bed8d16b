//! Subscriptions. A program that reads slowly leaves its messages in the queues of the nodes.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::task::coop::poll_proceed;
use tokio::time::timeout;
use zmesh_handshake::printable;

use crate::error::ERROR;
use crate::link::{Batch, Link, Outbox, Protocol, TICKS_PER_SECOND};
use crate::sender::MESSAGES_PER_UNIT;
use crate::{Client, Error, ErrorKind, Frames, Message, Result};

const READY: &[u8] = b"$zmesh.ready";
const DENIED: &[u8] = b"$zmesh.denied";
const DROPPED: &[u8] = b"$zmesh.dropped";
pub(crate) const SUBSCRIBED: &[u8] = b"$zmesh.subscribed";

/// The unread bytes at which a connection is no longer read.
const UNREAD_BYTES: usize = 128 << 10;
/// The kept messages that may precede the confirmation of a subscription.
const EARLY_BYTES: usize = 16 << 20;
/// A node closes the connection after a longer prefix.
const MAX_PREFIX_BYTES: usize = 4096;
/// How long a ready subscription waits for nodes that neither answer nor refuse.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(1);

impl Client {
    /// Subscribes to the topics with a prefix. Returns when every node knows the subscription, or
    /// when 16 MiB of messages wait. One node delivers, and another takes over without loss.
    pub async fn subscribe(&self, prefix: impl AsRef<[u8]>) -> Result<Subscription> {
        let (session, prefix) = (&self.session, prefix.as_ref());
        let name = format!("$zmesh.client.{}.{:032x}", session.name, session.new_id());
        let dialers = self.dialer("SUB").each().await;
        let name = (dialers.len() > 1).then_some(name.as_bytes());
        let greeting = subscriptions(name.into_iter().chain([DENIED, READY, DROPPED, prefix]))?;
        let open = |dialer| Link::open(dialer, Feed::new(&greeting, None));
        let links = dialers.into_iter().map(open).collect();
        Subscription::new(links, Some(prefix))
            .ready(self.timeout)
            .await
    }

    /// Shares the messages of a prefix with the other members of a group, without acks: messages
    /// that a member has not read are lost when it ends. [`Self::work`] loses none.
    pub async fn subscribe_group(
        &self,
        prefix: impl AsRef<[u8]>,
        group: impl AsRef<[u8]>,
    ) -> Result<Subscription> {
        let join = Frames::new(("$zmesh.subscribe", prefix.as_ref(), group.as_ref()));
        let link = Link::open(self.dialer("DEALER"), Feed::new(&[join], Some(0)));
        Subscription::new(vec![link], Some(prefix.as_ref()))
            .ready(self.timeout)
            .await
    }

    /// Subscribes like a SUB socket at one node at a time, so a failover loses messages. It does
    /// not wait, and passes on system topics such as `$zmesh.ready`.
    pub fn subscribe_raw(
        &self,
        prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Subscription> {
        let link = Link::open(
            self.dialer("SUB"),
            Feed::new(&subscriptions(prefixes)?, None),
        );
        Ok(Subscription::new(vec![link], None))
    }
}

fn subscriptions(prefixes: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<Vec<Frames>> {
    let message = |prefix: &[u8]| match prefix.len() <= MAX_PREFIX_BYTES {
        true => Ok(Frames::new([&[1], prefix].concat())),
        false => Err(ErrorKind::BadRequest.because("a prefix has at most 4096 bytes")),
    };
    prefixes
        .into_iter()
        .map(|it| message(it.as_ref()))
        .collect()
}

/// The messages of a subscription, also as a `Stream`. Dropping it unsubscribes.
#[derive(Debug)]
#[must_use]
pub struct Subscription {
    links: Vec<Link<Feed>>,
    /// The link that has delivered last. It is read to its end before another one.
    current: usize,
    batch: Batch,
    early: VecDeque<Message>,
    /// Set unless the notices of the node are passed on.
    prefix: Option<Vec<u8>>,
    is_ready: bool,
    received: u64,
    dropped: u64,
}

impl Subscription {
    fn new(links: Vec<Link<Feed>>, prefix: Option<&[u8]>) -> Self {
        Self {
            links,
            current: 0,
            batch: Batch::default(),
            early: VecDeque::new(),
            prefix: prefix.map(<[u8]>::to_vec),
            is_ready: false,
            received: 0,
            dropped: 0,
        }
    }

    /// The next message, or `None` after [`Client::close`]. Cancelling it loses no message. It
    /// fails if the nodes refuse the subscription or the keys.
    pub async fn receive(&mut self) -> Result<Option<Message>> {
        poll_fn(|context| self.poll_message(context)).await
    }

    /// How many messages the nodes have dropped before the last one that was received, usually
    /// because this subscriber was too slow.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    async fn ready(mut self, time: Duration) -> Result<Self> {
        let mut bytes = 0;
        let confirmed = poll_fn(|context| {
            while !self.is_ready && bytes < EARLY_BYTES {
                let frames = ready!(self.poll_frames(context))?;
                bytes += frames.bytes() + size_of::<Message>();
                if !self.takes_notice(&frames)? {
                    self.early.push_back(Message(frames));
                }
            }
            Poll::Ready(Ok(()))
        });
        let confirmed = timeout(time, confirmed).await;
        confirmed.unwrap_or_else(|_| Err(self.links[self.current].lock().timeout(time)))?;
        let standbys = async {
            for index in (0..self.links.len()).filter(|it| *it != self.current) {
                let is_known = self.links[index].until(|it| {
                    (it.has_failed() || it.outbox.is_some() && it.settle()).then_some(())
                });
                is_known.await;
            }
        };
        // A node that hangs gets the subscription when it continues.
        let _ = timeout(STANDBY_TIMEOUT, standbys).await;
        Ok(self)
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
            match ready!(self.poll_frames(context)) {
                Ok(frames) if frames.at(0).starts_with(b"$") && self.takes_notice(&frames)? => {}
                Ok(frames) => break Ok(Some(Message(frames))),
                Err(error) if error.kind() == ErrorKind::Closed => break Ok(None),
                Err(error) => break Err(error),
            }
        })
    }

    #[inline]
    fn poll_frames(&mut self, context: &mut Context<'_>) -> Poll<Result<Frames>> {
        loop {
            match self.batch.next() {
                Some(frames) => return Poll::Ready(Ok(frames)),
                None => self.batch = ready!(self.poll_batch(context))?,
            }
        }
    }

    fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Result<Batch>> {
        self.batch = Batch::default();
        let (count, mut failure, mut has_hope) = (self.links.len(), None, false);
        for index in (self.current..self.current + count).map(|it| it % count) {
            let mut state = self.links[index].lock();
            if let Some(batch) = state.protocol.batches.pop_front() {
                if !state.protocol.has_room() {
                    state.wake();
                }
                state.protocol.bytes -= batch.bytes();
                self.current = index;
                return Poll::Ready(Ok(batch));
            }
            state.protocol.reader.clone_from(context.waker());
            match state.protocol.refusal.clone().or(state.check().err()) {
                Some(error) => failure = Some(error),
                None => has_hope |= self.is_ready || !state.has_failed(),
            }
        }
        let failure = failure.filter(|_| !has_hope);
        failure.map_or(Poll::Pending, |it| Poll::Ready(Err(it)))
    }

    /// Whether the message is a notice of the node.
    fn takes_notice(&mut self, frames: &Frames) -> Result<bool> {
        let Some(prefix) = &self.prefix else {
            return Ok(false);
        };
        match frames.at(0) {
            READY => self.is_ready |= frames.at(1).starts_with(prefix),
            SUBSCRIBED => self.is_ready = true,
            DENIED if frames.len() == 2 && frames.at(1) != DROPPED => {
                let prefix = printable(frames.at(1));
                let text = format!("this client may not subscribe to {prefix}: add it to its rule");
                return Err(ErrorKind::Denied.because(text));
            }
            DROPPED => {
                let (count, reason) = (frames.number(1), printable(frames.at(2)));
                self.dropped = self.dropped.saturating_add(count);
                tracing::warn!(count, reason, "messages for this subscriber were dropped");
            }
            ERROR if frames.at(1) != b"busy" => return Err(Error::of(frames)),
            DENIED | ERROR => {}
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl futures_core::Stream for Subscription {
    type Item = Result<Message>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_message(context).map(Result::transpose)
    }
}

/// The unread messages of one link. Invariant: `bytes` is the size of `batches`.
struct Feed {
    greeting: Vec<Frames>,
    /// Set if the greeting is repeated, because a node can be too busy for a member of a group.
    ticks: Option<u32>,
    refusal: Option<Error>,
    batches: VecDeque<Batch>,
    bytes: usize,
    reader: Waker,
}

impl Feed {
    fn new(greeting: &[Frames], ticks: Option<u32>) -> Self {
        Self {
            greeting: greeting.to_vec(),
            ticks,
            refusal: None,
            batches: VecDeque::new(),
            bytes: 0,
            reader: Waker::noop().clone(),
        }
    }
}

impl Protocol for Feed {
    fn handle_connect(&mut self, outbox: &mut Outbox) {
        self.refusal = self.greeting.iter().find_map(|it| outbox.send(it).err());
        self.reader.wake_by_ref();
    }

    fn handle_batch(&mut self, batch: Batch) {
        self.bytes += batch.bytes();
        self.batches.push_back(batch);
        self.reader.wake_by_ref();
    }

    fn handle_tick(&mut self, outbox: &mut Outbox) {
        self.ticks = self.ticks.map(|it| (it + 1) % TICKS_PER_SECOND);
        if self.ticks == Some(0) && outbox.has_room() {
            self.handle_connect(outbox);
        }
    }

    fn handle_failure(&mut self, _: &Error) {
        self.reader.wake_by_ref();
    }

    fn has_room(&self) -> bool {
        self.bytes < UNREAD_BYTES
    }
}
