//! Messages and tasks without an ack.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::task::coop::consume_budget;
use zmesh_handshake::greeting::{QUEUE, TOPIC};

use crate::client::check_name;
use crate::link::{Link, Outbox, Protocol, State};
use crate::{Body, Client, Error, ErrorKind, Frames, Result};

/// This many messages use one unit of tokio's task budget. A loop of sends then yields to other
/// tasks after a full batch of small messages.
pub(crate) const MESSAGES_PER_UNIT: u64 = 8;

/// A connection that only sends.
#[derive(Default)]
pub(crate) struct Unacked {
    /// The messages that no connection has taken yet.
    buffer: VecDeque<Frames>,
    /// The memory that `buffer` uses, and its limit.
    bytes: usize,
    limit: usize,
    loss: Option<Error>,
}

impl Unacked {
    fn new(limit: usize) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }
}

fn memory(message: &Frames) -> usize {
    message.bytes() + size_of::<Frames>()
}

impl Protocol for Unacked {
    const LINGERS: bool = true;
    const REPORTS_LOSS: bool = true;

    fn fill(&mut self, outbox: &mut Outbox) {
        while outbox.has_room()
            && let Some(message) = self.buffer.pop_front()
        {
            self.bytes -= memory(&message);
            if let Err(error) = outbox.send(&message) {
                self.loss = Some(error);
            }
        }
    }

    fn has_unsent(&self) -> bool {
        !self.buffer.is_empty()
    }

    fn take_loss(&mut self) -> Option<Error> {
        self.loss.take()
    }
}

impl State<Unacked> {
    /// Sends the message if the connection has room and nothing is buffered, or else buffers it.
    /// Returns `None` if there is no buffer, so that the caller must wait.
    #[inline]
    fn try_send_or_buffer(&mut self, message: &impl Body) -> Option<Result<()>> {
        match &mut self.outbox {
            Some(outbox) if outbox.has_room() && self.protocol.buffer.is_empty() => {
                Some(outbox.send(message))
            }
            _ if self.protocol.limit == 0 => None,
            _ => Some(self.enqueue(Frames::new(message))),
        }
    }

    fn enqueue(&mut self, message: Frames) -> Result<()> {
        self.check()?;
        let bytes = self.protocol.bytes + memory(&message);
        let limit = self.protocol.limit;
        if bytes > limit {
            return Err(ErrorKind::Busy.because(format!(
                "the publish buffer of {limit} bytes is full, because no node takes its messages: \
                 check the nodes, or raise `publish_buffer`"
            )));
        }
        self.protocol.bytes = bytes;
        self.protocol.buffer.push_back(message);
        Ok(())
    }
}

impl Link<Unacked> {
    async fn send(&self, message: impl Body, time: Duration) -> Result<()> {
        let attempt = |state: &mut State<Unacked>| state.try_send_or_buffer(&message);
        {
            let mut state = self.lock();
            let sent = state.outbox.as_ref().map_or(0, |it| it.sent());
            if !sent.is_multiple_of(MESSAGES_PER_UNIT)
                && state.protocol.buffer.is_empty()
                && let Some(result) = attempt(&mut state)
            {
                return result;
            }
        }
        consume_budget().await;
        if let Some(result) = attempt(&mut self.lock()) {
            return result;
        }
        // The box keeps the future of each message small.
        Box::pin(self.wait_with_timeout(time, attempt)).await
    }

    async fn confirm(&self, time: Duration) -> Result<()> {
        let known = self.lock().losses.reported();
        self.flush(time).await?;
        self.lock().losses.report(known)
    }
}

impl Client {
    /// Publishes like a PUB socket. Unless the client has [a
    /// buffer](crate::Options::publish_buffer), this waits for a connection and for room in it.
    /// Call [`Self::flush`] or [`Self::close`] before the program ends.
    pub async fn publish_unacked(&self, topic: impl AsRef<[u8]>, body: impl Body) -> Result<()> {
        check_name(topic.as_ref())?;
        let open = || {
            Link::open(
                self.dialer("XPUB"),
                Unacked::new(self.session.publish_buffer),
            )
        };
        let link = self.session.unacked.get_or_init(open);
        link.send((topic.as_ref(), body), self.timeout).await
    }

    /// Waits until a node has read the messages of [`Self::publish_unacked`]. Fails with
    /// [`NodeLost`](ErrorKind::NodeLost) if a message since the last flush may not have arrived.
    pub async fn flush(&self) -> Result<()> {
        match self.session.unacked.get() {
            Some(link) => link.confirm(self.timeout).await,
            None => Ok(()),
        }
    }

    /// Opens a connection that publishes on one topic without acks. Fails without the permission.
    pub async fn publisher(&self, topic: impl AsRef<[u8]>) -> Result<Sender> {
        self.open_sender("PUB", TOPIC, topic.as_ref()).await
    }

    /// Opens a connection that pushes to one queue without acks. Fails without the permission.
    pub async fn pusher(&self, queue: impl AsRef<[u8]>) -> Result<Sender> {
        self.open_sender("PUSH", QUEUE, queue.as_ref()).await
    }

    async fn open_sender(
        &self,
        socket: &'static str,
        kind: &'static str,
        name: &[u8],
    ) -> Result<Sender> {
        check_name(name)?;
        let protocol = Unacked::new(self.session.publish_buffer);
        let link = Link::open(self.dialer(socket).with(kind, name), protocol);
        link.connected(self.timeout).await?;
        let name = name.to_vec();
        let timeout = self.timeout;
        Ok(Sender {
            link,
            name,
            timeout,
        })
    }
}

/// Sends to one topic or queue, without acks.
#[derive(Debug)]
pub struct Sender {
    link: Link<Unacked>,
    name: Vec<u8>,
    timeout: Duration,
}

impl Sender {
    /// Like [`Client::publish_unacked`].
    pub async fn send(&self, body: impl Body) -> Result<()> {
        self.link.send((&self.name, body), self.timeout).await
    }

    /// Like [`Client::flush`].
    pub async fn flush(&self) -> Result<()> {
        self.link.confirm(self.timeout).await
    }

    /// Fails like [`Self::flush`] if a loss is already known, without waiting.
    pub fn check(&self) -> Result<()> {
        let losses = &mut self.link.lock().losses;
        losses.report(losses.reported())
    }

    /// Whether there is a connection, even if its node is silent.
    pub fn is_connected(&self) -> bool {
        self.link.lock().outbox.is_some()
    }
}
