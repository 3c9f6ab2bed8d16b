//! The two ends of a path: ZeroMQ sockets, `zmesh-client`, or minimal clients of zmesh or NATS.

use std::time::Duration;

use anyhow::Result;

use super::{bare, nats, rust};

/// Timeout of a receive.
pub(super) const RECEIVE_TIMEOUT_MS: i32 = 500;
pub(super) const RECEIVE_TIMEOUT: Duration = Duration::from_millis(RECEIVE_TIMEOUT_MS as u64);

/// Sends messages of two frames, topic and payload.
pub(super) enum Publisher {
    Zmq(zmq::Socket),
    Rust(rust::Program),
    Bare(bare::Socket),
    Nats(nats::Publisher),
}

/// Receives the messages of a [`Publisher`].
pub(super) enum Subscriber {
    /// The socket and the last payload.
    Zmq(zmq::Socket, zmq::Message),
    Rust(Box<rust::Subscriber>),
    Bare(bare::Socket),
    Nats(nats::Subscriber),
}

/// The result of a receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Received {
    /// A measured message: see [`Subscriber::payload`].
    Message,
    /// A probe of a path, with its number.
    Probe(u64),
    /// The receive timed out.
    Nothing,
}

impl Publisher {
    /// Sends a measured message. It may wait in a buffer until [`Publisher::flush`].
    pub(super) fn send(&mut self, topic: &str, payload: &[u8]) -> Result<()> {
        match self {
            Self::Zmq(socket) => {
                socket.send(topic, zmq::SNDMORE)?;
                socket.send(payload, 0)?;
            }
            Self::Rust(program) => program.publish(topic, payload)?,
            Self::Bare(socket) => socket.publish(&[topic.as_bytes(), payload])?,
            Self::Nats(client) => client.send(topic, payload)?,
        }
        Ok(())
    }

    /// Sends a probe of a path. A third frame, or the subject, distinguishes it from a measured
    /// message.
    pub(super) fn probe(&mut self, topic: &str, path: u64) -> Result<()> {
        match self {
            Self::Zmq(socket) => {
                let probe: [&[u8]; 3] = [topic.as_bytes(), b"", &path.to_le_bytes()];
                socket.send_multipart(probe, 0)?;
            }
            Self::Rust(program) => program.publish(topic, ("", path.to_le_bytes()))?,
            Self::Bare(socket) => socket.send(&[topic.as_bytes(), b"", &path.to_le_bytes()]),
            Self::Nats(client) => client.probe(topic, path)?,
        }
        self.flush()
    }

    /// Writes all buffered messages.
    pub(super) fn flush(&mut self) -> Result<()> {
        match self {
            // libzmq writes in its own thread.
            Self::Zmq(_) => {}
            Self::Rust(program) => program.run(tokio::task::yield_now()),
            Self::Bare(socket) => socket.flush()?,
            Self::Nats(client) => client.flush()?,
        }
        Ok(())
    }

    /// Sleeps, while the messages that did not fit into the socket are written.
    pub(super) fn pause(&self, time: Duration) {
        match self {
            Self::Rust(program) => program.run(async { tokio::time::sleep(time).await }),
            Self::Zmq(_) | Self::Bare(_) | Self::Nats(_) => std::thread::sleep(time),
        }
    }
}

impl Subscriber {
    /// Waits for a message.
    pub(super) fn receive(&mut self) -> Result<Received> {
        let (socket, payload) = match self {
            Self::Zmq(socket, payload) => (socket, payload),
            Self::Rust(client) => return client.receive(RECEIVE_TIMEOUT),
            Self::Bare(socket) => return receive_bare(socket),
            Self::Nats(client) => return Ok(client.receive()?),
        };
        match socket.recv(payload, 0) {
            Ok(()) => {}
            Err(zmq::Error::EAGAIN | zmq::Error::EINTR) => return Ok(Received::Nothing),
            Err(error) => return Err(error.into()),
        }

        // The frames of a message arrive together, so this does not wait.
        socket.recv(payload, 0)?;
        if !payload.get_more() {
            return Ok(Received::Message);
        }

        socket.recv(payload, 0)?;
        let number = payload.first_chunk().copied().unwrap_or_default();
        Ok(Received::Probe(u64::from_le_bytes(number)))
    }

    /// Whether a message comes within so many milliseconds, which may be 0.
    pub(super) fn wait(&mut self, milliseconds: u16) -> Result<bool> {
        Ok(match self {
            Self::Zmq(socket, _) => socket.poll(zmq::POLLIN, milliseconds.into())? > 0,
            Self::Rust(client) => client.wait(Duration::from_millis(milliseconds.into()))?,
            Self::Bare(socket) => socket.wait(Duration::from_millis(milliseconds.into()))?,
            Self::Nats(client) => client.wait(milliseconds)?,
        })
    }

    /// The payload of the last measured message.
    pub(super) fn payload(&self) -> &[u8] {
        match self {
            Self::Zmq(_, payload) => payload,
            Self::Rust(client) => client.payload(),
            Self::Bare(socket) => socket.frames()[1],
            Self::Nats(client) => client.payload(),
        }
    }
}

fn receive_bare(socket: &mut bare::Socket) -> Result<Received> {
    if !socket.receive()? {
        return Ok(Received::Nothing);
    }
    let path = socket.frames()[2].first_chunk();
    Ok(path.map_or(Received::Message, |number| {
        Received::Probe(u64::from_le_bytes(*number))
    }))
}
