//! The reading half of a connection. It finds messages in place.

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

use super::dial::Reader;
use crate::Frames;

/// The free space for a read of encrypted bytes.
const READ_BYTES: usize = 64 << 10;

/// The messages of one read. They share its buffer.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    chunk: Bytes,
    spans: std::vec::IntoIter<Span>,
}

impl Batch {
    pub(crate) fn is_empty(&self) -> bool {
        self.spans.len() == 0
    }

    pub(crate) fn bytes(&self) -> usize {
        self.chunk.len()
    }

    /// Copies small messages, so that one that is kept does not hold the whole buffer.
    pub(crate) fn detached(self) -> impl Iterator<Item = Frames> {
        self.spans.map(move |span| {
            Frames::encoded(match span.range().len() < ARENA_BYTES / 4 {
                true => Bytes::copy_from_slice(&self.chunk[span.range()]),
                false => self.chunk.slice(span.range()),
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

/// The result of a read, which may have completed nothing.
#[derive(Default)]
pub(super) struct Arrived {
    pub(super) batch: Batch,
    pub(super) commands: Vec<Vec<u8>>,
}

pub(super) struct Inbox {
    reader: Reader,
    opener: Option<Opener>,
    intake: Intake,
    arena: Arena,
}

impl Inbox {
    pub(super) fn new(reader: Reader, cipher: Option<Cipher>) -> Self {
        Self {
            reader,
            opener: cipher.map(Opener::new),
            intake: Intake::default(),
            arena: Arena::default(),
        }
    }

    /// Reads once. Returns `None` at the end of the stream.
    pub(super) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Arrived>>> {
        let (mut arrived, mut has_read) = (Arrived::default(), false);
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
                        arrived.commands.push(body.to_vec());
                        ControlFlow::Continue(())
                    });
                scan.map_err(io::Error::other)?;
                arrived.batch = Batch {
                    chunk: scanned.chunk,
                    spans: scanned.spans.into_iter(),
                };
            }
        }
        Poll::Ready(Ok(Some(arrived)))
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
