//! Clients that use HTTP, server-sent events and WebSocket.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use serde_json::Value;

use super::wait::TIMEOUT;

/// An HTTP request without the password of this process.
#[derive(Clone, Debug)]
pub struct Call {
    address: String,
    line: String,
    headers: String,
    body: Vec<u8>,
}

/// A response whose body has not been read.
#[derive(Debug)]
pub struct Response {
    /// Its status.
    pub status: u16,
    /// Its header lines, in lower case.
    pub headers: String,
    /// The last id among the server-sent events that were read.
    pub last_event_id: String,
    reader: BufReader<TcpStream>,
}

impl Call {
    /// A request such as `GET /api/v1/node`.
    pub fn new(address: &str, line: &str) -> Self {
        Self {
            address: address.into(),
            line: line.into(),
            headers: String::new(),
            body: Vec::new(),
        }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers += &format!("{name}: {value}\r\n");
        self
    }

    /// Sets the body.
    #[must_use]
    pub fn body(self, body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        let length = body.len().to_string();
        Self { body, ..self }.header("Content-Length", &length)
    }

    /// Sends it as HTTP/1.0, so that the body of the response is not chunked.
    pub fn send(self) -> Response {
        self.send_as("HTTP/1.0")
    }

    /// Asks for a WebSocket with the subprotocol `ZWS2.0`.
    pub fn upgrade(self) -> Response {
        self.header("Connection", "Upgrade")
            .header("Upgrade", "websocket")
            .header("Sec-WebSocket-Version", "13")
            .header("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")
            .header("Sec-WebSocket-Protocol", "ZWS2.0")
            .send_as("HTTP/1.1")
    }

    /// Opens a WebSocket, and exchanges routing ids.
    pub fn websocket(self) -> Response {
        let mut socket = self.upgrade();
        assert_eq!(socket.status, 101);
        socket.send_frame(1, &[0]);
        assert_eq!(socket.frame(), (2, vec![0]));
        socket
    }

    fn send_as(self, version: &str) -> Response {
        let Self {
            address,
            line,
            headers,
            body,
        } = self;
        let mut stream = TcpStream::connect(&address).expect("the node listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("it is open");
        let head = format!("{line} {version}\r\nHost: {address}\r\n{headers}\r\n");
        // The node may refuse the request before it has the body.
        let _ = stream.write_all(&[head.as_bytes(), &body].concat());
        let (mut reader, mut headers) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut headers).expect("a response comes") > 2 {}
        let status = headers.split(' ').nth(1).and_then(|it| it.parse().ok());
        Response {
            status: status.expect("a response has a status"),
            headers: headers.to_lowercase(),
            last_event_id: String::new(),
            reader,
        }
    }
}

impl Response {
    /// The status and the whole body.
    pub fn text(mut self) -> (u16, String) {
        let mut body = Vec::new();
        self.reader.read_to_end(&mut body).expect("the body ends");
        (self.status, String::from_utf8_lossy(&body).into())
    }

    /// The name and the data of the next server-sent event, or `None` at the end of the stream.
    pub fn event(&mut self) -> Option<(String, Value)> {
        let mut name = "message".to_string();
        loop {
            let mut line = String::new();
            self.reader.read_line(&mut line).expect("an event comes");
            match line.strip_suffix('\n')?.split_once(": ") {
                Some(("id", it)) => self.last_event_id = it.into(),
                Some(("event", it)) => name = it.into(),
                Some(("data", it)) => return Some((name, serde_json::from_str(it).expect("JSON"))),
                _ => {}
            }
        }
    }

    /// Reads up to the event `ready`, and returns the messages before it.
    pub fn until_ready(&mut self) -> Vec<Value> {
        let events = std::iter::repeat_with(|| self.event().expect("the stream stays open"));
        Vec::from_iter(events.take_while(|it| it.0 != "ready").map(|it| it.1))
    }

    /// Sends a binary WebSocket message that claims this length.
    pub fn send_frame(&mut self, length: usize, data: &[u8]) {
        self.write(&[&frame_head(0x82, length), data].concat());
    }

    /// Sends a ZeroMQ message over a WebSocket, in fragments of this size.
    pub fn send_message(&mut self, frames: &[impl AsRef<[u8]>], fragment: usize) {
        for (index, frame) in frames.iter().enumerate() {
            let data = [&[u8::from(index + 1 < frames.len())], frame.as_ref()].concat();
            let last = (data.len() - 1) / fragment;
            for (at, part) in data.chunks(fragment).enumerate() {
                let first = 0x80 * u8::from(at == last) + 2 * u8::from(at == 0);
                self.write(&[&frame_head(first, part.len()), part].concat());
            }
        }
    }

    /// Sends bytes as they are.
    pub fn write(&mut self, bytes: &[u8]) {
        self.reader.get_mut().write_all(bytes).expect("it is open");
    }

    /// The frames of the next ZeroMQ message on a WebSocket.
    pub fn message(&mut self) -> Vec<Vec<u8>> {
        let (opcode, mut data) = self.frame();
        assert_eq!(opcode, 2, "{}", String::from_utf8_lossy(&data));
        let mut frames = vec![data.split_off(1)];
        if data == [1] {
            frames.extend(self.message());
        }
        frames
    }

    /// The opcode and the data of the next WebSocket message, apart from pings.
    pub fn frame(&mut self) -> (u8, Vec<u8>) {
        let (mut opcode, mut data) = (0, Vec::new());
        // Each ping restarts the timeout of the socket. In the test of overload, a message can wait
        // for several rounds of stalled uploads.
        let deadline = Instant::now() + 5 * TIMEOUT;
        loop {
            assert!(Instant::now() < deadline, "only pings came");
            let first = self.number(1) as u8;
            let length = match self.number(1) {
                126 => self.number(2),
                127 => self.number(8),
                short => short,
            };
            let mut part = vec![0; length];
            self.reader.read_exact(&mut part).expect("it is whole");
            if first != 0x89 {
                opcode |= first & 0xf;
                data.append(&mut part);
                if first >= 0x80 {
                    return (opcode, data);
                }
            }
        }
    }

    /// The connection, without what was read ahead.
    pub fn into_stream(self) -> TcpStream {
        self.reader.into_inner()
    }

    fn number(&mut self, bytes: usize) -> usize {
        let mut number = [0; 8];
        let read = self.reader.read_exact(&mut number[8 - bytes..]);
        read.expect("a frame comes");
        u64::from_be_bytes(number) as usize
    }
}

/// The header of a client's WebSocket frame with this first byte. Its mask changes nothing.
pub fn frame_head(first: u8, length: usize) -> Vec<u8> {
    let mut head = vec![first];
    match u8::try_from(length) {
        Ok(short @ ..126) => head.push(0x80 | short),
        _ => head.extend([0xff].into_iter().chain((length as u64).to_be_bytes())),
    }
    head.extend([0; 4]);
    head
}
