//! Operations that may block run on threads of their own: looking up names, and checking whether an
//! address refuses connections.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use std::{io, thread};

use super::commands::{Command, GossipCommands};

/// How many lookups may wait. Further ones are dropped and requested again later.
const MAX_WAITING: usize = 64;
/// How long a check waits for a refusal. A refusal arrives within a round trip, but Windows retries
/// for two seconds before it reports one.
pub(super) const REFUSAL: Duration = Duration::from_millis(if cfg!(windows) { 2500 } else { 200 });
/// How many addresses of one name are used.
const MAX_ADDRESSES: usize = 16;

/// Two threads that send their answers to the gossip thread as commands. Dropping this handle ends
/// them, although a running lookup continues until the resolver gives up.
pub(super) struct Lookup {
    names: SyncSender<String>,
    /// The names whose lookups are running or queued. They are not queued again, because a lookup
    /// can take longer than the pause between two requests.
    pending: BTreeSet<String>,
    checks: SyncSender<(String, SocketAddr)>,
}

impl Lookup {
    /// Starts the two lookup threads, which send their answers through `commands`.
    pub(super) fn start(commands: &GossipCommands) -> io::Result<Self> {
        let (names, asked) = sync_channel(MAX_WAITING);
        let answers = commands.clone();
        thread::Builder::new()
            .name("gossip-names".into())
            .spawn(move || resolve_all(&asked, &answers))?;
        let (checks, asked) = sync_channel(MAX_WAITING);
        let answers = commands.clone();
        thread::Builder::new()
            .name("gossip-checks".into())
            .spawn(move || check_all(&asked, &answers))?;
        Ok(Self {
            names,
            pending: BTreeSet::new(),
            checks,
        })
    }

    /// Looks up `name:port`. Returns `false` if too many lookups wait.
    pub(super) fn resolve(&mut self, name: &str) -> bool {
        let is_pending =
            self.pending.contains(name) || self.names.try_send(name.to_owned()).is_ok();
        if is_pending {
            self.pending.insert(name.to_owned());
        }
        is_pending
    }

    /// Records that the answer for a name has arrived.
    pub(super) fn resolved(&mut self, name: &str) {
        self.pending.remove(name);
    }

    /// Checks whether connections to the member at `address` are refused. `to` is the numeric
    /// address.
    pub(super) fn check(&self, address: &str, to: SocketAddr) -> bool {
        self.checks.try_send((address.to_owned(), to)).is_ok()
    }
}

fn resolve_all(asked: &Receiver<String>, answers: &GossipCommands) {
    for name in asked {
        let found = match name.to_socket_addrs() {
            Ok(addresses) => addresses.take(MAX_ADDRESSES).collect(),
            Err(error) => {
                tracing::debug!(name, %error, "cannot look a gossip address up");
                Vec::new()
            }
        };
        // Without an answer, the name would never be looked up again.
        answers.send_blocking(Command::Resolved(name, found));
    }
}

fn check_all(asked: &Receiver<(String, SocketAddr)>, answers: &GossipCommands) {
    for (address, to) in asked {
        let result = TcpStream::connect_timeout(&to, REFUSAL);
        let refused = result.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
        answers.send(Command::Checked { address, refused });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Lookup {
        /// A lookup that never answers, and the receiver of the requested names.
        pub(in super::super) fn unanswered() -> (Self, Receiver<String>) {
            let (names, asked) = sync_channel(MAX_WAITING);
            let (checks, _) = sync_channel(MAX_WAITING);
            let pending = BTreeSet::new();
            let lookup = Self {
                names,
                pending,
                checks,
            };
            (lookup, asked)
        }
    }

    #[test]
    fn a_name_is_not_queued_again_before_its_answer() {
        let (mut lookup, asked) = Lookup::unanswered();
        assert!(lookup.resolve("a") && lookup.resolve("a") && lookup.resolve("b"));
        assert!(asked.try_iter().eq(["a", "b"]));
        lookup.resolved("a");
        assert!(lookup.resolve("a") && lookup.resolve("b"));
        assert!(asked.try_iter().eq(["a"]));
    }
}
