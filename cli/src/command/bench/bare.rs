//! A minimal ZMTP client, for comparisons with NATS. Like the client for NATS, it is a blocking TCP
//! socket without another thread.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use zmesh_node::zmtp::frames::{Item, WIDEST, command_parts, frames, item_at, put_header};
use zmesh_node::zmtp::greeting::{GREETING_BYTES, Mechanism, greeting, ready};
use zmesh_node::zmtp::heartbeat;

/// Buffered bytes after which a publisher writes, as in the client for NATS.
const WRITE_BYTES: usize = 64 << 10;
const READ_BYTES: usize = 4 * WRITE_BYTES;

/// A socket of any type. It writes before each read.
pub(super) struct Socket {
    stream: TcpStream,
    buffer: Vec<u8>,
    /// The bytes that are read and not parsed.
    rest: Range<usize>,
    /// The last received message.
    last: Range<usize>,
    outgoing: Vec<u8>,
}

impl Socket {
    /// `timeout` limits each read.
    pub(super) fn connect(node: SocketAddr, kind: &str, timeout: Option<Duration>) -> Result<Self> {
        let mut stream = TcpStream::connect(node)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(timeout)?;
        stream.write_all(&greeting(Mechanism::Null))?;
        stream.read_exact(&mut [0; GREETING_BYTES])?;
        stream.write_all(&ready(kind, None))?;
        Ok(Self {
            stream,
            buffer: vec![0; READ_BYTES],
            rest: 0..0,
            last: 0..0,
            outgoing: Vec::new(),
        })
    }

    pub(super) fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Buffers a message until the next read or flush.
    pub(super) fn send(&mut self, frames: &[&[u8]]) {
        for (number, frame) in (1..).zip(frames) {
            put_header(&mut self.outgoing, number < frames.len(), frame.len());
            self.outgoing.extend_from_slice(frame);
        }
    }

    /// Buffers a message, and writes when the buffer is full.
    pub(super) fn publish(&mut self, frames: &[&[u8]]) -> Result<()> {
        self.send(frames);
        match self.outgoing.len() {
            ..WRITE_BYTES => Ok(()),
            _ => self.flush(),
        }
    }

    /// Sends the last received message back.
    pub(super) fn echo(&mut self) {
        let message = &self.buffer[self.last.clone()];
        self.outgoing.extend_from_slice(message);
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        self.stream.write_all(&self.outgoing)?;
        self.outgoing.clear();
        Ok(())
    }

    /// Receives a message. Returns false if the read times out.
    pub(super) fn receive(&mut self) -> Result<bool> {
        let Some(message) = self.peek()? else {
            return Ok(false);
        };
        self.rest.start = message.end;
        self.last = message;
        Ok(true)
    }

    /// Whether a message arrives within this time, which may be 0.
    pub(super) fn wait(&mut self, time: Duration) -> Result<bool> {
        self.flush()?;
        let before = self.stream.read_timeout()?;
        if time.is_zero() {
            self.stream.set_nonblocking(true)?
        } else {
            self.stream.set_read_timeout(Some(time))?
        }
        let message = self.peek();
        self.stream.set_nonblocking(false)?;
        self.stream.set_read_timeout(before)?;
        Ok(message?.is_some())
    }

    /// The first three frames of the last received message. Missing ones are empty.
    pub(super) fn frames(&self) -> [&[u8]; 3] {
        let mut all = frames(&self.buffer, self.last.clone()).map(|(_, range)| &self.buffer[range]);
        [(); 3].map(|()| all.next().unwrap_or_default())
    }

    /// The position of the next message in the buffer, unless a read times out.
    fn peek(&mut self) -> Result<Option<Range<usize>>> {
        loop {
            match item_at(&self.buffer[..self.rest.end], self.rest.start, WIDEST)? {
                Item::Message(span) => return Ok(Some(span.range())),
                Item::Command { body, end } => {
                    if let Some((b"PING", data)) = command_parts(&self.buffer[body]) {
                        self.outgoing.extend_from_slice(&heartbeat::pong(data));
                    }
                    self.rest.start = end;
                }
                Item::Inner { .. } => bail!("the node has sent a command within a message"),
                Item::Incomplete { need } => {
                    if !self.read(need)? {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Writes everything, and reads once. Returns false if the read times out.
    fn read(&mut self, need: usize) -> Result<bool> {
        self.flush()?;
        self.buffer.copy_within(self.rest.clone(), 0);
        self.rest = 0..self.rest.len();
        self.last = 0..0;
        self.buffer.resize(self.buffer.len().max(need), 0);

        match self.stream.read(&mut self.buffer[self.rest.end..]) {
            Ok(0) => bail!("the node has closed the connection"),
            Ok(length) => {
                self.rest.end += length;
                Ok(true)
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }
}
