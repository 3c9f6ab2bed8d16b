//! A SUB socket that stays connected to one node or to all living members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use zmesh_node::report::current::Members;

use crate::address::Address;
use crate::connection::{TEST_TOPIC, test_connection};
use crate::http::Answer;
use crate::{access, http};

/// Timeout of the first connection.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the members are queried.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum wait for an event before new members are connected.
const WAIT_MS: i32 = 200;
/// Maximum number of members to follow. Their addresses are kept, so that another member can be
/// queried if the first node does not answer.
const REMEMBERED: usize = 1000;

/// The socket, and the changes from the thread that queries the members.
pub(super) struct Following {
    socket: zmq::Socket,
    changes: Receiver<Change>,
}

/// What the socket must do about its connections.
enum Change {
    Follow(SocketAddr),
    Leave(SocketAddr),
    /// A node answers, but its host may have restarted.
    Test,
}

impl Following {
    /// Connects to the node and, with `mesh`, to all other members as they join.
    pub(super) fn start(node: &Address, topics: &[String], mesh: bool) -> Result<Self> {
        let reached = node.reach(NODE_TIMEOUT)?;
        let socket = zmq::Context::new().socket(zmq::SUB)?;
        access::prepare(&socket)?;
        socket.set_ipv6(true)?;
        socket.set_linger(0)?;
        socket.set_reconnect_ivl(100)?;
        socket.set_rcvtimeo(WAIT_MS)?;
        for topic in topics {
            socket.set_subscribe(topic.as_bytes())?;
        }
        socket
            .connect(&node.endpoint(reached))
            .with_context(|| format!("cannot connect to {reached}"))?;
        let (sender, changes) = sync_channel(REMEMBERED);
        let mut scout = MemberPoller {
            first: node.clone(),
            first_at: reached,
            mesh,
            known: BTreeMap::new(),
            missed: false,
        };
        thread::Builder::new()
            .name("members".into())
            .spawn(move || {
                while scout.poll(&sender) {
                    thread::sleep(POLL_INTERVAL);
                }
            })
            .context("cannot start a thread")?;
        Ok(Self { socket, changes })
    }

    /// The next message, or `None` after a short time without one.
    pub(super) fn next(&mut self) -> Result<Option<Vec<Vec<u8>>>> {
        for change in self.changes.try_iter() {
            match change {
                Change::Follow(address) => self.socket.connect(&format!("tcp://{address}"))?,
                Change::Test => test_connection(&self.socket)?,
                // It fails only if there is no such connection.
                Change::Leave(address) => {
                    let _ = self.socket.disconnect(&format!("tcp://{address}"));
                }
            }
        }
        match self.socket.recv_multipart(0) {
            Ok(frames) => Ok(Some(frames).filter(|it| it[0] != TEST_TOPIC)),
            Err(zmq::Error::EAGAIN | zmq::Error::EINTR) => Ok(None),
            Err(error) => Err(error).context("cannot receive"),
        }
    }
}

/// Queries the members regularly, and reports on stderr if no node answers.
struct MemberPoller {
    first: Address,
    first_at: SocketAddr,
    mesh: bool,
    /// Client addresses of members, and the addresses that the socket is connected to.
    known: BTreeMap<String, SocketAddr>,
    /// Whether the last query failed.
    missed: bool,
}

impl MemberPoller {
    /// Queries the members once. Returns false if the receiver has gone.
    fn poll(&mut self, changes: &SyncSender<Change>) -> bool {
        let members = self.members();
        if members.is_none() != self.missed {
            self.missed = !self.missed;
            match self.missed {
                true => eprintln!("no node answers at {}: waiting for it", self.first),
                false => eprintln!("{} answers again", self.first),
            }
        }
        if members.is_some() && changes.send(Change::Test).is_err() {
            return false;
        }
        match members {
            Some((members, by_first)) if self.mesh => {
                self.follow(&members, by_first, changes).is_ok()
            }
            _ => true,
        }
    }

    /// The members according to the first node or, with `mesh`, to another one; and whether it was
    /// the first.
    fn members(&self) -> Option<(Members, bool)> {
        if let Some(members) = members_of(&self.first) {
            return Some((members, true));
        }
        let mut others = self.known.keys().filter(|_| self.mesh);
        let other = others.find_map(|client| members_of(&client.parse().ok()?));
        other.map(|members| (members, false))
    }

    fn follow(
        &mut self,
        members: &Members,
        by_first: bool,
        changes: &SyncSender<Change>,
    ) -> Result<(), std::sync::mpsc::SendError<Change>> {
        // A dead member may return with the same address, so its connection stays until the mesh
        // forgets the member.
        let wanted = |client: &String| {
            let mut members = members.members.iter();
            members.any(|it| it.client == *client && it.state != "left")
        };
        let gone = self.known.keys().filter(|client| !wanted(client));
        let gone: Vec<String> = gone.cloned().collect();
        for client in gone {
            if let Some(address) = self.known.remove(&client)
                && address != self.first_at
            {
                changes.send(Change::Leave(address))?;
            }
        }
        let living = members.members.iter();
        let living = living.filter(|it| ["alive", "suspect"].contains(&it.state.as_str()));
        for member in living.take(REMEMBERED) {
            if self.known.contains_key(&member.client) {
                continue;
            }
            let address = member.client.parse::<Address>().ok();
            let reached = address.and_then(|address| address.reach(Duration::ZERO).ok());
            let Some(reached) = reached else { continue };
            // The socket is already connected to the first node, which may have another address
            // here.
            if reached != self.first_at && !(member.me && by_first) {
                changes.send(Change::Follow(reached))?;
            }
            self.known.insert(member.client.clone(), reached);
        }
        Ok(())
    }
}

fn members_of(node: &Address) -> Option<Members> {
    match http::get(node, "members", &[]) {
        Ok(Answer::Yes(body)) => serde_json::from_str(&body).ok(),
        _ => None,
    }
}
