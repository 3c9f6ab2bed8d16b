//! The part of the NATS client protocol that a comparison needs. The official client would add TLS
//! and a hundred crates to this program. A message's topic is its subject.

use std::fmt::Arguments;
use std::io::{BufRead, BufReader, BufWriter, ErrorKind, Read, Result, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::ends::{RECEIVE_TIMEOUT_MS, Received};

/// Buffered bytes after which the client writes.
const BUFFER_BYTES: usize = 64 << 10;
/// The server disconnects clients that do not answer its pings for minutes, so publishers check for
/// pings this often.
const PING_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Suffix of the subjects of probes.
const PROBE: &[u8] = b".probe";

const HELLO: &[u8] = b"CONNECT {\"verbose\":false,\"pedantic\":false}\r\n";
const PONG: &[u8] = b"PONG\r\n";

fn connect(server: SocketAddr) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_nodelay(true)?;
    stream.write_all(HELLO)?;
    Ok(stream)
}

/// The version that a server announces.
pub(super) fn version(server: SocketAddr) -> Option<String> {
    let stream = connect(server).ok()?;
    stream.set_read_timeout(Some(PING_CHECK_INTERVAL)).ok()?;
    let line = BufReader::new(stream).lines().next()?.ok()?;
    let info: serde_json::Value = serde_json::from_str(line.strip_prefix("INFO ")?).ok()?;
    info["version"].as_str().map(String::from)
}

/// A client that publishes.
pub(super) struct Publisher {
    stream: BufWriter<TcpStream>,
    pings_checked_at: Instant,
}

impl Publisher {
    pub(super) fn connect(server: SocketAddr) -> Result<Self> {
        Ok(Self {
            stream: BufWriter::with_capacity(BUFFER_BYTES, connect(server)?),
            pings_checked_at: Instant::now(),
        })
    }

    pub(super) fn send(&mut self, subject: &str, payload: &[u8]) -> Result<()> {
        write!(self.stream, "PUB {subject} {}\r\n", payload.len())?;
        self.stream.write_all(payload)?;
        self.stream.write_all(b"\r\n")
    }

    /// Sends a message whose answer goes to another subject.
    pub(super) fn request(&mut self, subject: &str, inbox: &str, payload: &[u8]) -> Result<()> {
        write!(self.stream, "PUB {subject} {inbox} {}\r\n", payload.len())?;
        self.stream.write_all(payload)?;
        self.stream.write_all(b"\r\n")
    }

    pub(super) fn probe(&mut self, subject: &str, path: u64) -> Result<()> {
        self.send(&format!("{subject}.probe"), &path.to_le_bytes())?;
        self.flush()
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        if self.pings_checked_at.elapsed() > PING_CHECK_INTERVAL {
            self.pings_checked_at = Instant::now();
            self.answer_pings()?;
        }
        self.stream.flush()
    }

    fn answer_pings(&mut self) -> Result<()> {
        let mut input = [0; 4096];
        let stream = self.stream.get_mut();
        stream.set_nonblocking(true)?;
        let read = stream.read(&mut input);
        stream.set_nonblocking(false)?;
        match read {
            // An extra PONG does no harm.
            Ok(1..) => self.stream.write_all(PONG),
            _ => Ok(()),
        }
    }
}

/// A client that subscribes to a topic and all topics that begin with it.
pub(super) struct Subscriber {
    stream: TcpStream,
    buffer: Vec<u8>,
    /// The bytes read but not yet parsed. They begin at the start of a line.
    rest: Range<usize>,
    /// The first line of the last message.
    header: Range<usize>,
    payload: Range<usize>,
    /// Requests and replies, which are written together before the next read.
    outgoing: Vec<u8>,
}

impl Subscriber {
    /// Subscribes to the topic and to all subjects below it.
    pub(super) fn connect(server: SocketAddr, topic: &str) -> Result<Self> {
        let mut stream = connect(server)?;
        stream.write_all(format!("SUB {topic} 1\r\nSUB {topic}.> 2\r\n").as_bytes())?;
        let timeout = Duration::from_millis(RECEIVE_TIMEOUT_MS.unsigned_abs().into());
        stream.set_read_timeout(Some(timeout))?;
        Ok(Self {
            stream,
            buffer: vec![0; 4 * BUFFER_BYTES],
            rest: 0..0,
            header: 0..0,
            payload: 0..0,
            outgoing: Vec::new(),
        })
    }

    pub(super) fn payload(&self) -> &[u8] {
        &self.buffer[self.payload.clone()]
    }

    /// The number at the end of the last message's subject.
    pub(super) fn subject_number(&self) -> Option<usize> {
        let subject = word(&self.buffer[self.header.clone()], 1);
        number(subject.rsplit(|byte| *byte == b'.').next()?)
    }

    pub(super) fn request(
        &mut self,
        subject: &str,
        inbox: Arguments<'_>,
        body: &[u8],
    ) -> Result<()> {
        write!(self.outgoing, "PUB {subject} {inbox}")?;
        put_payload(&mut self.outgoing, body)
    }

    /// Replies to the last message with its payload.
    pub(super) fn echo(&mut self) -> Result<()> {
        self.outgoing.write_all(b"PUB ")?;
        self.outgoing
            .write_all(word(&self.buffer[self.header.clone()], 3))?;
        put_payload(&mut self.outgoing, &self.buffer[self.payload.clone()])
    }

    pub(super) fn receive(&mut self) -> Result<Received> {
        loop {
            if let Some(received) = self.next()? {
                return Ok(received);
            }
            if !self.read()? {
                return Ok(Received::Nothing);
            }
        }
    }

    /// Whether a message begins to arrive within this time, which may be 0.
    pub(super) fn wait(&mut self, milliseconds: u16) -> Result<bool> {
        while self.next_header()?.is_none() {
            if !self.read_within(milliseconds)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn read_within(&mut self, milliseconds: u16) -> Result<bool> {
        if milliseconds == 0 {
            self.stream.set_nonblocking(true)?;
            let has_read = self.read();
            self.stream.set_nonblocking(false)?;
            return has_read;
        }
        let before = self.stream.read_timeout()?;
        let timeout = Duration::from_millis(milliseconds.into());
        self.stream.set_read_timeout(Some(timeout))?;
        let has_read = self.read();
        self.stream.set_read_timeout(before)?;
        has_read
    }

    /// Reads the available bytes; false if there are none.
    fn read(&mut self) -> Result<bool> {
        self.stream.write_all(&self.outgoing)?;
        self.outgoing.clear();
        self.buffer.copy_within(self.rest.clone(), 0);
        self.rest = 0..self.rest.len();
        if self.rest.end == self.buffer.len() {
            self.buffer.resize(2 * self.rest.end, 0);
        }

        match self.stream.read(&mut self.buffer[self.rest.end..]) {
            Ok(0) => Err(ErrorKind::ConnectionAborted.into()),
            Ok(length) => {
                self.rest.end += length;
                Ok(true)
            }
            Err(error) if is_timeout(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Skips to the first line of the next message, and answers pings on the way. Returns the
    /// length of that line, if it has arrived completely.
    fn next_header(&mut self) -> Result<Option<usize>> {
        loop {
            let rest = &self.buffer[self.rest.clone()];
            let Some(end) = rest.iter().position(|byte| *byte == b'\n') else {
                return Ok(None);
            };
            let line = &rest[..end];
            if line.starts_with(b"MSG ") {
                return Ok(Some(end));
            }
            if line.starts_with(b"PING") {
                self.stream.write_all(PONG)?;
            }
            self.rest.start += end + 1;
        }
    }

    /// The next message, if it has arrived completely.
    fn next(&mut self) -> Result<Option<Received>> {
        let Some(end) = self.next_header()? else {
            return Ok(None);
        };

        let line = &self.buffer[self.rest.start..][..end];
        let mut words = line.trim_ascii_end().split(|byte| *byte == b' ');
        words.next();
        let is_probe = words.next().is_some_and(|subject| subject.ends_with(PROBE));
        let length = words
            .next_back()
            .and_then(number)
            .ok_or(ErrorKind::InvalidData)?;
        let start = self.rest.start + end + 1;
        if self.rest.end < start + length + 2 {
            return Ok(None);
        }

        self.header = self.rest.start..start;
        self.payload = start..start + length;
        self.rest.start = self.payload.end + 2;
        let path = self.payload().first_chunk().copied();
        Ok(Some(match (is_probe, path) {
            (true, Some(path)) => Received::Probe(u64::from_le_bytes(path)),
            _ => Received::Message,
        }))
    }
}

fn put_payload(out: &mut Vec<u8>, payload: &[u8]) -> Result<()> {
    write!(out, " {}\r\n", payload.len())?;
    out.write_all(payload)?;
    out.write_all(b"\r\n")
}

fn word(line: &[u8], index: usize) -> &[u8] {
    line.split(|byte| *byte == b' ')
        .nth(index)
        .unwrap_or_default()
}

fn number(text: &[u8]) -> Option<usize> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn is_timeout(error: &std::io::Error) -> bool {
    use ErrorKind::{Interrupted, TimedOut, WouldBlock};
    matches!(error.kind(), Interrupted | TimedOut | WouldBlock)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// The messages that a client receives if a server's output arrives in pieces of this size.
    fn received(input: &[u8], piece: usize) -> Vec<(Received, Vec<u8>)> {
        let server = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = server.local_addr().expect("bound");
        let mut client = Subscriber::connect(address, "t").expect("it listens");
        let (mut stream, _) = server.accept().expect("it has connected");
        let mut all = Vec::new();
        for piece in input.chunks(piece) {
            stream.write_all(piece).expect("the client reads");
            client.read().expect("something has come");
            while let Some(next) = client.next().expect("it is well formed") {
                all.push((next, client.payload().to_vec()));
            }
        }
        all
    }

    #[test]
    fn the_greeting_of_a_server_is_no_message() {
        let server = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = server.local_addr().expect("bound");
        let mut client = Subscriber::connect(address, "t").expect("it listens");
        let (mut stream, _) = server.accept().expect("it has connected");
        stream.write_all(b"INFO {}\r\n").expect("the client reads");
        while !client.read().expect("it is connected") {}
        assert!(!client.wait(0).expect("it is connected"));
    }

    #[test]
    fn messages_are_found_however_they_arrive() {
        let mut input =
            b"INFO {}\r\nPING\r\nMSG t 1 3\r\na\r\n\r\nMSG t.1 2 reply 0\r\n\r\n".to_vec();
        input.extend(b"MSG t.probe 2 8\r\n\x07\0\0\0\0\0\0\0\r\n");
        let seven = 7_u64.to_le_bytes().to_vec();
        let expected = [
            (Received::Message, b"a\r\n".to_vec()),
            (Received::Message, Vec::new()),
            (Received::Probe(7), seven),
        ];
        for piece in [1, 7, input.len()] {
            assert_eq!(received(&input, piece), expected, "in pieces of {piece}");
        }
    }
}
