//! A node that a test plays itself.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use zmesh_client::{Client, Options};
use zmesh_handshake::handshake::{Policy, accept};
use zmesh_zmtp::frames::{COMMAND, FrameLimits, LONG, MORE, command_parts, message};
use zmesh_zmtp::heartbeat::pong;

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 100_000,
    frames: 10,
};
const TIMEOUT: Duration = Duration::from_secs(40);

pub(crate) async fn start() -> (TcpListener, Client) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = Options::new(listener.local_addr().unwrap().to_string());
    (listener, options.build().unwrap())
}

/// A client that knows two nodes.
pub(crate) async fn start_two() -> (TcpListener, TcpListener, Client) {
    let (first, second) = (start().await.0, start().await.0);
    let [a, b] = [&first, &second].map(|it| it.local_addr().unwrap());
    (
        first,
        second,
        Options::new(format!("{a},{b}")).build().unwrap(),
    )
}

pub(crate) struct Node(BufReader<TcpStream>);

impl Node {
    pub(crate) async fn accept(listener: &TcpListener) -> Self {
        Self::accept_with(listener, &["$zmesh.notice", "ready"]).await
    }

    /// As a node of 0.2.0.
    pub(crate) async fn accept_as_old(listener: &TcpListener) -> Self {
        let text = "$zmesh.notices is not a command";
        Self::accept_with(listener, &["$zmesh.error", "bad_request", text, ""]).await
    }

    /// Gives this answer to a DEALER socket, which must ask for notices.
    pub(crate) async fn accept_with(listener: &TcpListener, answer: &[&str]) -> Self {
        Self::greet(listener, "DEALER", answer).await
    }

    /// The other nodes lack the features, like those of 0.2.2.
    pub(crate) async fn accept_with_features(listener: &TcpListener) -> Self {
        Self::greet(listener, "ROUTER", &["$zmesh.notice", "ready"]).await
    }

    /// Only the handshake of a ROUTER socket lists features.
    async fn greet(listener: &TcpListener, socket_type: &'static str, answer: &[&str]) -> Self {
        // A slow test can find an attempt that the client has given up.
        let (remote, stream) = loop {
            let (mut stream, _) = soon(listener.accept()).await.unwrap();
            let shaken = accept(&mut stream, Policy::OPEN, Some(LIMITS), |_, _| {
                Ok(socket_type)
            });
            if let Ok((remote, _)) = shaken.await {
                break (remote, stream);
            }
        };
        let mut node = Self(BufReader::new(stream));
        if remote.socket_type == "DEALER" {
            assert_eq!(node.receive().await, ["$zmesh.notices"]);
            node.send(answer).await;
        }
        node
    }

    pub(crate) async fn tell(&mut self, state: &str) {
        self.send(&["$zmesh.notice", state]).await;
    }

    /// Answers `$zmesh.sync`.
    pub(crate) async fn sync(&mut self) {
        let id = self.expect("$zmesh.sync").await;
        self.send(&["$zmesh.synced", &id[0]]).await;
    }

    /// Returns the messages up to the end of the connection.
    pub(crate) async fn rest(mut self) -> Vec<Vec<String>> {
        let mut messages = Vec::new();
        while let Some(message) = soon(self.read()).await {
            messages.push(message);
        }
        messages
    }

    pub(crate) async fn send(&mut self, frames: &[&str]) {
        self.0.write_all(&message(frames)).await.unwrap();
    }

    pub(crate) async fn receive(&mut self) -> Vec<String> {
        soon(self.read()).await.expect("a message")
    }

    /// Skips messages up to the next PING.
    pub(crate) async fn answer_ping(&mut self) {
        while soon(self.frame()).await.unwrap().0 & COMMAND == 0 {}
    }

    async fn read(&mut self) -> Option<Vec<String>> {
        let mut frames = Vec::new();
        loop {
            let (flags, body) = self.frame().await?;
            if flags & COMMAND == 0 {
                frames.push(String::from_utf8(body).unwrap());
                if flags & MORE == 0 {
                    return Some(frames);
                }
            }
        }
    }

    /// The flags and the body of a frame. It answers PINGs.
    async fn frame(&mut self) -> Option<(u8, Vec<u8>)> {
        let flags = self.0.read_u8().await.ok()?;
        let length = match flags & LONG {
            0 => self.0.read_u8().await.unwrap().into(),
            _ => self.0.read_u64().await.unwrap(),
        };
        let mut body = vec![0; length as usize];
        self.0.read_exact(&mut body).await.unwrap();
        if flags & COMMAND != 0 {
            // The client may have closed the connection after its PING.
            let _ = (self.0.write_all(&pong(command_parts(&body).unwrap().1))).await;
        }
        Some((flags, body))
    }

    /// Skips other messages. Returns the frames after the first.
    pub(crate) async fn expect(&mut self, first: &str) -> Vec<String> {
        let found = async {
            loop {
                let mut frames = self.receive().await;
                if frames.remove(0) == first {
                    return frames;
                }
            }
        };
        tokio::time::timeout(TIMEOUT, found).await.expect(first)
    }
}

/// Fails instead of waiting for ever.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future)
        .await
        .expect("a result in time")
}

/// Polls a future once, and drops it.
pub(crate) async fn cancel<T>(future: impl Future<Output = T>) -> Poll<T> {
    let mut future = pin!(tokio::task::unconstrained(future));
    poll_fn(|it| Poll::Ready(future.as_mut().poll(it))).await
}
