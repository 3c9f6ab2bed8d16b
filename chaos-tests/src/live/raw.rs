//! ZMTP without a library, for clients that do things that no library does.

use super::process::Node;
use super::socket::publish_until;
use super::wait::TIMEOUT;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

/// A TCP connection to a node.
pub struct Raw {
    /// The connection, with [`TIMEOUT`] as its time-out.
    pub stream: TcpStream,
}

/// The 64 bytes of libzmq's greeting without security.
pub fn greeting(minor: u8) -> [u8; 64] {
    let mut bytes = [0; 64];
    bytes[0] = 0xff;
    // The length of an empty routing id and its flags, which a peer with ZMTP 1.0 would read.
    bytes[8] = 1;
    bytes[9..12].copy_from_slice(&[0x7f, 3, minor]);
    bytes[12..16].copy_from_slice(b"NULL");
    bytes
}

/// The READY command of a socket of this type.
pub fn ready(socket_type: &str) -> Vec<u8> {
    let mut body = b"\x05READY\x0bSocket-Type".to_vec();
    body.extend((socket_type.len() as u32).to_be_bytes());
    body.extend(socket_type.as_bytes());
    let mut frame = vec![4, u8::try_from(body.len()).expect("socket types are short")];
    frame.extend(body);
    frame
}

/// One frame of a message.
pub fn frame(body: &[u8], more: bool) -> Vec<u8> {
    let mut bytes = match u8::try_from(body.len()) {
        Ok(length) => vec![u8::from(more), length],
        Err(_) => [
            &[2 | u8::from(more)][..],
            &(body.len() as u64).to_be_bytes(),
        ]
        .concat(),
    };
    bytes.extend(body);
    bytes
}

impl Raw {
    /// Connects without sending anything.
    ///
    /// # Panics
    /// If the port is closed.
    pub fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect("the port is open");
        let limits = [
            stream.set_read_timeout(Some(TIMEOUT)),
            stream.set_write_timeout(Some(TIMEOUT)),
        ];
        limits
            .into_iter()
            .for_each(|it| it.expect("a time limit is above zero"));
        Self { stream }
    }

    /// Connects with a complete handshake, as a socket of this type.
    ///
    /// # Panics
    /// If the node's response is not valid ZMTP.
    pub fn handshake(address: &str, socket_type: &str) -> Self {
        Self::with_greeting(address, &greeting(0), socket_type)
    }

    /// Connects with another greeting.
    ///
    /// # Panics
    /// If the node's response is not valid ZMTP.
    pub fn with_greeting(address: &str, greeting: &[u8; 64], socket_type: &str) -> Self {
        let mut raw = Self::connect(address);
        raw.send(&[&greeting[..], &ready(socket_type)].concat());
        let mut theirs = [0; 64];
        raw.stream.read_exact(&mut theirs).expect("a greeting");
        let (flags, body) = raw.frame();
        assert!(
            flags & 4 == 4 && body.starts_with(b"\x05READY"),
            "READY, not {flags} {body:?}"
        );
        raw
    }

    /// Connects as libzmq 4.2 or later, with ZMTP 3.1.
    ///
    /// # Panics
    /// If the node's response is not valid ZMTP.
    pub fn modern(address: &str, socket_type: &str) -> Self {
        Self::with_greeting(address, &greeting(1), socket_type)
    }

    /// A subscriber that the whole mesh knows.
    ///
    /// # Panics
    /// If this takes too long.
    pub fn subscriber(node: &Node, prefix: &str) -> Self {
        let mut raw = Self::handshake(&node.client, "SUB");
        raw.subscribe(prefix.as_bytes());
        node.wait_subscribed(prefix);
        raw
    }

    /// A subscriber that reads nothing, with a full queue.
    pub fn stuck(node: &Node, topic: &str) -> Self {
        let raw = Self::subscriber(node, topic);
        publish_until(node, topic, "a full queue", || {
            node.metric("zmesh_queues_full", "") == 1
        });
        raw
    }

    /// Subscribes with ZMTP 3.0.
    pub fn subscribe(&mut self, prefix: &[u8]) {
        self.send(&frame(&[&[1], prefix].concat(), false));
    }

    /// Sends bytes. It is no error if the node has closed the connection.
    pub fn send(&mut self, bytes: &[u8]) {
        // The test sees the end of the connection when it reads.
        let _ = self.stream.write_all(bytes);
    }

    /// Closes the sending direction.
    pub fn end(&self) {
        // An error means that the node has closed the connection.
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// Returns the flags and the body of the next frame.
    ///
    /// # Panics
    /// If none arrives in time.
    pub fn frame(&mut self) -> (u8, Vec<u8>) {
        let mut flags = [0];
        self.stream.read_exact(&mut flags).expect("a frame");
        let mut length = [0; 8];
        let first = if flags[0] & 2 == 2 { 0 } else { 7 };
        self.stream
            .read_exact(&mut length[first..])
            .expect("its length");
        let length = usize::try_from(u64::from_be_bytes(length)).expect("a length that fits");
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body).expect("its body");
        (flags[0], body)
    }

    /// Waits until the node has closed the connection. Returns the bytes that it sent before.
    ///
    /// # Panics
    /// If the connection stays open.
    pub fn until_closed(&mut self) -> Vec<u8> {
        let mut received = Vec::new();
        let mut buffer = [0; 4096];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return received,
                Ok(count) => received.extend(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return received,
                Err(error) => panic!("the connection stays open after {received:?}: {error}"),
            }
        }
    }

    /// Whether the node has sent anything. The bytes remain unread.
    pub fn has_data(&self) -> bool {
        self.peek() > Some(0)
    }

    /// Whether the node has closed its side, and everything before is read.
    pub fn is_closed(&self) -> bool {
        self.peek() == Some(0)
    }

    fn peek(&self) -> Option<usize> {
        let mut byte = [0];
        let limit = |limit| {
            self.stream
                .set_read_timeout(Some(limit))
                .expect("above zero")
        };
        limit(Duration::from_millis(1));
        let peeked = self.stream.peek(&mut byte);
        limit(TIMEOUT);
        peeked.ok()
    }
}
