//! Finds out why a subscriber receives nothing.
//!
//! The ZeroMQ library in this program has no TCP keep-alive, and its heartbeats take a slow reader
//! for a lost node. So the node is probed over another connection.

use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Duration;

use crate::address::Address;

/// Interval of probes. A node that hangs is left after three of them.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The only topic that every client may subscribe to.
pub(crate) const TEST_TOPIC: &[u8] = b"$zmesh.denied";

/// The result of a probe.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Probed {
    Answers,
    /// The node answers, but its name has none of its former addresses.
    Elsewhere,
    Silent,
}

/// A time without messages. Invariant: at most one probe runs, and nothing waits for it.
#[derive(Default)]
pub(super) struct Silence {
    /// Returns the addresses of the node, and whether it answers.
    probe: Option<JoinHandle<(Vec<SocketAddr>, bool)>>,
    /// The first addresses that a probe has found.
    addresses: Vec<SocketAddr>,
}

impl Silence {
    /// Starts the next probe unless one is running. Returns the result of the one before it.
    pub(super) fn probe(&mut self, node: &Address) -> Option<Probed> {
        let finished = self.probe.take_if(|it| it.is_finished());
        let node = node.clone();
        let probe = move || (node.resolved(), node.answers());
        self.probe.get_or_insert_with(|| std::thread::spawn(probe));
        let (addresses, answers) = finished?.join().ok()?;
        Some(self.judge(&addresses, answers))
    }

    fn judge(&mut self, addresses: &[SocketAddr], answers: bool) -> Probed {
        if self.addresses.is_empty() {
            self.addresses = addresses.to_vec();
        }
        let stays = addresses.is_empty() || addresses.iter().any(|it| self.addresses.contains(it));
        match (answers, stays) {
            (false, _) => Probed::Silent,
            (true, true) => Probed::Answers,
            (true, false) => Probed::Elsewhere,
        }
    }
}

/// Makes a SUB socket send a subscription. A host that has restarted then resets the
/// connection, and the socket connects again.
pub(crate) fn test_connection(socket: &zmq::Socket) -> zmq::Result<()> {
    socket.set_subscribe(TEST_TOPIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_moved_once_it_answers_at_new_addresses_only() {
        let [old, new] = [1, 2].map(|it| SocketAddr::from(([127, 0, 0, it], 5555)));
        let mut silence = Silence::default();
        assert_eq!(silence.judge(&[old], false), Probed::Silent);
        assert_eq!(silence.judge(&[new, old], true), Probed::Answers);
        assert_eq!(silence.judge(&[new], false), Probed::Silent);
        assert_eq!(silence.judge(&[new], true), Probed::Elsewhere);
    }
}
