//! Passes the bytes of a link through TLS, after its handshake. The caller reads from the socket.
//!
//! This uses the buffered interface of rustls. The unbuffered one would save the receiver one copy
//! of each byte, but cost the sender another.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io::{self, BufRead, Write};

use bytes::{Buf, Bytes, BytesMut};
use tokio_rustls::rustls::Connection;

use super::slices::write_front;

/// How many bytes are read from the socket at once, or encrypted for one write. This size fits into
/// a processor's cache.
const BUFFER_BYTES: usize = 256 << 10;

thread_local! {
    /// A read buffer that no connection needs at the moment. Connections take turns with it, so
    /// that the hundreds of idle links in a large mesh have none.
    static SPARE_BUFFER: Cell<BytesMut> = Cell::default();
}

/// The TLS state of a connection.
#[derive(Debug)]
pub(crate) struct Records {
    connection: Connection,
    /// Received bytes that rustls has not taken yet.
    incoming: BytesMut,
    /// Whether more may be decrypted without a read from the socket.
    has_open: bool,
    /// Whether the last read emptied the socket.
    drained: bool,
    /// The unencrypted length of the records that are being written.
    outgoing_plain: usize,
}

impl Records {
    pub(crate) fn new(mut connection: Connection) -> Self {
        connection.set_buffer_limit(Some(BUFFER_BYTES));
        Self {
            connection,
            incoming: BytesMut::new(),
            // Data can arrive together with the end of the handshake.
            has_open: true,
            drained: false,
            outgoing_plain: 0,
        }
    }

    /// Appends decrypted bytes to `buffer`, within its capacity. Calls `read` if nothing is left to
    /// decrypt. Returns the number of appended bytes, or 0 at the end of the stream.
    pub(crate) fn read(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.incoming.is_empty() {
            self.incoming = SPARE_BUFFER.take();
        }
        let result = self.read_and_decrypt(buffer, read);
        if self.incoming.is_empty() {
            SPARE_BUFFER.set(std::mem::take(&mut self.incoming));
        }
        result
    }

    fn read_and_decrypt(
        &mut self,
        buffer: &mut BytesMut,
        read: impl FnOnce(&mut BytesMut) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let before = buffer.len();
        self.drained = false;
        self.decrypt(buffer)?;
        if buffer.len() > before {
            return Ok(buffer.len() - before);
        }

        self.incoming.reserve(BUFFER_BYTES);
        let room = self.incoming.capacity();
        let count = read(&mut self.incoming)?;
        self.drained = count < room;
        self.decrypt(buffer)?;
        match buffer.len() - before {
            0 if count > 0 => Err(io::ErrorKind::WouldBlock.into()),
            appended => Ok(appended),
        }
    }

    /// Decrypts until the buffer is full, or no complete record is left.
    fn decrypt(&mut self, buffer: &mut BytesMut) -> io::Result<()> {
        self.has_open = true;
        while buffer.len() < buffer.capacity() {
            let mut reader = self.connection.reader();
            match reader.fill_buf() {
                Ok([]) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(open) => {
                    let count = open.len().min(buffer.capacity() - buffer.len());
                    buffer.extend_from_slice(&open[..count]);
                    reader.consume(count);
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if self.incoming.is_empty() => {
                    self.has_open = false;
                    break;
                }
                Err(_) => {
                    let taken = self.connection.read_tls(&mut &self.incoming[..])?;
                    self.incoming.advance(taken);
                    let processed = self.connection.process_new_packets();
                    processed.map_err(|it| io::Error::new(io::ErrorKind::InvalidData, it))?;
                }
            }
        }
        Ok(())
    }

    /// Whether received bytes may be waiting. The socket does not signal these as readable.
    pub(super) fn has_open(&self) -> bool {
        self.has_open
    }

    /// Whether there is nothing to read until the socket becomes readable.
    pub(super) fn is_drained(&self) -> bool {
        self.drained && !self.has_open
    }

    /// Whether encrypted bytes are waiting to be written.
    pub(super) fn is_writing(&self) -> bool {
        self.connection.wants_write()
    }

    /// Encrypts bytes from `out`, and writes once. When all encrypted bytes are written, returns
    /// their unencrypted length, otherwise 0.
    pub(crate) fn write(
        &mut self,
        out: &mut VecDeque<Bytes>,
        socket: &mut impl Write,
    ) -> io::Result<usize> {
        if !self.is_writing() {
            let mut writer = self.connection.writer();
            self.outgoing_plain = write_front(out, |slices| writer.write_vectored(slices))?;
        }
        self.connection.write_tls(socket)?;
        if self.is_writing() {
            Ok(0)
        } else {
            Ok(std::mem::take(&mut self.outgoing_plain))
        }
    }
}
