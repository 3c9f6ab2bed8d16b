//! A sender that detects lost messages: ZMTP 3.0 as a PUB or a PUSH socket on a plain stream.
//!
//! libzmq's own sockets drop messages without an error: PUB when its queue is full, and both when
//! the connection ends. A program that reads a pipe needs other behaviour: a slow node slows the
//! pipe down, and a message that could not be sent is an error.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use zmesh_node::zmtp::frames::{FrameLimits, WIDEST};
use zmesh_node::zmtp::greeting::{QUEUE, TOPIC, limits, ready_to_send};

use crate::lines::Lines;

const MORE: u8 = 1;
const LONG: u8 = 2;
const COMMAND: u8 = 4;
const SUBSCRIBE: u8 = 1;
/// Maximum size of a received frame. READY, ERROR and subscriptions are far shorter.
const MAX_INCOMING_BYTES: u64 = 64 * 1024;
/// Size of the signature, which a node sends before it refuses a client without a key.
const SIGNATURE_BYTES: usize = 10;
const NEEDS_KEY: &str = "it requires a key: use --key FILE with the secret key of the mesh, or \
                         --server-key FILE with its public key";
/// Timeout of the greeting. A node that is still joining may need longer.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between attempts to connect to a node that restarts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for a node that restarts. It can drain for 30 s before that.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection that only sends messages.
pub(crate) struct Sender {
    out: BufWriter<TcpStream>,
    /// Number of messages passed to this sender.
    pub(crate) sent: u64,
    /// Number of messages that the node would drop. They are not sent, but reported on stderr.
    pub(crate) refused: u64,
    limits: FrameLimits,
}

impl Sender {
    /// Connects as a PUB socket, and waits until the node has subscribed to the topic.
    pub(crate) fn publishing(stream: TcpStream, topic: &[u8], timeout: Duration) -> Result<Self> {
        let (sender, mut incoming) =
            Self::open(stream, &ready_to_send("PUB", TOPIC, topic), timeout)?;
        incoming
            .subscription(topic)
            .context("it does not subscribe to messages (is it still joining the mesh?)")?;
        sender.out.get_ref().set_read_timeout(None)?;
        Ok(sender)
    }

    /// Connects as a PUSH socket. Sending fails if the node accepts nothing within the timeout.
    pub(crate) fn pushing(stream: TcpStream, queue: &[u8], timeout: Duration) -> Result<Self> {
        let ready = ready_to_send("PUSH", QUEUE, queue);
        let (sender, _) = Self::open(stream, &ready, timeout)?;
        let stream = sender.out.get_ref();
        stream.set_write_timeout(Some(timeout.max(Duration::from_millis(1))))?;
        Ok(sender)
    }

    fn open(stream: TcpStream, ready: &[u8], timeout: Duration) -> Result<(Self, Incoming)> {
        stream.set_nodelay(true)?;
        let deadline = Instant::now() + timeout;
        let mut incoming = Incoming {
            from: BufReader::new(stream.try_clone()?),
            deadline,
        };
        let mut out = BufWriter::with_capacity(64 * 1024, stream);
        out.write_all(&greeting())?;
        out.flush()?;
        let mut theirs = incoming
            .exactly(SIGNATURE_BYTES)
            .context("it does not speak ZeroMQ")?;
        let rest = incoming.exactly(64 - SIGNATURE_BYTES);
        theirs.extend(rest.map_err(|error| match error.is::<io::Error>() {
            true => anyhow!(NEEDS_KEY),
            false => error,
        })?);
        ensure!(
            theirs[0] == 0xff && theirs[10] >= 3,
            "it does not speak ZMTP 3"
        );
        out.write_all(ready)?;
        out.flush()?;
        let limits = incoming.ready()?;
        let sender = Self {
            out,
            sent: 0,
            refused: 0,
            limits,
        };
        Ok((sender, incoming))
    }

    /// Why the node would drop this message; `None` if it would not.
    fn excess(&self, frames: &[&[u8]]) -> Option<String> {
        let FrameLimits {
            message_bytes: most,
            frames: most_frames,
        } = self.limits;
        let header = |frame: &&[u8]| if frame.len() > 255 { 9 } else { 2 };
        let bytes: usize = frames.iter().map(|it| it.len() + header(it)).sum();
        if bytes > most {
            return Some(format!(
                "a message of {bytes} bytes, and the node takes {most} (--max-message)"
            ));
        }
        let count = frames.len();
        (count > most_frames).then(|| {
            format!("a message of {count} frames, and the node takes {most_frames} (--max-frames)")
        })
    }

    /// Buffers one message. It is sent when the buffer is full, or by [`Self::finish`].
    pub(crate) fn send(&mut self, frames: &[&[u8]]) -> io::Result<()> {
        if let Some(why) = self.excess(frames) {
            self.refused += 1;
            eprintln!("not sent: {why}");
            return Ok(());
        }
        self.sent += 1;
        for (number, frame) in frames.iter().enumerate() {
            let more = if number + 1 < frames.len() { MORE } else { 0 };
            match u8::try_from(frame.len()) {
                Ok(length) => self.out.write_all(&[more, length])?,
                Err(_) => {
                    self.out.write_all(&[more | LONG])?;
                    self.out.write_all(&(frame.len() as u64).to_be_bytes())?;
                }
            }
            self.out.write_all(frame)?;
        }
        Ok(())
    }

    /// Sends each line of stdin after a first frame, and flushes when no further line is waiting.
    /// If the node restarts, `open` makes the next connection, within the timeout if there is one.
    pub(crate) fn send_lines(
        &mut self,
        first: &[u8],
        open: impl Fn() -> Result<Self>,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let timeout = timeout.unwrap_or(RESTART_TIMEOUT);
        let mut lines = Lines::stdin();
        loop {
            // This is so at least every 64 KiB, the size of the buffer.
            let waits = !lines.has_buffered_line();
            if waits {
                self.out.flush()?;
            }
            let line = lines.next()?;
            // Nothing is buffered now, and a leaving node reads what was sent.
            if waits && self.is_over()? {
                // This side stays open: a node that ended long ago would answer its end with a
                // reset, too.
                let next = open_again(&open, timeout)?;
                // The node has ended since. If it had not read everything, it has reset this
                // connection.
                self.is_over()?;
                (self.out, self.limits) = (next.out, next.limits);
            }
            let Some(line) = line else {
                return Ok(());
            };
            self.send(&[first, line])?;
        }
    }

    /// Whether the node has closed its side. Fails if it has not read all that was sent.
    fn is_over(&mut self) -> io::Result<bool> {
        let stream = self.out.get_mut();
        let mut ignored = [0; 4096];
        stream.set_nonblocking(true)?;
        let is_over = loop {
            match stream.read(&mut ignored) {
                Ok(0) => break true,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break false,
                Err(error) => return Err(error),
            }
        };
        stream.set_nonblocking(false)?;
        // After the end of the stream, reading does not report a reset.
        stream.take_error()?.map_or(Ok(is_over), Err)
    }

    /// Calls [`Self::finish`] after success or failure. `complaint` is the error if the node has
    /// not accepted all messages.
    pub(crate) fn end(
        self,
        done: Result<()>,
        timeout: Duration,
        complaint: impl FnOnce() -> String,
    ) -> Result<()> {
        match done {
            Err(error) if error.is::<io::Error>() => Err(error).with_context(complaint),
            // An invalid line is no problem of the node, so the lines before it are still sent.
            done => {
                let finished = self.finish(timeout);
                done?;
                finished.with_context(complaint)
            }
        }
    }

    /// Sends the rest, and waits until the node has read everything: it closes the connection when
    /// it reaches the end of our data. If the node closed its side earlier because it is leaving,
    /// it may not have read the messages sent since.
    pub(crate) fn finish(mut self, timeout: Duration) -> io::Result<()> {
        self.out.flush()?;
        if self.is_over()? {
            let leaving = "it is leaving and accepts no more messages";
            return Err(io::Error::other(leaving));
        }
        let stream = self.out.get_mut();
        stream.shutdown(Shutdown::Write)?;
        let mut ignored = [0; 4096];
        let deadline = Instant::now() + timeout;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(slow());
            }
            stream.set_read_timeout(Some(left))?;
            match stream.read(&mut ignored) {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(error) if is_timeout(&error) => return Err(slow()),
                Err(error) => return Err(error),
            }
        }
    }
}

/// Opens the next connection. A node that restarts refuses clients for a while.
fn open_again(open: impl Fn() -> Result<Sender>, timeout: Duration) -> Result<Sender> {
    let deadline = Instant::now() + timeout;
    loop {
        match open() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(RETRY_PAUSE),
            opened => return opened,
        }
    }
}

/// Fails if the node closes connections without a key. A libzmq socket would try again forever
/// without an error.
pub(crate) fn expect_open(mut stream: TcpStream) -> Result<()> {
    stream.write_all(&greeting())?;
    let mut incoming = Incoming {
        from: BufReader::new(stream),
        deadline: Instant::now() + GREETING_TIMEOUT,
    };
    let signed = incoming.exactly(SIGNATURE_BYTES).is_ok();
    let closed = signed
        && incoming.exactly(64 - SIGNATURE_BYTES).is_err()
        && Instant::now() < incoming.deadline;
    ensure!(!closed, NEEDS_KEY);
    Ok(())
}

/// Signature, version 3.0, mechanism NULL.
fn greeting() -> [u8; 64] {
    let mut greeting = [0; 64];
    greeting[0] = 0xff;
    greeting[9] = 0x7f;
    greeting[10] = 3;
    greeting[12..16].copy_from_slice(b"NULL");
    greeting
}

/// Reads the node's side of the handshake.
struct Incoming {
    from: BufReader<TcpStream>,
    deadline: Instant,
}

impl Incoming {
    /// Reads this number of bytes. The error is an [`io::Error`] if the node closes the connection.
    fn exactly(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        let mut filled = 0;
        while filled < length {
            let left = self.deadline.saturating_duration_since(Instant::now());
            ensure!(!left.is_zero(), "no answer in time");
            self.from.get_ref().set_read_timeout(Some(left))?;
            match self.from.read(&mut bytes[filled..]) {
                Ok(0) => {
                    let closed = "it closed the connection";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, closed).into());
                }
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if is_timeout(&error) => bail!("no answer in time"),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(bytes)
    }

    /// Flags and body of the next frame.
    fn frame(&mut self) -> Result<(u8, Vec<u8>)> {
        let flags = self.exactly(1)?[0];
        let length = if flags & LONG == 0 {
            u64::from(self.exactly(1)?[0])
        } else {
            let bytes = self.exactly(8)?;
            bytes
                .iter()
                .fold(0, |length, byte| length << 8 | u64::from(*byte))
        };
        ensure!(
            length <= MAX_INCOMING_BYTES,
            "it sends a frame of {length} bytes: not a node"
        );
        Ok((flags, self.exactly(length as usize)?))
    }

    /// Reads the end of the handshake. Returns the maximum size and number of frames, if the node
    /// announces them.
    fn ready(&mut self) -> Result<FrameLimits> {
        let (flags, body) = self.frame().context("it does not complete the handshake")?;
        if flags & COMMAND != 0 && body.starts_with(b"\x05READY") {
            return Ok(limits(&body).unwrap_or(WIDEST));
        }
        match body.strip_prefix(b"\x05ERROR") {
            Some(reason) => {
                let reason = String::from_utf8_lossy(reason.get(1..).unwrap_or_default());
                bail!("{}", crate::output::printable(&reason))
            }
            None => bail!("it sends an unknown command in the handshake"),
        }
    }

    /// Waits for a subscription that matches the topic, as a message or as a command.
    fn subscription(&mut self, topic: &[u8]) -> Result<()> {
        loop {
            let (flags, body) = self.frame()?;
            let prefix = match flags & COMMAND {
                0 => body.strip_prefix(&[SUBSCRIBE]),
                _ => body.strip_prefix(b"\x09SUBSCRIBE"),
            };
            if prefix.is_some_and(|prefix| topic.starts_with(prefix)) {
                return Ok(());
            }
        }
    }
}

fn slow() -> io::Error {
    io::Error::new(
        io::ErrorKind::TimedOut,
        "it reads them slowly: a longer --timeout may help",
    )
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn subscriber(prefix: &[u8]) -> (zmq::Socket, TcpStream) {
        let socket = zmq::Context::new().socket(zmq::SUB).expect("a socket");
        socket.set_rcvtimeo(10_000).expect("an option");
        socket.set_subscribe(prefix).expect("an option");
        socket.bind("tcp://127.0.0.1:*").expect("a free port");
        let endpoint = socket.get_last_endpoint().expect("bound").expect("UTF-8");
        let address = endpoint.strip_prefix("tcp://").expect("tcp").to_string();
        (socket, TcpStream::connect(address).expect("it listens"))
    }

    #[test]
    fn a_socket_of_libzmq_receives_every_frame_as_it_was() {
        let (socket, stream) = subscriber(b"");
        let long = vec![7; 100_000];
        let messages: [&[&[u8]]; 4] = [
            &[b"topic"],
            &[b"topic", b""],
            &[b"topic", b"\x00\xff", b"c"],
            &[b"topic", &long],
        ];
        std::thread::scope(|scope| {
            // libzmq subscribes only while the program receives from its socket.
            let publishing = scope.spawn(|| {
                let mut publisher = Sender::publishing(stream, b"topic", TIMEOUT)?;
                messages
                    .iter()
                    .try_for_each(|frames| publisher.send(frames))?;
                anyhow::Ok(publisher.finish(TIMEOUT)?)
            });
            for frames in messages {
                assert_eq!(socket.recv_multipart(0).expect("received"), frames);
            }
            let published = publishing.join().expect("no panic");
            published.expect("libzmq closes when it has read everything");
        });
    }

    #[test]
    fn nothing_is_sent_without_a_matching_subscription() {
        let (socket, stream) = subscriber(b"other");
        socket.set_rcvtimeo(500).expect("an option");
        let error = std::thread::scope(|scope| {
            let wait = Duration::from_millis(500);
            let publishing = scope.spawn(move || Sender::publishing(stream, b"topic", wait));
            socket.recv_bytes(0).expect_err("nothing may come");
            publishing
                .join()
                .expect("no panic")
                .err()
                .expect("nobody asks for it")
        });
        assert!(
            format!("{error:#}").contains("does not subscribe to messages"),
            "{error:#}"
        );
    }

    #[test]
    fn waiting_for_a_node_that_does_not_read_times_out() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let stream = TcpStream::connect(address).expect("it listens");
        let (mut server, _) = listener.accept().expect("a client");
        server.write_all(&greeting()).expect("written");
        server
            .write_all(&ready_to_send("PUB", TOPIC, b"t"))
            .expect("written");
        server.write_all(&[0, 1, SUBSCRIBE]).expect("written");
        let mut publisher = Sender::publishing(stream, b"t", TIMEOUT).expect("a handshake");
        publisher.send(&[b"t"]).expect("sent");
        let finished = publisher.finish(Duration::from_millis(50));
        let error = finished.expect_err("the other side has not closed");
        assert!(error.to_string().contains("--timeout"), "{error}");
    }

    #[test]
    fn a_peer_with_another_protocol_is_detected() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            stream.write_all(&[b'x'; 64]).expect("written");
            let _ = stream.read(&mut [0; 64]);
        });
        let stream = TcpStream::connect(address).expect("it listens");
        let error = Sender::publishing(stream, b"t", TIMEOUT)
            .err()
            .expect("no ZMTP");
        assert!(error.to_string().contains("ZMTP 3"), "{error}");
        server.join().expect("the server ended");
    }
}
