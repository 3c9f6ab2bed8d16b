//! Requests with a minimal ZMTP client. Like that for NATS, it is a blocking TCP socket without
//! another thread, and writes before each read.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use zmesh_node::zmtp::frames::{Item, WIDEST, command_parts, frames, item_at, put_header};
use zmesh_node::zmtp::greeting::{GREETING_BYTES, Mechanism, greeting, ready};
use zmesh_node::zmtp::heartbeat;

use super::{NO_ANSWER, Plan, Requester, Run, ask};

const BUFFER_BYTES: usize = 256 << 10;

/// A DEALER socket.
struct Dealer {
    stream: TcpStream,
    buffer: Vec<u8>,
    /// The bytes that are read and not parsed.
    rest: Range<usize>,
    outgoing: Vec<u8>,
}

pub(super) fn run(plan: &Plan, [from, to]: [SocketAddr; 2], service: &str) -> Result<Run> {
    let (mut worker, credit) = (Dealer::connect(to, None)?, plan.in_flight.to_string());
    worker.send(&[b"$zmesh.serve", service.as_bytes(), credit.as_bytes()]);
    let dealer = Dealer::connect(from, Some(plan.timeout))?;
    let (mut requester, stopper) = (Calls { dealer, service }, worker.stream.try_clone()?);
    thread::scope(|scope| {
        scope.spawn(move || {
            while let Ok(request) = worker.receive() {
                worker.outgoing.extend_from_slice(&worker.buffer[request]);
            }
        });
        let run = requester
            .wait_for_worker(plan.timeout)
            .and_then(|()| ask(plan, &mut requester));
        // It fails only if the worker's connection has ended already.
        let _ = stopper.shutdown(Shutdown::Both);
        run
    })
}

impl Dealer {
    fn connect(node: SocketAddr, timeout: Option<Duration>) -> Result<Self> {
        let mut stream = TcpStream::connect(node)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(timeout)?;
        stream.write_all(&greeting(Mechanism::Null))?;
        stream.read_exact(&mut [0; GREETING_BYTES])?;
        Ok(Self {
            stream,
            buffer: vec![0; BUFFER_BYTES],
            rest: 0..0,
            outgoing: ready("DEALER", None),
        })
    }

    fn send(&mut self, frames: &[&[u8]]) {
        for (number, frame) in (1..).zip(frames) {
            put_header(&mut self.outgoing, number < frames.len(), frame.len());
            self.outgoing.extend_from_slice(frame);
        }
    }

    /// The position of the next message in the buffer.
    fn receive(&mut self) -> Result<Range<usize>> {
        loop {
            match item_at(&self.buffer[..self.rest.end], self.rest.start, WIDEST)? {
                Item::Message(span) => {
                    self.rest.start = span.range().end;
                    return Ok(span.range());
                }
                Item::Command { body, end } => {
                    if let Some((b"PING", data)) = command_parts(&self.buffer[body]) {
                        self.outgoing.extend_from_slice(&heartbeat::pong(data));
                    }
                    self.rest.start = end;
                }
                Item::Inner { .. } => bail!("the node has sent a command within a message"),
                Item::Incomplete { need } => self.exchange(need)?,
            }
        }
    }

    /// Writes everything, and reads once.
    fn exchange(&mut self, need: usize) -> Result<()> {
        self.stream.write_all(&self.outgoing)?;
        self.outgoing.clear();
        self.buffer.copy_within(self.rest.clone(), 0);
        self.rest = 0..self.rest.len();
        self.buffer.resize(self.buffer.len().max(need), 0);
        match self.stream.read(&mut self.buffer[self.rest.end..]) {
            Ok(0) => bail!("the node has closed the connection"),
            Ok(length) => self.rest.end += length,
            Err(it) if matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                bail!(NO_ANSWER)
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// The first three frames of the next message.
    fn receive_start(&mut self) -> Result<[&[u8]; 3]> {
        let message = self.receive()?;
        let mut all = frames(&self.buffer, message).map(|it| &self.buffer[it.1]);
        Ok([(); 3].map(|()| all.next().unwrap_or_default()))
    }
}

struct Calls<'a> {
    dealer: Dealer,
    service: &'a str,
}

impl Calls<'_> {
    fn wait_for_worker(&mut self, timeout: Duration) -> Result<()> {
        let start = Instant::now();
        loop {
            self.send(0, b"")?;
            match self.dealer.receive_start()? {
                [b"$zmesh.error", b"no_worker", _] => ensure!(start.elapsed() < timeout, NO_ANSWER),
                [b"$zmesh.error", _, text] => {
                    bail!("the mesh refuses: {}", String::from_utf8_lossy(text))
                }
                _ => return Ok(()),
            }
        }
    }
}

impl Requester for Calls<'_> {
    fn send(&mut self, number: u64, body: &[u8]) -> Result<()> {
        let (id, service) = (number.to_le_bytes(), self.service.as_bytes());
        self.dealer.send(&[b"$zmesh.request", &id, service, body]);
        Ok(())
    }

    fn receive(&mut self, _: Duration) -> Result<u64> {
        match self.dealer.receive_start()? {
            [b"$zmesh.error", _, text] => {
                bail!("a request failed: {}", String::from_utf8_lossy(text))
            }
            [_, id, _] => Ok(u64::from_le_bytes(
                *id.first_chunk().context("an answer has a name")?,
            )),
        }
    }
}
