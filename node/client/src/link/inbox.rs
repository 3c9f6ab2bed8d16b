//! The reading half of a connection. It parses messages in place, without copying them.

use std::io;
use std::ops::ControlFlow;
use std::pin::pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use zmesh_handshake::curve::cipher::Cipher;
use zmesh_handshake::curve::opener::Opener;
use zmesh_zmtp::frames::{FrameError, Span, WIDEST};
use zmesh_zmtp::intake::{ARENA_BYTES, Arena, Intake, Read, Scanned};

use super::notice::{Listener, Notice};
use super::open::Reader;
use crate::Frames;

/// The free space for a read of encrypted bytes.
const READ_BYTES: usize = 64 << 10;

/// The messages of one read. They share its buffer.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    chunk: Bytes,
    spans: std::vec::IntoIter<Span>,
    connection: u64,
}

impl Batch {
    /// The number of the connection on which the batch arrived.
    pub(crate) fn connection(&self) -> u64 {
        self.connection
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.spans.len() == 0
    }

    pub(super) fn messages(&self) -> usize {
        self.spans.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.chunk.len()
    }

    /// Copies small messages, so that keeping a message does not keep the whole buffer alive.
    pub(crate) fn detached(self) -> impl Iterator<Item = Frames> {
        self.spans.map(move |span| {
            Frames::encoded(if span.range().len() < ARENA_BYTES / 4 {
                Bytes::copy_from_slice(&self.chunk[span.range()])
            } else {
                self.chunk.slice(span.range())
            })
        })
    }
}

impl Iterator for Batch {
    type Item = Frames;

    #[inline]
    fn next(&mut self) -> Option<Frames> {
        let span = self.spans.next()?;
        Some(Frames::encoded(self.chunk.slice(span.range())))
    }
}

/// The result of a read. It is empty if the read has completed no message or command.
#[derive(Default)]
pub(super) struct Arrived {
    pub(super) batch: Batch,
    pub(super) commands: Vec<Vec<u8>>,
    /// A notice that arrived after the batch.
    pub(super) notice: Option<Notice>,
}

pub(super) struct Inbox {
    reader: Reader,
    opener: Option<Opener>,
    intake: Intake,
    arena: Arena,
    listener: Listener,
    /// The messages that arrived after a notice, and are not passed on yet.
    rest: Batch,
    /// How many messages of `rest` the listener has already seen.
    seen: usize,
}

impl Inbox {
    pub(super) fn new(reader: Reader, cipher: Option<Cipher>) -> Self {
        Self {
            reader,
            opener: cipher.map(Opener::new),
            intake: Intake::default(),
            arena: Arena::default(),
            listener: Listener::Off,
            rest: Batch::default(),
            seen: 0,
        }
    }

    pub(super) fn number(&self) -> u64 {
        self.rest.connection
    }

    pub(super) fn set_number(&mut self, number: u64) {
        self.rest.connection = number;
    }

    pub(super) fn expect_notices(&mut self) {
        self.listener = Listener::AwaitingAnswer;
    }

    pub(super) fn has_notices(&self) -> bool {
        self.listener == Listener::Notices
    }

    /// Reads once. Returns `None` at the end of the stream.
    pub(super) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Arrived>>> {
        if !self.rest.is_empty() {
            return Poll::Ready(Ok(Some(self.until_notice(Vec::new()))));
        }

        let mut commands = Vec::new();
        let mut has_read = false;
        let mut receive = |buffer: &mut BytesMut| {
            let Poll::Ready(count) = pin!(self.reader.read_buf(buffer)).poll(context) else {
                return Err(io::ErrorKind::WouldBlock.into());
            };
            has_read = true;
            count
        };

        let read = self
            .intake
            .read(&mut self.arena, |buffer| match &mut self.opener {
                Some(opener) => decrypt(opener, buffer, receive),
                None => receive(buffer),
            });
        match read? {
            Read::Closed => return Poll::Ready(Ok(None)),
            Read::Blocked if !has_read => return Poll::Pending,
            Read::Blocked | Read::More => {}
            Read::Data(data) => {
                let mut scanned = Scanned::default();
                let scan = self
                    .intake
                    .scan::<FrameError>(data, WIDEST, &mut scanned, |body| {
                        commands.push(body.to_vec());
                        ControlFlow::Continue(())
                    });
                scan.map_err(io::Error::other)?;
                self.rest.chunk = scanned.chunk;
                self.rest.spans = scanned.spans.into_iter();
            }
        }

        Poll::Ready(Ok(Some(self.until_notice(commands))))
    }

    /// Takes the messages up to the next notice, because a notice changes the meaning of later
    /// messages.
    fn until_notice(&mut self, commands: Vec<Vec<u8>>) -> Arrived {
        let rest = &mut self.rest;
        let seen = std::mem::take(&mut self.seen);
        let mut spans = rest.spans.as_slice().iter().enumerate().skip(seen);
        let found = match self.listener {
            Listener::Off => None,
            _ => {
                spans.find_map(|(at, it)| Some((at, self.listener.read(&rest.chunk[it.range()])?)))
            }
        };

        let mut batch = Batch::default();
        let mut notice = None;
        batch.connection = rest.connection;
        match found {
            None => std::mem::swap(&mut batch, rest),
            Some((at, update)) => {
                batch.chunk = rest.chunk.clone();
                batch.spans = rest.spans.by_ref().take(at).collect::<Vec<_>>().into_iter();
                notice = update.notice;
                if update.is_answer {
                    self.seen = 1;
                } else {
                    rest.spans.next();
                }
            }
        }

        Arrived {
            batch,
            commands,
            notice,
        }
    }
}

/// Appends decrypted bytes to the buffer, and returns their number.
fn decrypt(
    opener: &mut Opener,
    buffer: &mut BytesMut,
    mut receive: impl FnMut(&mut BytesMut) -> io::Result<usize>,
) -> io::Result<usize> {
    while opener.open.is_empty() {
        if let Some(error) = opener.failed.take() {
            return Err(error);
        }
        opener.incoming.reserve(READ_BYTES);
        if receive(&mut opener.incoming)? == 0 {
            return Ok(0);
        }
        opener.open_all(WIDEST.message_bytes);
    }
    let before = buffer.len();
    opener.take(buffer);
    Ok(buffer.len() - before)
}
