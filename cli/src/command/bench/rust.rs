//! Clients of the crate `zmesh-client` in the threads of a run.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::FutureExt;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use zmesh_client::{Client, Event, Message, Options, Subscription};

use super::ends::Received;
use crate::access;

/// The options for a node. Those that the bench starts have no key.
pub(super) fn options(node: SocketAddr, is_encrypted: bool, timeout: Duration) -> Options {
    if is_encrypted {
        access::options(node.to_string()).timeout(timeout)
    } else {
        Options::new(node.to_string()).timeout(timeout)
    }
}

/// A client with a runtime of one thread, like a separate program.
pub(super) struct Program {
    pub(super) client: Client,
    runtime: Runtime,
}

impl Program {
    pub(super) fn new(options: Options) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let client = runtime.block_on(async { options.build() })?;
        Ok(Self { client, runtime })
    }

    pub(super) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(super) fn within<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        self.run(async { tokio::time::timeout(time, future).await.ok() })
    }

    /// Running the scheduler for each message would cost more than an `await` does.
    pub(super) fn publish(&self, topic: &str, body: impl zmesh_client::Body) -> Result<()> {
        let _entered = self.runtime.enter();
        let mut sending = pin!(self.client.publish_unacked(topic, body));
        Ok((&mut sending)
            .now_or_never()
            .unwrap_or_else(|| self.run(sending))?)
    }
}

/// A subscription and its last message.
pub(super) struct Subscriber {
    subscription: Subscription,
    last: Option<Message>,
    /// Whether [`Self::wait`] has received the last message.
    is_unread: bool,
    program: Program,
}

impl Subscriber {
    /// Subscribes to the prefix, and waits until a node has accepted the connection.
    pub(super) fn connect(options: Options, prefix: &str, timeout: Duration) -> Result<Self> {
        let connected = Arc::new(Notify::new());
        let notify = Arc::clone(&connected);
        let program = Program::new(options.on_event(move |event| {
            if matches!(event, Event::Connected(_)) {
                notify.notify_one();
            }
        }))?;
        let subscription = program.client.subscribe_raw([prefix])?;
        let connected = program.within(timeout, connected.notified());
        connected.context("the node accepts no subscriber: --timeout waits longer")?;
        Ok(Self {
            subscription,
            last: None,
            is_unread: false,
            program,
        })
    }

    pub(super) fn wait(&mut self, time: Duration) -> Result<bool> {
        if !self.is_unread {
            let next = self
                .subscription
                .receive()
                .now_or_never()
                .or_else(|| self.program.within(time, self.subscription.receive()));
            self.last = next.transpose()?.flatten();
            self.is_unread = self.last.is_some();
        }
        Ok(self.is_unread)
    }

    pub(super) fn receive(&mut self, time: Duration) -> Result<Received> {
        self.wait(time)?;
        self.is_unread = false;
        let Some(message) = &self.last else {
            return Ok(Received::Nothing);
        };
        let path = message.frames().get(2).and_then(|it| it.first_chunk());
        Ok(path.map_or(Received::Message, |number| {
            Received::Probe(u64::from_le_bytes(*number))
        }))
    }

    pub(super) fn payload(&self) -> &[u8] {
        self.last.as_ref().map_or(&[], Message::payload)
    }
}
