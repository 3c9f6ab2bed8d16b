//! Budgets for unfinished messages: one for each publisher, and one for the whole node.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::invariants::invariant;
use crate::mesh::ClientId;
use crate::peers::Slot;

/// Memory that a record in flight takes in addition to its bytes, at its origin and its owner.
/// Without it, tiny messages on changing topics would take a multiple of their budget.
pub(crate) const RECORD_BYTES: usize = 256;

/// When the node's budget is used up, each publisher may still have its own budget divided by this
/// number in flight: 256 KiB by default, which is enough for hundreds of megabytes a second.
const RESERVE: usize = 16;

/// Publishers can disconnect with messages in flight, again and again. Once such messages take this
/// multiple of the node's budget, new publishers wait.
pub(crate) const MOST_LEFT_BEHIND: usize = 4;

/// How many bytes may be in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budgets {
    pub(crate) connection: usize,
    pub(crate) node: usize,
}

/// What each client has in flight, and whether it may be read.
///
/// Invariant: the bytes in flight are those of the connected clients plus those left behind.
#[derive(Debug)]
pub(crate) struct Publishers {
    clients: HashMap<ClientId, Publisher, FixedState>,
    load: Load,
    /// The publishers that must wait because subscribers' queues are full, by the node of those
    /// queues.
    held: BTreeMap<Slot, BTreeSet<ClientId>>,
}

/// One client, as a publisher.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Publisher {
    /// Messages that the client has published.
    pub(crate) taken: u64,
    /// The bytes of the client's messages that are in flight.
    pub(crate) undone: usize,
    /// The client is not read until it is within its budget again.
    pub(crate) paused: bool,
    is_restricted: bool,
}

/// The bytes that all publishers have in flight, and their budgets.
#[derive(Debug)]
struct Load {
    budgets: Budgets,
    undone: usize,
    /// The bytes in flight whose publishers have disconnected.
    left_behind: usize,
    /// Nodes that reported queues far over their limits, see `Blocked`.
    full: BTreeSet<Slot>,
}

impl Publishers {
    pub(crate) fn new(budgets: Budgets) -> Self {
        let load = Load {
            budgets,
            undone: 0,
            left_behind: 0,
            full: BTreeSet::new(),
        };
        Self {
            clients: HashMap::default(),
            load,
            held: BTreeMap::new(),
        }
    }

    pub(crate) fn open(&mut self, id: ClientId) {
        self.clients.insert(id, Publisher::default());
    }

    /// A client has disconnected. Its messages stay in flight.
    pub(crate) fn close(&mut self, id: ClientId) {
        self.load.left_behind += self.clients.remove(&id).map_or(0, |it| it.undone);
    }

    pub(crate) fn set_restricted(&mut self, id: ClientId, is_restricted: bool) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.is_restricted = is_restricted;
        }
    }

    /// Counts messages that a client has published.
    pub(crate) fn count_taken(&mut self, id: ClientId, messages: u64) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.taken += messages;
        }
    }

    /// Counts a record that is now in flight.
    pub(crate) fn charge(&mut self, id: ClientId, bytes: usize) {
        self.charge_bytes(id, bytes + RECORD_BYTES);
    }

    /// Adds bytes to a publisher's budget in use, without the overhead of a record.
    pub(crate) fn charge_bytes(&mut self, id: ClientId, bytes: usize) {
        self.load.undone += bytes;
        match self.clients.get_mut(&id) {
            Some(client) => client.undone += bytes,
            None => self.load.left_behind += bytes,
        }
    }

    /// Replaces the list of publishers that must wait because subscribers' queues are full at the
    /// node in `slot`. Returns the clients that may be read again.
    pub(crate) fn hold_for(
        &mut self,
        slot: Slot,
        publishers: BTreeSet<ClientId>,
        is_full: bool,
    ) -> Vec<ClientId> {
        match is_full {
            true => self.load.full.insert(slot),
            false => self.load.full.remove(&slot),
        };
        let before = match publishers.is_empty() {
            true => self.held.remove(&slot),
            false => self.held.insert(slot, publishers),
        };
        let mut resumed = Vec::new();
        for id in before.into_iter().flatten() {
            let is_held = self.is_held(id);
            if let Some(client) = self.clients.get_mut(&id)
                && client.paused
                && !is_held
                && self.load.has_room(client)
            {
                client.paused = false;
                resumed.push(id);
            }
        }
        resumed
    }

    fn is_held(&self, id: ClientId) -> bool {
        self.held
            .values()
            .any(|publishers| publishers.contains(&id))
    }

    /// Gives the budget of a finished record back. Adds the clients that may be read again to
    /// `resumed`.
    pub(crate) fn discharge(&mut self, id: ClientId, bytes: usize, resumed: &mut Vec<ClientId>) {
        self.discharge_bytes(id, bytes + RECORD_BYTES, resumed);
    }

    /// Reverses [`Publishers::charge_bytes`].
    pub(crate) fn discharge_bytes(
        &mut self,
        id: ClientId,
        bytes: usize,
        resumed: &mut Vec<ClientId>,
    ) {
        let is_held = self.is_held(id);
        let load = &mut self.load;
        let was_full = load.undone >= load.budgets.node;
        load.undone -= bytes;
        match self.clients.get_mut(&id) {
            Some(client) => {
                client.undone -= bytes;
                if client.paused && !is_held && load.has_room(client) {
                    client.paused = false;
                    resumed.push(id);
                }
            }
            None => load.left_behind -= bytes,
        }
        if was_full && load.undone < load.budgets.node {
            self.resume(resumed);
        }
    }

    /// Adds all paused clients that may be read again to `resumed`.
    pub(crate) fn resume(&mut self, resumed: &mut Vec<ClientId>) {
        invariant(
            "the bytes in flight are those of connected and of disconnected publishers",
            || {
                let connected: usize = self.clients.values().map(|it| it.undone).sum();
                connected + self.load.left_behind == self.load.undone
            },
        );
        let Self { held, clients, .. } = self;
        let is_held = |id: &ClientId| held.values().any(|it| it.contains(id));
        for (id, client) in clients {
            if client.paused && !is_held(id) && self.load.has_room(client) {
                client.paused = false;
                resumed.push(*id);
            }
        }
    }

    /// Whether a client may be read now. If not, it is marked as paused.
    pub(crate) fn may_read(&mut self, id: ClientId) -> bool {
        let is_held = self.is_held(id);
        let Some(client) = self.clients.get_mut(&id) else {
            return false;
        };
        client.paused = is_held || !self.load.has_room(client);
        !client.paused
    }

    /// Pauses a client until [`Publishers::resume`] finds that it may be read.
    pub(crate) fn pause(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.paused = true;
        }
    }

    /// Whether a client that also sends requests, replies or tasks may be read now. Others wait for
    /// these messages, so only its own published messages can pause it.
    pub(crate) fn may_read_dealer(&mut self, id: ClientId) -> bool {
        let free = self.clients.get(&id).is_some_and(|it| it.undone == 0);
        // A client with nothing in flight is read even if subscribers' queues are far over their
        // limits. Its acked messages are refused instead.
        free && !self.is_held(id) || self.may_read(id)
    }

    /// Number of paused publishers.
    pub(crate) fn throttled(&self) -> usize {
        let paused = self.clients.values().filter(|client| client.paused);
        paused.count()
    }

    /// Bytes in flight that count towards the node's budget.
    pub(crate) fn undone(&self) -> usize {
        self.load.undone
    }

    /// The state of one client.
    pub(crate) fn of(&self, id: ClientId) -> Publisher {
        self.clients.get(&id).copied().unwrap_or_default()
    }

    /// The nodes whose queues are far over their limits.
    pub(crate) fn full_nodes(&self) -> &BTreeSet<Slot> {
        &self.load.full
    }

    /// The bytes that each publisher may have in flight even if the node's budget is used up.
    pub(crate) fn reserve(&self) -> usize {
        self.load.reserve()
    }

    /// How much may be read from a publisher at once: half of its budget, so that the read before
    /// can still be in flight. Returns 0 if the publisher could then fill more than half of the
    /// node's budget.
    pub(crate) fn wide_read(&self) -> usize {
        let Budgets { connection, node } = self.load.budgets;
        match self.load.undone.saturating_add(connection) <= node / 2 {
            true => connection / 2,
            false => 0,
        }
    }

    /// Whether a publisher has a backlog, and the node has room for the records that its
    /// accumulated messages will form.
    pub(crate) fn may_accumulate(&self, id: ClientId) -> bool {
        let Budgets { connection, node } = self.load.budgets;
        // Internal clients never accumulate: a hub's value that waited at an edge could replace a
        // later local write.
        !id.is_internal() && self.of(id).undone > connection / 2 && self.load.undone < node / 2
    }

    /// Whether a publisher would have to wait if it had twice as much in flight.
    pub(crate) fn is_half_used(&self, id: ClientId) -> bool {
        self.clients.get(&id).is_some_and(|it| {
            let undone = it.undone.saturating_mul(2);
            !self.load.has_room(&Publisher { undone, ..*it })
        })
    }

    /// Whether twice the node's budget is in flight.
    pub(crate) fn is_overfull(&self) -> bool {
        self.load.undone / 2 >= self.load.budgets.node
    }
}

impl Load {
    fn reserve(&self) -> usize {
        (self.budgets.connection / RESERVE).max(1)
    }

    /// Whether a client is within its budgets.
    ///
    /// Publishers that wait for a full queue with the policy `block` can use up the node's budget.
    /// They must not stop other publishers, which have little in flight.
    fn has_room(&self, client: &Publisher) -> bool {
        let Budgets { connection, node } = self.budgets;
        let is_known = client.taken > 0;
        if !is_known && !self.full.is_empty() {
            return false;
        }
        if client.is_restricted && self.undone >= node / 2 {
            // Half of the node's budget is used, so a client with restricted rights gets only a
            // small reserve. That leaves the other half to unrestricted clients.
            let is_flooded = !is_known && self.left_behind >= node / 2;
            return client.undone < (self.reserve() / RESERVE).max(1) && !is_flooded;
        }
        if self.undone < node {
            return client.undone < connection;
        }
        client.undone < self.reserve() && (is_known || self.left_behind / MOST_LEFT_BEHIND < node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record that takes a quarter of what one client may have on its way.
    const QUARTER: usize = (64 << 10) - RECORD_BYTES;

    /// Opens publishers with these ids. The node's budget is four times that of a connection.
    fn clients(ids: impl Iterator<Item = u32>) -> Publishers {
        let budgets = Budgets {
            connection: 256 << 10,
            node: 1 << 20,
        };
        let mut clients = Publishers::new(budgets);
        ids.for_each(|id| clients.open(ClientId(id)));
        clients
    }

    /// Publishes until the client is not read any more; returns how many records were taken.
    fn flood(clients: &mut Publishers, id: u32) -> usize {
        let read = || {
            clients
                .may_read(ClientId(id))
                .then(|| clients.charge(ClientId(id), QUARTER))
        };
        std::iter::from_fn(read).count()
    }

    #[test]
    fn each_publisher_may_send_something_however_much_others_have_in_flight() {
        let mut clients = clients(0..10);
        let taken: Vec<usize> = (0..10).map(|id| flood(&mut clients, id)).collect();
        assert_eq!(taken, [4, 4, 4, 4, 1, 1, 1, 1, 1, 1]);
        assert_eq!(clients.throttled(), 10);
        let mut resumed = Vec::new();
        clients.discharge(ClientId(9), QUARTER, &mut resumed);
        assert_eq!(resumed, [ClientId(9)]);
        assert_eq!(flood(&mut clients, 9), 1);
    }

    #[test]
    fn reads_are_only_wide_while_the_node_has_much_room() {
        let (connection, node) = (400, 4000);
        let mut publishers = Publishers::new(Budgets { connection, node });
        assert_eq!(publishers.wide_read(), connection / 2);
        publishers.load.undone = node / 2 - connection / 2;
        assert_eq!(publishers.wide_read(), 0);
    }

    #[test]
    fn bytes_in_flight_of_disconnected_publishers_are_bounded() {
        let mut clients = clients(0..2);
        let known = ClientId(0);
        clients.count_taken(known, 1);
        clients.charge(known, 0);
        clients.discharge(known, 0, &mut Vec::new());
        let come_and_go = |id: &u32| {
            clients.open(ClientId(*id));
            let taken = flood(&mut clients, *id);
            clients.close(ClientId(*id));
            taken > 0
        };
        let gone = (2..1000).take_while(come_and_go).count() as u32;
        assert!(clients.load.undone < 5 << 20);
        assert!(clients.may_read(known) && !clients.may_read(ClientId(1)));
        let mut resumed = Vec::new();
        clients.discharge(ClientId(gone + 1), QUARTER, &mut resumed);
        clients.resume(&mut resumed);
        assert_eq!(resumed, [ClientId(1)]);
    }
}
