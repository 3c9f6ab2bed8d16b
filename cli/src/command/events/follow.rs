//! Subscriptions at one node or at all living members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinHandle;
use zmesh_client::Message;
use zmesh_node::report::current::Members;

use crate::address::Address;
use crate::http::Answer;
use crate::{access, client, http, stderr};

/// Timeout of the first connection.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the members are queried.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Events that wait to be printed. Further ones wait at their nodes.
const MAX_PENDING_EVENTS: usize = 100;
/// Maximum number of members to follow. Their addresses are kept, so that another member can be
/// queried if the first node does not answer.
const MAX_MEMBERS: usize = 1000;

/// The events of all nodes that are followed.
pub(super) struct Following(Receiver<Message>);

impl Following {
    /// Connects to the node and, with `mesh`, to all other members as they join.
    pub(super) fn start(node: &Address, topics: &[String], mesh: bool) -> Result<Self> {
        let reached = node.reach(NODE_TIMEOUT)?;
        let (sender, events) = channel(MAX_PENDING_EVENTS);
        let mut poller = MemberPoller {
            topics: topics.to_vec(),
            sender,
            first: node.clone(),
            first_at: reached,
            mesh,
            known: BTreeMap::new(),
            has_failed: false,
        };
        poller.subscribe(node.to_string())?;
        thread::Builder::new()
            .name("members".into())
            .spawn(move || {
                while poller.poll() {
                    thread::sleep(POLL_INTERVAL);
                }
            })
            .context("cannot start a thread")?;
        Ok(Self(events))
    }

    /// The frames of the next message.
    pub(super) fn next(&mut self) -> Result<Vec<Vec<u8>>> {
        let message = self.0.blocking_recv().context("cannot receive")?;
        Ok(message.frames().to_vec())
    }
}

/// Queries the members regularly, and reports on stderr if no node answers.
struct MemberPoller {
    topics: Vec<String>,
    sender: Sender<Message>,
    first: Address,
    first_at: SocketAddr,
    mesh: bool,
    /// Client addresses of members, and the tasks that follow them.
    known: BTreeMap<String, Option<JoinHandle<()>>>,
    /// Whether the last query failed.
    has_failed: bool,
}

impl MemberPoller {
    /// Queries the members once. Returns false if the receiver has gone.
    fn poll(&mut self) -> bool {
        let members = self.fetch_members();
        if members.is_none() != self.has_failed {
            self.has_failed = !self.has_failed;
            if self.has_failed {
                stderr::print(&format!(
                    "no node answers at {}: waiting for it",
                    self.first
                ))
            } else {
                stderr::print(&format!("{} answers again", self.first))
            }
        }

        if self.mesh
            && let Some((members, by_first)) = members
        {
            self.update_subscriptions(&members, by_first);
        }
        !self.sender.is_closed()
    }

    /// Passes on the events of a node, until the task is aborted.
    fn subscribe(&self, node: String) -> Result<JoinHandle<()>> {
        let mut events = client::build(access::options(node))?.subscribe_raw(&self.topics)?;
        let sender = self.sender.clone();
        Ok(client::runtime().spawn(async move {
            while let Ok(event) = client::receive(&mut events).await
                && sender.send(event).await.is_ok()
            {}
        }))
    }

    /// The members according to the first node or, with `mesh`, to another one; and whether it was
    /// the first.
    fn fetch_members(&self) -> Option<(Members, bool)> {
        if let Some(members) = members_of(&self.first) {
            return Some((members, true));
        }
        if !self.mesh {
            return None;
        }
        let other = self
            .known
            .keys()
            .find_map(|client| members_of(&client.parse().ok()?));
        other.map(|members| (members, false))
    }

    /// Subscribes at new living members, and ends the subscriptions at those that left or are
    /// forgotten. `by_first` says that the list comes from the first node.
    fn update_subscriptions(&mut self, members: &Members, by_first: bool) {
        // A dead member may return with the same address, so its connection stays until the mesh
        // forgets the member.
        let wanted = |client: &String| {
            members
                .members
                .iter()
                .any(|it| it.client == *client && it.state != "left")
        };
        let gone: Vec<String> = self
            .known
            .keys()
            .filter(|client| !wanted(client))
            .cloned()
            .collect();
        for client in gone {
            if let Some(task) = self.known.remove(&client).flatten() {
                task.abort();
            }
        }

        let living = members
            .members
            .iter()
            .filter(|it| ["alive", "suspect"].contains(&it.state.as_str()));
        for member in living.take(MAX_MEMBERS) {
            if self.known.contains_key(&member.client) {
                continue;
            }
            let address = member.client.parse::<Address>().ok();
            let reached = address.and_then(|address| address.reach(Duration::ZERO).ok());
            let Some(reached) = reached else { continue };
            // The first node is already followed, and may have another address here.
            let is_first = reached == self.first_at || (member.me && by_first);
            if is_first {
                self.known.insert(member.client.clone(), None);
            } else if let Ok(task) = self.subscribe(reached.to_string()) {
                self.known.insert(member.client.clone(), Some(task));
            }
        }
    }
}

fn members_of(node: &Address) -> Option<Members> {
    match http::get(node, "members", &[]) {
        Ok(Answer::Body(body)) => serde_json::from_str(&body).ok(),
        _ => None,
    }
}
