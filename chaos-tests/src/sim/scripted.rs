//! Clients that a script operates step by step. The checks of the patterns do not see them.

use bytes::Bytes;

use super::patterns::Socket;
use super::process::ProcessId;
use super::watch::ClientAt;
use super::world::World;

impl World {
    /// Connects a client.
    ///
    /// # Panics
    /// If the process has ended.
    pub fn connect(&mut self, at: ProcessId, socket: Socket) -> ClientAt {
        let client = self.with_data(at, |data, now, _| data.open_client(socket.kind(), now));
        (at, client.expect("the node runs"))
    }

    /// Connects a subscriber of these prefixes.
    pub fn connect_subscriber(&mut self, at: ProcessId, prefixes: &[&str]) -> ClientAt {
        let client = self.connect(at, Socket::Sub);
        for prefix in prefixes {
            self.with_data(at, |data, now, outside| {
                if let Err(error) = data.core.subscribe(client.1, prefix.as_bytes(), now) {
                    outside.watch.refused(at, &error.to_string());
                }
            });
        }
        client
    }

    /// Sends a message. All these clients have the same routing id.
    ///
    /// # Panics
    /// If the process has ended.
    pub fn send(&mut self, (at, client): ClientAt, frames: &[impl AsRef<[u8]>]) {
        let frames = Vec::from_iter(frames.iter().map(AsRef::as_ref));
        let sent = self.with_data(at, |data, now, outside| {
            data.seen_by(client, now, outside)
                .send_as(b"script", &frames);
        });
        sent.expect("the node runs");
    }

    /// The waiting messages of a client. There are none if its node is paused or has ended.
    pub fn receive(&mut self, (at, client): ClientAt) -> Vec<Vec<Bytes>> {
        let (mut outside, processes) = self.outside();
        let process = processes.get_mut(&at);
        let process = process.filter(|it| it.may_run_at() <= outside.now);
        let received = process.and_then(|it| {
            let now = it.clock(outside.now);
            Some(
                it.data
                    .as_mut()?
                    .seen_by(client, now, &mut outside)
                    .receive(),
            )
        });
        let received = received.unwrap_or_default();
        if !received.is_empty() {
            self.with_data(at, |_, _, _| ());
        }
        received
    }
}
