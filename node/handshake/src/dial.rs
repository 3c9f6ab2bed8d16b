//! Looks up the names of nodes, and tries their addresses side by side.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::Range;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// After this time, the next address is tried beside one that has not answered (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(500);
/// How long a search waits for the first look-up of a name. A later result serves the next search.
const FIRST_LOOKUP: Duration = Duration::from_secs(2);
/// How long a search waits for a look-up if an earlier look-up has a result.
const LATER_LOOKUP: Duration = Duration::from_millis(250);

/// What the look-ups of a name have found.
#[derive(Debug, Default)]
struct Found {
    /// The result of the last successful look-up. It stays in use while the name service is down,
    /// because nodes rarely move.
    sockets: Vec<SocketAddr>,
    error: Option<String>,
    is_pending: bool,
}

/// An entry of a list of nodes. Its clones share their look-ups.
#[derive(Clone, Debug)]
pub struct Address {
    /// `HOST:PORT` or `ipc://PATH`.
    pub text: String,
    found: watch::Sender<Found>,
}

impl Address {
    /// An address that has not been looked up.
    pub fn new(text: String) -> Self {
        let found = watch::Sender::default();
        Self { text, found }
    }

    /// The path of an IPC address, or `None` for a TCP address.
    pub fn ipc_path(&self) -> Option<&str> {
        self.text.strip_prefix("ipc://")
    }

    /// Looks the name up each time, because a node can return with another address.
    pub async fn sockets(&self) -> Result<Vec<SocketAddr>, String> {
        if let Ok(socket) = self.text.parse() {
            return Ok(vec![socket]);
        }

        let mut found = self.found.subscribe();
        let mut time_limit = FIRST_LOOKUP;
        let is_due = self.found.send_if_modified(|found| {
            if !found.sockets.is_empty() || found.error.is_some() {
                time_limit = LATER_LOOKUP;
            }
            !std::mem::replace(&mut found.is_pending, true)
        });
        if is_due {
            self.begin_lookup();
        }

        let lookup = found.wait_for(|it| !it.is_pending);
        let is_late = timeout(time_limit, lookup).await.is_err();
        if is_late {
            let late = || "the look-up of its name has no answer".into();
            self.found
                .send_modify(|it| _ = it.error.get_or_insert_with(late));
        }

        let found = found.borrow();
        match (&found.sockets[..], &found.error) {
            ([], Some(error)) => Err(error.clone()),
            ([], None) => Err("the name has no address".into()),
            (sockets, _) => Ok(sockets.to_vec()),
        }
    }

    /// Starts a look-up on a thread of its own, because a runtime that ends would wait for its
    /// blocking tasks.
    fn begin_lookup(&self) {
        let text = self.text.clone();
        let found = self.found.clone();
        let thread = std::thread::Builder::new().name("zmesh look-up".into());
        let started = thread.spawn(move || {
            let sockets = text.to_socket_addrs();
            found.send_modify(|it| it.record_result(sockets.map(Vec::from_iter)));
        });
        if let Err(error) = started {
            self.found.send_modify(|it| it.record_result(Err(error)));
        }
    }
}

impl Found {
    fn record_result(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.is_pending = false;
        match result {
            Ok(sockets) => {
                self.sockets = sockets;
                self.error = None;
            }
            Err(error) => self.error = Some(error.to_string()),
        }
    }
}

/// Where a node listens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The position in the list of addresses.
    pub index: usize,
    /// One of the hosts that the address resolves to. `None` for IPC.
    pub socket: Option<SocketAddr>,
}

impl Target {
    /// Opens a TCP connection within this time.
    pub async fn connect(self, time_limit: Duration) -> io::Result<TcpStream> {
        let socket = self.socket.ok_or(io::ErrorKind::Unsupported)?;
        let stream = timeout(time_limit, TcpStream::connect(socket)).await??;
        // TCP can connect a socket to itself while nothing listens on a local port.
        if stream.local_addr()? == socket {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

/// Where a round begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct Start {
    /// The first target, unless it is tried last.
    pub target: Target,
    /// Whether the target is tried last, because it has just failed.
    pub is_last: bool,
    /// How many further hosts of each name are tried last.
    pub shift: usize,
}

impl Start {
    /// The candidates of a round without the target, which is the first or the last one.
    fn others_in<T>(self, all: &mut [T]) -> &mut [T] {
        let split = if self.is_last {
            all.split_last_mut()
        } else {
            all.split_first_mut()
        };
        split.map(|(_, others)| others).unwrap_or_default()
    }
}

/// How an attempt has ended.
#[derive(Debug)]
pub enum Outcome<T> {
    /// The name has no address, for this reason.
    Unknown(String),
    /// The result of the caller's attempt.
    Tried(T),
}

enum Step {
    LookUp(usize, Address),
    Open {
        target: Target,
        /// Whether there is another node to choose.
        has_choice: bool,
    },
}

enum Progress<T> {
    Found(Vec<SocketAddr>),
    Ended(Outcome<T>),
}

/// Tries each host of each address once. Dropping the round cancels its attempts.
///
/// Invariant: a look-up or a host that hangs delays the next by no more than a head start.
pub struct Round<T> {
    start: Start,
    has_choice: bool,
    /// See [`Self::spread`].
    offset: usize,
    steps: VecDeque<Step>,
    running: JoinSet<(Target, Progress<T>)>,
}

impl<T: Send + 'static> Round<T> {
    /// A round of the addresses in a range of the list.
    pub fn new(addresses: &[Address], choice: Range<usize>, start: Start) -> Self {
        let count = choice.len();
        let first = if start.is_last {
            start.target.index + 1
        } else {
            start.target.index
        };
        let step = |index: usize| match addresses[index].ipc_path() {
            Some(_) => Step::Open {
                target: Target {
                    index,
                    socket: None,
                },
                has_choice: count > 1,
            },
            None => Step::LookUp(index, addresses[index].clone()),
        };

        let indices = (0..count).map(|it| choice.start + (first + it) % count);
        Self {
            start,
            has_choice: count > 1,
            offset: 0,
            steps: indices.map(step).collect(),
            running: JoinSet::new(),
        }
    }

    /// Rotates the order of all addresses and hosts by `offset`, except the one at the start. With
    /// random offsets, the callers that have lost a node spread over all other nodes.
    pub fn spread(mut self, offset: usize) -> Self {
        let steps = self.steps.make_contiguous();
        rotate(self.start.others_in(steps), offset);
        self.offset = offset;
        self
    }

    /// Waits for the next attempt that ends. `open` starts an attempt. Its second argument says
    /// whether there are other nodes to choose from.
    pub async fn next<F>(
        &mut self,
        open: impl Fn(Target, bool) -> F,
    ) -> Option<(Target, Outcome<T>)>
    where
        F: Future<Output = T> + Send + 'static,
    {
        while !self.steps.is_empty() || !self.running.is_empty() {
            match self.steps.pop_front() {
                Some(Step::LookUp(index, address)) => {
                    self.running.spawn(async move {
                        let progress = match address.sockets().await {
                            Ok(sockets) => Progress::Found(sockets),
                            Err(why) => Progress::Ended(Outcome::Unknown(why)),
                        };
                        let target = Target {
                            index,
                            socket: None,
                        };
                        (target, progress)
                    });
                }
                Some(Step::Open { target, has_choice }) => {
                    let attempt = open(target, has_choice);
                    self.running.spawn(async move {
                        (target, Progress::Ended(Outcome::Tried(attempt.await)))
                    });
                }
                None => {}
            }
            match timeout(HEAD_START, self.running.join_next()).await {
                Ok(Some(Ok((target, Progress::Ended(outcome))))) => return Some((target, outcome)),
                Ok(Some(Ok((target, Progress::Found(sockets))))) => self.add(target.index, sockets),
                _ => {}
            }
        }
        None
    }

    fn add(&mut self, index: usize, mut sockets: Vec<SocketAddr>) {
        let Start {
            target,
            is_last,
            shift,
        } = self.start;
        let known = sockets.iter().position(|it| Some(*it) == target.socket);
        let first = match known {
            Some(position) if is_last => position + 1,
            Some(position) => position,
            None => 0,
        };
        let rotation = (first + shift) % sockets.len();
        sockets.rotate_left(rotation);
        match known {
            Some(_) => rotate(self.start.others_in(&mut sockets), self.offset),
            None => rotate(&mut sockets, self.offset),
        }

        let has_choice = self.has_choice || sockets.len() > 1;
        for socket in sockets.into_iter().rev().map(Some) {
            let target = Target { index, socket };
            self.steps.push_front(Step::Open { target, has_choice });
        }
    }
}

fn rotate<T>(items: &mut [T], offset: usize) {
    items.rotate_left(offset.checked_rem(items.len()).unwrap_or(0));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ports in the order of a round that starts at port 1.
    async fn order(names: &[&[u16]], is_last: bool, offset: usize) -> Vec<u16> {
        let socket = |port: &u16| SocketAddr::from(([127, 0, 0, 1], *port));
        let addresses: Vec<_> = names
            .iter()
            .map(|ports| {
                if let [port] = ports {
                    return Address::new(socket(port).to_string());
                }
                let address = Address::new("name".into());
                address.found.send_replace(Found {
                    sockets: ports.iter().map(socket).collect(),
                    error: None,
                    is_pending: true,
                });
                address
            })
            .collect();
        let start = Start {
            target: Target {
                index: 0,
                socket: Some(socket(&1)),
            },
            is_last,
            shift: 0,
        };

        let mut round = Round::new(&addresses, 0..names.len(), start).spread(offset);
        let mut ports = Vec::new();
        while let Some((target, _)) = round.next(|_, _| async {}).await {
            ports.push(target.socket.unwrap().port());
        }
        ports
    }

    #[tokio::test]
    async fn the_callers_of_one_node_spread_over_all_others() {
        for names in [&[&[1][..], &[2], &[3]][..], &[&[1, 2, 3]]] {
            assert_eq!(order(names, true, 0).await, [2, 3, 1]);
            assert_eq!(order(names, true, 5).await, [3, 2, 1]);
            assert_eq!(order(names, false, 4).await, [1, 2, 3]);
            assert_eq!(order(names, false, 1).await, [1, 3, 2]);
        }
        assert_eq!(order(&[&[1]], true, 7).await, [1]);
    }

    #[tokio::test]
    async fn neither_a_look_up_nor_a_host_that_hangs_keeps_a_round_from_the_next_host() {
        let addresses = ["dead", "mesh"].map(|it| Address::new(it.into()));
        let sockets = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        for (address, known) in addresses.iter().zip([&[][..], &sockets]) {
            // No look-up begins beside one that is pending.
            address
                .found
                .send_modify(|it| (it.sockets, it.is_pending) = (known.to_vec(), true));
        }
        let open = |target: Target, _| async move {
            if target.socket == Some(sockets[0]) {
                std::future::pending::<()>().await;
            }
        };
        let mut round = Round::new(&addresses, 0..2, Start::default());
        while let Some((target, outcome)) = round.next(open).await {
            if matches!(outcome, Outcome::Tried(())) {
                return assert_eq!(target.socket, Some(sockets[1]));
            }
        }
        panic!("no host was reached");
    }

    #[tokio::test]
    async fn the_result_of_a_slow_look_up_serves_the_next_round() {
        let (address, socket) = (Address::new("\0".into()), ([127, 0, 0, 1], 1).into());
        address
            .found
            .send_modify(|it| it.record_result(Ok(vec![socket])));
        assert_eq!(address.sockets().await, Ok(vec![socket]));
    }
}
