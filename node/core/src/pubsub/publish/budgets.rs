//! Limits the bytes of published messages that their receiving nodes have not acked yet. There is
//! one budget for each publisher, and one for the whole node.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;

use crate::invariants::invariant;
use crate::mesh::ClientId;
use crate::peers::Slot;

/// The memory overhead of a record in flight, at its origin and its owner. It counts towards the
/// publisher's budget. If it did not, tiny messages that each form a record would take a multiple
/// of that budget.
pub(crate) const RECORD_BYTES: usize = 256;

/// When the node's budget is used up, each publisher may still have its own budget divided by this
/// number in flight: 256 KiB by default, which is enough for hundreds of megabytes a second.
const RESERVE: usize = 16;

/// Publishers can disconnect with messages in flight, again and again. Once such messages take this
/// multiple of the node's budget, new publishers wait.
pub(crate) const MAX_LEFT_BEHIND: usize = 4;

/// How many bytes of published messages may be in flight, for each publisher and for the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budgets {
    pub(crate) connection: usize,
    pub(crate) node: usize,
}

/// Tracks the bytes of each client's published messages in flight, and decides whether this node
/// may read more from the client's socket.
///
/// Invariant: the node's bytes in flight are those of the connected clients plus those of clients
/// that have disconnected.
#[derive(Debug)]
pub(crate) struct Publishers {
    clients: HashMap<ClientId, Publisher, FixedState>,
    load: Load,
    /// For each node with full subscriber queues: the publishers here that it has asked to pause.
    held: BTreeMap<Slot, BTreeSet<ClientId>>,
}

/// What one client has published and has in flight, and whether back-pressure has paused it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Publisher {
    /// The number of messages that the client has published.
    pub(crate) taken: u64,
    /// The bytes of the client's messages that are in flight.
    pub(crate) undone: usize,
    /// Whether this node has stopped reading from the client's socket, as back-pressure.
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
    /// The nodes that have reported subscriber queues far over their limits, see `Blocked`.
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

    /// Removes a client that has disconnected. Its messages in flight still count towards the
    /// node's budget.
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

    /// Charges a record of `bytes`, plus a fixed overhead, to the budgets of its publisher and of
    /// the node.
    pub(crate) fn charge(&mut self, id: ClientId, bytes: usize) {
        self.charge_bytes(id, bytes + RECORD_BYTES);
    }

    /// Charges exactly `bytes` to the budgets of a publisher and of the node. Unlike
    /// [`Self::charge`], adds no overhead for a record.
    pub(crate) fn charge_bytes(&mut self, id: ClientId, bytes: usize) {
        self.load.undone += bytes;
        match self.clients.get_mut(&id) {
            Some(client) => client.undone += bytes,
            None => self.load.left_behind += bytes,
        }
    }

    /// Replaces the set of publishers that must wait for full subscriber queues at the node in
    /// `slot`. `is_full` says that those queues are far over their limits. Returns the clients
    /// whose sockets may be read again.
    pub(crate) fn hold_for(
        &mut self,
        slot: Slot,
        publishers: BTreeSet<ClientId>,
        is_full: bool,
    ) -> Vec<ClientId> {
        if is_full {
            self.load.full.insert(slot)
        } else {
            self.load.full.remove(&slot)
        };
        let before = if publishers.is_empty() {
            self.held.remove(&slot)
        } else {
            self.held.insert(slot, publishers)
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

    /// Frees the bytes that a record took of the budgets of its publisher and of the node. Adds the
    /// clients whose sockets may be read again to `resumed`.
    pub(crate) fn discharge(&mut self, id: ClientId, bytes: usize, resumed: &mut Vec<ClientId>) {
        self.discharge_bytes(id, bytes + RECORD_BYTES, resumed);
    }

    /// Frees exactly `bytes` of the budgets of a publisher and of the node. Adds the clients whose
    /// sockets may be read again to `resumed`.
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

    /// Unpauses the clients that are within their budgets and wait for no full subscriber queue,
    /// and adds them to `resumed`.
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

    /// Whether back-pressure allows reading from a client's socket now. If not, marks the client as
    /// paused.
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

    /// Like [`Self::may_read`], for a client that can also send requests, replies or tasks. Other
    /// clients wait for those, so this client is paused only because of messages that it has
    /// published itself.
    pub(crate) fn may_read_dealer(&mut self, id: ClientId) -> bool {
        let is_idle = self.clients.get(&id).is_some_and(|it| it.undone == 0);
        // Keep reading from a client that has no published messages in flight, unless a node has
        // asked to pause this very client. If subscriber queues are far over their limits, its
        // messages that ask for an ack are refused instead.
        if is_idle && !self.is_held(id) {
            return true;
        }
        self.may_read(id)
    }

    /// Number of paused publishers.
    pub(crate) fn throttled(&self) -> usize {
        self.clients.values().filter(|client| client.paused).count()
    }

    /// Bytes in flight that count towards the node's budget.
    pub(crate) fn undone(&self) -> usize {
        self.load.undone
    }

    /// The state of one client.
    pub(crate) fn of(&self, id: ClientId) -> Publisher {
        self.clients.get(&id).copied().unwrap_or_default()
    }

    /// The nodes that have reported subscriber queues far over their limits.
    pub(crate) fn full_nodes(&self) -> &BTreeSet<Slot> {
        &self.load.full
    }

    /// The bytes that each publisher may have in flight even if the node's budget is used up.
    pub(crate) fn reserve(&self) -> usize {
        self.load.reserve()
    }

    /// The size in bytes of an enlarged read from a publisher's socket: half of a publisher's
    /// budget, so that the previous read can still be in flight. Returns 0, for no enlarged reads,
    /// if one more publisher's budget in flight would take the node beyond half of its own.
    pub(crate) fn wide_read(&self) -> usize {
        let Budgets { connection, node } = self.load.budgets;
        if self.load.undone.saturating_add(connection) <= node / 2 {
            connection / 2
        } else {
            0
        }
    }

    /// Whether a publisher's messages may be held back to form larger records. The publisher must
    /// use more than half of its budget, and the node less than half of its own, which leaves room
    /// for those records.
    pub(crate) fn may_accumulate(&self, id: ClientId) -> bool {
        let Budgets { connection, node } = self.load.budgets;
        // Never hold back the messages of an internal client. At an edge, it publishes the hub's
        // last values, and a delayed one could replace a later local write.
        !id.is_internal() && self.of(id).undone > connection / 2 && self.load.undone < node / 2
    }

    /// Whether a publisher would have to wait if it had twice as much in flight.
    pub(crate) fn is_half_used(&self, id: ClientId) -> bool {
        self.clients.get(&id).is_some_and(|publisher| {
            let undone = publisher.undone.saturating_mul(2);
            !self.load.has_room(&Publisher {
                undone,
                ..*publisher
            })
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

    /// Whether the budgets allow reading more messages from a client.
    ///
    /// A client with little in flight has room even if the node's budget is used up. Otherwise,
    /// publishers that wait for a full subscriber queue with the policy `block` could stop all
    /// others.
    fn has_room(&self, client: &Publisher) -> bool {
        let Budgets { connection, node } = self.budgets;
        let has_published = client.taken > 0;
        if !has_published && !self.full.is_empty() {
            return false;
        }
        if client.is_restricted && self.undone >= node / 2 {
            // Half of the node's budget is used, so allow a restricted client only a few bytes in
            // flight. That leaves the other half to unrestricted clients.
            let is_flooded = !has_published && self.left_behind >= node / 2;
            return client.undone < (self.reserve() / RESERVE).max(1) && !is_flooded;
        }
        if self.undone < node {
            return client.undone < connection;
        }
        client.undone < self.reserve()
            && (has_published || self.left_behind / MAX_LEFT_BEHIND < node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of a record that takes a quarter of one publisher's budget, with its overhead.
    const QUARTER: usize = (64 << 10) - RECORD_BYTES;

    /// Opens publishers with these ids. The node's budget is four times that of a connection.
    fn clients(ids: impl Iterator<Item = u32>) -> Publishers {
        let budgets = Budgets {
            connection: 256 << 10,
            node: 1 << 20,
        };
        let mut clients = Publishers::new(budgets);
        for id in ids {
            clients.open(ClientId(id));
        }
        clients
    }

    /// Publishes records until the client is paused, and returns their number.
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
