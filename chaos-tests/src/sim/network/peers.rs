//! What the system of one host knows about the other end of a connection.

use super::{End, Item, Network};

/// After so many vain retransmissions, the node takes a host for silent.
const IN_VAIN: u32 = 3;

impl Network {
    /// The bytes that this end has written, and that have not arrived. `None` after a reset.
    pub fn unacked(&self, end: End) -> Option<usize> {
        let state = &self.conns.get(&end.conn)?.ends[usize::from(end.side)];
        let items = state.in_flight.iter();
        let length = |(_, item): &(_, Item)| match item {
            Item::Data(bytes) => bytes.len(),
            Item::Fin => 0,
        };
        state.closed.is_none().then(|| items.map(length).sum())
    }

    /// Whether this end keeps resending in vain.
    pub fn is_unanswered(&self, end: End) -> bool {
        let conn = self.conns.get(&end.conn);
        conn.is_some_and(|it| it.ends[usize::from(end.side)].backoff >= IN_VAIN)
    }

    /// Whether the other end has closed the connection. There may still be unread bytes.
    pub fn is_peer_gone(&self, end: End) -> bool {
        let state = (self.conns.get(&end.conn)).map(|it| &it.ends[usize::from(end.side)]);
        state.is_none_or(|it| it.finished || it.closed.is_some())
    }
}
