//! The ZMTP handshake from both sides. The result must not depend on how the bytes are divided,
//! later bytes must remain unread, and the response must be short.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};
use zmesh_node::zmtp::frames::{WIDEST, command_parts, put_command};
use zmesh_node::zmtp::greeting::{
    GREETING_BYTES, MAX_READY_BYTES, Mechanism, SIGNATURE_BYTES, error, error_reason, greeting,
    ready, socket_type,
};
use zmesh_node::zmtp::handshake::{HandshakeError, Policy, Remote, accept, connect};
use zmesh_node::zmtp::heartbeat;

use super::script::Script;

/// A greeting, and an ERROR with the longest reason.
const MOST_ANSWERED: usize = GREETING_BYTES + 9 + 6 + 256;

/// The result of a handshake.
#[derive(Debug)]
pub(crate) struct HandshakeResult {
    pub(crate) result: Result<Remote, HandshakeError>,
    /// Number of bytes read from the peer.
    taken: usize,
    answered: Vec<u8>,
}

/// Runs a script. Its first two bytes determine how the others are divided, and which side
/// connects.
pub fn run(bytes: &[u8]) {
    let mut script = Script::new(bytes);
    let accepts = script.flag();
    let step = usize::from(script.byte()) + 1;
    let stream = script.rest();
    let whole = run_handshake(accepts, stream, usize::MAX);
    let cut = run_handshake(accepts, stream, step);
    assert_eq!((cut.taken, &cut.answered), (whole.taken, &whole.answered));
    match (&whole.result, &cut.result) {
        (Ok(whole), Ok(cut)) => assert_eq!(whole, cut),
        (Err(whole), Err(cut)) => assert_eq!(whole.to_string(), cut.to_string()),
        _ => panic!("{whole:?} in one piece, {cut:?} in pieces of {step}"),
    }
    assert!(whole.answered.len() <= MOST_ANSWERED, "the answer is short");
    assert!(whole.taken <= GREETING_BYTES + 9 + MAX_READY_BYTES);
    if let Ok(remote) = whole.result {
        assert!(remote.minor <= 1);
        assert!(
            whole
                .answered
                .starts_with(&greeting(Mechanism::Null)[..SIGNATURE_BYTES])
        );
    }
    texts(stream);
}

/// Reads the texts of unchecked bytes.
fn texts(bytes: &[u8]) {
    let _ = socket_type(bytes);
    let _ = error_reason(bytes);
    // Escaped text for logs must be printable.
    let mut text = String::from_utf8_lossy(&bytes[..bytes.len().min(400)]).into_owned();
    text.retain(|c| !c.is_control() && c != '\\');
    let command = error(&text);
    let header = if command[0] & 2 != 0 { 9 } else { 2 };
    let reason = error_reason(&command[header..]).expect("an ERROR has a reason");
    assert!(text.starts_with(&reason) && reason.len() + 3 >= text.len().min(255));
    let pong = heartbeat::pong(bytes);
    let (name, context) = command_parts(&pong[2..]).expect("a PONG is a command");
    assert!(name == b"PONG" && (context.is_empty() || bytes[2..].starts_with(context)));
}

/// Runs the handshake with a peer that sends these bytes and then closes the connection.
pub(crate) fn run_handshake(accepts: bool, stream: &[u8], step: usize) -> HandshakeResult {
    let mut wire = Wire {
        input: stream,
        step,
        rested: false,
        output: Vec::new(),
    };
    let answer = |client: &str, _: Option<&[u8]>| match client {
        "PUB" | "XPUB" => Ok("XSUB"),
        "DEALER" => Ok("ROUTER"),
        other => Err(format!("no {other} sockets here")),
    };
    let result = if accepts {
        finish(accept(&mut wire, Policy::OPEN, None, answer))
    } else {
        finish(connect(&mut wire, "DEALER", None))
    };
    HandshakeResult {
        result: result.map(|(remote, _)| remote),
        taken: stream.len() - wire.input.len(),
        answered: wire.output,
    }
}

/// Runs a future that waits only for [`Wire`]. Time-outs need a runtime, whose clock is stopped.
fn finish<T>(future: impl Future<Output = T>) -> T {
    thread_local! {
        static RUNTIME: Runtime = Builder::new_current_thread()
            .enable_time()
            .build()
            .expect("a runtime needs nothing of the system");
    }
    RUNTIME.with(|runtime| {
        let _within = runtime.enter();
        drive(future)
    })
}

fn drive<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut context) {
            return result;
        }
    }
}

/// A connection in memory whose peer has sent everything. It reads and writes small pieces, and
/// every second call has to wait.
struct Wire<'a> {
    input: &'a [u8],
    step: usize,
    rested: bool,
    output: Vec<u8>,
}

impl Wire<'_> {
    fn has_to_wait(&mut self) -> bool {
        self.rested = !self.rested;
        self.step < usize::MAX && self.rested
    }
}

impl AsyncRead for Wire<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_to_wait() {
            return Poll::Pending;
        }
        let count = self.input.len().min(buffer.remaining()).min(self.step);
        let (taken, rest) = self.input.split_at(count);
        buffer.put_slice(taken);
        self.input = rest;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.has_to_wait() {
            return Poll::Pending;
        }
        let count = bytes.len().min(self.step);
        self.output.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Greetings and first commands of several versions, mechanisms and socket types.
pub fn examples() -> Vec<Vec<u8>> {
    let opening = |accepts: u8, greeting: &[u8], command: &[u8]| {
        [&[accepts, 10], greeting, command, b"\x00\x05topic"].concat()
    };
    let with_mechanism = greeting;
    let greeting = || with_mechanism(Mechanism::Null);
    let mut old = greeting();
    old[10] = 1;
    let curve = with_mechanism(Mechanism::Curve);
    let plain = with_mechanism(Mechanism::Plain);
    let mut names = Vec::new();
    put_command(&mut names, "HELLO", b"\x05serve\x00");
    put_command(&mut names, "INITIATE", &ready("REP", None)[8..]);
    let mut later = greeting();
    (later[10], later[11]) = (4, 9);
    let mut long = Vec::new();
    put_command(
        &mut long,
        "READY",
        &[&[9][..], &[b'x'; 9], &[0, 0, 1, 44], &[b'y'; 300]].concat(),
    );
    vec![
        opening(1, &greeting(), &ready("PUB", Some(WIDEST))),
        opening(1, &greeting(), &ready("DEALER", None)),
        opening(1, &greeting(), &ready("REQ", None)),
        opening(1, &later, &ready("XPUB", None)),
        opening(1, &greeting(), &long),
        opening(0, &greeting(), &ready("ROUTER", None)),
        opening(0, &greeting(), &error("another cluster")),
        opening(1, &old, b""),
        opening(0, &curve, b""),
        opening(1, &plain, &names),
        vec![1, 0, 1, 0],
    ]
}
