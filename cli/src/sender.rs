//! Sends without acks. A slow node slows a pipe down, and a message that may be lost is an error.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use tokio::task::yield_now;
use zmesh_client::{Body, Error, ErrorKind};

use crate::client;
use crate::lines::Lines;
use crate::stderr;
use crate::target::Target;

/// How long to wait for the node, unless the user has set a time.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a node that restarts. It can drain for 30 s before that.
pub(crate) const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(crate) enum Destination<'a> {
    Topic(&'a str),
    Queue(&'a str),
}

/// A connection that only sends messages.
pub(crate) struct Sender {
    sender: zmesh_client::Sender,
    /// Whether the sender waits without a limit while the node throttles it.
    waits_when_throttled: bool,
    restart_timeout: Duration,
    /// Number of messages passed to this sender.
    pub(crate) sent: u64,
    /// Number of messages that the node would drop. They are not sent, but reported on stderr.
    pub(crate) refused: u64,
}

impl Sender {
    /// Connects to the target, and opens a publisher or a pusher there.
    pub(crate) fn open(
        target: &Target,
        to: Destination<'_>,
        timeout: Option<Duration>,
    ) -> Result<Self> {
        let node = target.node();
        let connect_timeout = timeout.unwrap_or(NODE_TIMEOUT);
        client::reach_or(target, connect_timeout, |it, time| it.find(time).map(drop))?;

        let client = client::build(client::options(target).timeout(connect_timeout))?;
        let (verb, opened) = match to {
            Destination::Topic(topic) => ("publish", client::wait(client.publisher(topic))),
            Destination::Queue(queue) => ("push", client::wait(client.pusher(queue))),
        };
        if opened
            .as_ref()
            .is_err_and(|it| it.kind() == ErrorKind::WrongKey)
        {
            // This error names the flags.
            node.reach(Duration::ZERO)?;
        }

        let opened = opened.map_err(client::reason);
        Ok(Self {
            sender: opened.with_context(|| format!("cannot {verb} to {node}"))?,
            waits_when_throttled: matches!(to, Destination::Topic(_)),
            restart_timeout: timeout.unwrap_or(RESTART_TIMEOUT),
            sent: 0,
            refused: 0,
        })
    }

    /// Sends one message, and waits for a node that restarts. A message that is refused as invalid
    /// is reported and counted, but is no error.
    pub(crate) fn send(&mut self, body: impl Body) -> Result<()> {
        let mut connected_at = Instant::now();
        while let Err(error) = client::wait(self.sender.send(&body)) {
            match (error.kind(), self.sender.is_connected()) {
                (ErrorKind::BadRequest, _) => {
                    self.refused += 1;
                    stderr::print(&format!("not sent: {}", error.text()));
                    return Ok(());
                }
                (ErrorKind::Timeout, true) if self.waits_when_throttled => {
                    connected_at = Instant::now()
                }
                (_, false) if connected_at.elapsed() < self.restart_timeout => {
                    std::thread::sleep(client::KEY_PAUSE)
                }
                _ => return Err(error.into()),
            }
            self.sender.check()?;
        }

        self.sent += 1;
        Ok(())
    }

    /// Sends each line of stdin for which `admits` returns true.
    pub(crate) fn send_lines(
        &mut self,
        mut admits: impl FnMut(&[u8]) -> Result<bool>,
    ) -> Result<()> {
        let mut lines = Lines::stdin();
        loop {
            // This is true at least once per 64 KiB, the size of the buffer.
            let may_block = !lines.has_buffered_line();
            let line = lines.next()?;
            if may_block {
                // Let the client's thread notice if the node has ended in the meantime.
                client::wait(client::runtime().spawn(async {
                    yield_now().await;
                    yield_now().await;
                }))?;
                self.sender.check()?;
            }

            match line {
                Some(line) if admits(line)? => self.send(line)?,
                Some(_) => {}
                None => return Ok(()),
            }
        }
    }

    /// Waits until the node has read everything. `error_text` is the error if it has not.
    pub(crate) fn end(self, done: Result<()>, error_text: impl FnOnce() -> String) -> Result<()> {
        if done.as_ref().is_err_and(|it| it.is::<Error>()) {
            return done.with_context(error_text);
        }
        // An invalid line is no problem of the node, so the lines before it are still sent.
        let flushed = client::wait(self.sender.flush()).map_err(|error| match error.kind() {
            ErrorKind::Timeout if self.sender.is_connected() => {
                anyhow!("it reads them slowly: a longer --timeout may help")
            }
            _ => client::reason(error),
        });
        done.and(flushed.with_context(error_text))
    }
}
