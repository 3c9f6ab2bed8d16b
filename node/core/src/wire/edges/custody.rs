//! The messages from which a hub learns that an edge has lost its data.

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// An edge's statement to its hub on whether the edge may have the only copy of data that it has
/// acked to its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Custody {
    /// Whether the edge may have data that it has acked to its clients and that the hub lacks, or
    /// may still accept such data.
    pub(crate) is_open: bool,
    /// The instance of the sending process, if the edge has started without remembering any hub. If
    /// the hub already knows the edge, a new instance here shows that the edge has lost its data.
    pub(crate) founder: Option<u64>,
    /// Whether the edge's outbox for published messages is full, so that it cannot store more of
    /// them for the hub.
    pub(crate) is_outbox_full: bool,
}

/// An edge's last statement on whether it may have data that the hub lacks, in the form that the
/// hub's nodes send each other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct KnownCustody {
    /// The names of the edge and of its `[[client]]` rule.
    pub(crate) edge: (String, String),
    pub(crate) version: u64,
    pub(crate) custody: Custody,
    /// For how much longer the hub's health findings report that this edge has lost its data.
    pub(crate) named_for: Time,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::edges::{Notice, Packet, encode};

    #[test]
    fn the_bytes_stay_the_same() {
        let custody = Custody {
            is_open: true,
            founder: Some(7),
            is_outbox_full: false,
        };
        assert_eq!(encode(&Packet::Custody(custody)), [12, 1, 1, 7, 0]);
        let known = KnownCustody {
            edge: ("a".into(), "b".into()),
            version: 2,
            custody,
            named_for: Time::from_secs(3),
        };
        let bytes = encode(&Notice::Custodies(vec![known]));
        assert_eq!(bytes, [17, 1, 1, b'a', 1, b'b', 2, 1, 1, 7, 0, 3, 0]);
    }
}
