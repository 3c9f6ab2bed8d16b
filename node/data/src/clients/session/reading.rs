//! Reads a client, and passes its messages and subscriptions to the core.

use std::io;
use std::ops::ControlFlow;

use bytes::BytesMut;
use zmesh_core::connection;
use zmesh_core::core::{ClientKind, ClientMessages, Input};
use zmesh_core::names::is_name;
use zmesh_core::text;
use zmesh_gossip::MAX_PACKET_IN;

use super::Session;
use crate::clients::request::Request;
use crate::driver::{ReadTurn, after_woken_tasks};
use crate::zmtp::frames::{FrameError, Span, command_parts};
use crate::zmtp::intake::{Read, Scanned};
use crate::zmtp::{CloseReason, heartbeat};

/// On ordered topics, the messages of one read form one record for each partition. From this many
/// records on, their overhead costs more than the messages, so the node uses larger reads to form
/// fewer records.
const MANY_RECORDS: u64 = 64;

/// The size of these larger reads. The origin needs a few milliseconds to process this much.
const BACKLOG_BYTES: usize = 2 << 20;

/// A finding names only one wildcard pattern, so remembering a few short patterns for each
/// connection is enough.
const MAX_WILDCARDS: usize = 8;
const MAX_WILDCARD_BYTES: usize = 128;

impl Session<'_> {
    /// Reads and handles input until the socket is drained, reading must pause, or the turn ends.
    pub(super) async fn read(&mut self) -> Result<(), CloseReason> {
        self.answer_upload();
        let driver = self.driver;
        let mut turn = ReadTurn::begin(self.driver);
        loop {
            if !self.may_read() || !self.reservation.may_grow()? {
                return Ok(());
            }

            let read = if self.is_scattered && self.driver.incomplete.read_limit().is_none() {
                self.read_backlog()?
            } else {
                self.read_once()?
            };
            self.drained = matches!(read, Read::Blocked);

            match read {
                Read::Blocked => return Ok(()),
                Read::Closed => return Err(CloseReason::PeerClosed),
                Read::More => {
                    self.handle_input(connection::Input::Heard)?;
                    self.reservation.update(self.pipe.incomplete(), false);
                }
                Read::Data(data) => {
                    self.handle_input(connection::Input::Heard)?;
                    self.scan(data)?;
                    let scanned = std::mem::take(&mut self.scanned);
                    let records = || driver.read(|core| core.router().ordered_records());
                    let before = records();
                    self.handle_scanned(scanned)?;
                    self.is_scattered = records() - before >= MANY_RECORDS;
                }
            }

            if self.pipe.is_drained() {
                self.drained = true;
                self.has_subscribed = true;
                after_woken_tasks().await;
                return Ok(());
            }
            if !turn.continues(self.driver) {
                tokio::task::yield_now().await;
                return Ok(());
            }
        }
    }

    /// Takes the messages that another thread is still decrypting, after a write has failed.
    pub(super) async fn read_rest(&mut self) -> Result<(), CloseReason> {
        while self.may_read()
            && self.reservation.may_grow()?
            && self.pipe.wait_for_decrypted().await
        {
            self.read().await?;
        }
        Ok(())
    }

    fn read_backlog(&mut self) -> io::Result<Read> {
        let bytes = BACKLOG_BYTES.min(self.driver.read(|core| core.router().wide_read()));
        self.pipe
            .read_backlog(&mut self.driver.arena.borrow_mut(), bytes)
    }

    pub(super) fn read_once(&mut self) -> io::Result<Read> {
        let limit = match self.driver.incomplete.read_limit() {
            Some(limit) if !self.reservation.is_large() => limit,
            _ => usize::MAX,
        };
        let arena = &mut self.driver.arena.borrow_mut();
        self.pipe.read_at_most(arena, limit)
    }

    /// Finds the messages in the received data, and executes ZMTP commands.
    pub(super) fn scan(&mut self, data: BytesMut) -> Result<(), CloseReason> {
        let mut requests = Vec::new();
        let mut number = None;
        let mut count = 0;
        let Self {
            pipe,
            scanned,
            limits,
            ..
        } = self;
        pipe.scan::<FrameError>(data, *limits, scanned, |body| {
            requests.extend(Request::of_command(body));
            number = number.max(heartbeat::pong_number(body));
            if let Some((b"PONG", _)) = command_parts(body) {
                count += 1;
            }
            ControlFlow::Continue(())
        })?;

        let has_ended = !self.scanned.spans.is_empty();
        self.reservation.update(self.pipe.incomplete(), has_ended);
        if count > 0 {
            self.handle_input(connection::Input::Pongs { count, number })?;
        }
        for request in requests {
            self.handle_request(request)?;
        }
        Ok(())
    }

    /// Handles the scanned messages: as subscription requests if the client subscribes, and
    /// otherwise as input for the core. Then refuses the messages that were over the limits.
    pub(super) fn handle_scanned(&mut self, scanned: Scanned) -> Result<(), CloseReason> {
        let mut spans = scanned.spans;
        let mut chunk = scanned.chunk;
        if self.handle.received_messages.get() == 0 {
            if spans.first().is_some_and(|it| self.is_gossip(&chunk, it)) {
                return Err(CloseReason::WrongPort);
            }
            self.take_notices(&chunk, &mut spans)?;
        }

        let received = &self.handle.received_messages;
        received.set(received.get() + spans.len() as u64);
        if let Some(import) = &self.import {
            chunk = import.translate(chunk, &mut spans);
        }

        if self.kind.subscribes() {
            for span in &spans {
                for request in Request::of_message(&chunk, span) {
                    self.handle_request(request)?;
                }
            }
        } else if !spans.is_empty() {
            if self.connection.borrow().is_dismissed_caller() {
                self.driver.count_crossed(spans.len());
                self.report_unanswered();
            }
            let messages = ClientMessages {
                identity: &self.identity,
                chunk: &chunk,
                spans: &spans,
            };
            self.driver.handle(Input::ClientSent(self.id, messages));
        }

        for excess in &scanned.excess {
            self.refuse_excess(excess);
        }
        let has_messages = !spans.is_empty();
        self.handle_input(connection::Input::Received { has_messages })?;

        // The next read reuses the vector of spans, but not the bytes that they refer to.
        self.scanned.spans = spans;
        Ok(())
    }

    /// Removes a publisher's first message if it is `$zmesh.notices`, which says that the program
    /// gets notices over another connection.
    fn take_notices(&mut self, chunk: &[u8], spans: &mut Vec<Span>) -> Result<(), CloseReason> {
        let is_command = |it: &Span| it.frames == 1 && it.topic(chunk) == b"$zmesh.notices";
        let accepts_command = self.kind == ClientKind::Publisher && self.endpoint.is_none();
        if accepts_command && spans.first().is_some_and(is_command) {
            spans.remove(0);
            self.handle_input(connection::Input::GetsNotices)?;
        }
        Ok(())
    }

    /// Whether the message is a gossip packet, from a node that has the client port as its seed by
    /// mistake.
    fn is_gossip(&self, chunk: &[u8], span: &Span) -> bool {
        let packet = span.topic(chunk);
        if self.kind != ClientKind::Dealer || span.frames > 1 || packet.len() > MAX_PACKET_IN {
            return false;
        }
        let opened = self.driver.guards.borrow().open(packet);
        let packet = opened.as_ref().map_or(packet, |(opened, _)| opened);
        zmesh_gossip::decode(packet).is_ok()
    }

    fn handle_request(&mut self, request: Request) -> Result<(), CloseReason> {
        match request {
            Request::Subscribe(prefix) => match &mut self.export {
                Some(export) => {
                    let parts = export.subscribe(&prefix, self.driver.limits.max_subscriptions)?;
                    parts.iter().try_for_each(|it| self.subscribe(it))?;
                }
                None => self.subscribe(&prefix)?,
            },
            Request::Cancel(prefix) => {
                self.note_wildcard(&prefix, false);
                let cancelled = match &mut self.export {
                    Some(export) => export.unsubscribe(&prefix),
                    None => vec![prefix],
                };
                for prefix in cancelled {
                    self.driver.handle(Input::Unsubscribe(self.id, &prefix));
                }
            }
            Request::Ping(data) => self.answer_ping(&data)?,
        }
        Ok(())
    }

    fn subscribe(&mut self, prefix: &[u8]) -> Result<(), CloseReason> {
        let is_name = is_name(prefix);
        self.handle_input(connection::Input::Subscribed { is_name })?;
        if let Some(hint) = text::wildcard_hint(prefix)
            && self.driver.should_log("wildcard")
        {
            tracing::warn!(peer = %self.peer, "a client subscribes to a pattern: {hint}");
        }
        self.driver
            .input(|core, now| core.subscribe(self.id, prefix, now))?;
        self.note_wildcard(prefix, true);
        Ok(())
    }

    /// Records whether the client subscribes to a wildcard pattern, so that a finding can report
    /// it. The wildcard must stand alone or follow a separator, because a binary prefix can end
    /// with any byte.
    fn note_wildcard(&self, prefix: &[u8], is_subscribed: bool) {
        let is_pattern = matches!(
            prefix,
            [b'*' | b'>' | b'#'] | [.., b'.' | b'/', b'*' | b'>' | b'#']
        );
        if is_pattern
            && prefix.len() <= MAX_WILDCARD_BYTES
            && let Some(client) = self.driver.clients.borrow_mut().get_mut(&self.id)
        {
            client.wildcards.retain(|it| **it != *prefix);
            if is_subscribed && client.wildcards.len() < MAX_WILDCARDS {
                client.wildcards.push(prefix.into());
            }
        }
    }
}
