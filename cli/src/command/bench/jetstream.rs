//! Pushes to a JetStream work queue with three replicas on files. It sends no ids for
//! deduplication.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::disk::Pusher;
use super::ends::Received;
use super::nats::{Publisher, Subscriber};

/// How long the servers may take to elect a leader, or to ack.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct JetStream {
    publisher: Publisher,
    replies: Subscriber,
    stream: String,
    inbox: String,
}

impl JetStream {
    /// Connects, and creates a stream.
    pub(super) fn connect(server: SocketAddr, stream: String) -> Result<Self> {
        let inbox = format!("inbox.{stream}");
        let mut client = Self {
            publisher: Publisher::connect(server)?,
            replies: Subscriber::connect(server, &inbox)?,
            stream,
            inbox,
        };

        let config = json!({
            "name": client.stream,
            "subjects": [client.stream],
            "retention": "workqueue",
            "storage": "file",
            "num_replicas": 3,
        });
        client.call("CREATE", &config.to_string())?;
        Ok(client)
    }

    /// Repeats a request of the API for streams until it succeeds.
    fn call(&mut self, verb: &str, body: &str) -> Result<()> {
        let subject = format!("$JS.API.STREAM.{verb}.{}", self.stream);
        let start = Instant::now();
        loop {
            self.publisher
                .request(&subject, &self.inbox, body.as_bytes())?;
            self.publisher.flush()?;
            let is_answered = self.replies.wait(5000)?;
            if is_answered && self.replies.receive()? == Received::Message && !self.is_error() {
                return Ok(());
            }
            let answer = String::from_utf8_lossy(self.replies.payload());
            ensure!(
                start.elapsed() < TIMEOUT,
                "JetStream is not ready: {answer}"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn is_error(&self) -> bool {
        self.replies
            .payload()
            .windows(7)
            .any(|it| it == b"\"error\"")
    }
}

impl Pusher for JetStream {
    fn push(&mut self, _: u64, body: &[u8]) -> Result<()> {
        Ok(self.publisher.request(&self.stream, &self.inbox, body)?)
    }

    fn acks(&mut self) -> Result<u64> {
        self.publisher.flush()?;
        let start = Instant::now();
        let mut acks = 0;
        while acks == 0 || self.replies.wait(0)? {
            if self.replies.receive()? == Received::Message {
                let answer = || String::from_utf8_lossy(self.replies.payload());
                ensure!(!self.is_error(), "JetStream has refused: {}", answer());
                acks += 1;
            }
            ensure!(
                acks > 0 || start.elapsed() < TIMEOUT,
                "no ack from JetStream"
            );
        }
        Ok(acks)
    }

    fn finish(&mut self) -> Result<()> {
        self.call("DELETE", "")
    }
}
