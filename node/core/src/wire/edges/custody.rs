//! The messages from which a hub learns that an edge has lost its data.

use serde::{Deserialize, Serialize};

use crate::mesh::Time;

/// An edge's statement on whether it may hold the only copy of acked data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Custody {
    /// The edge may have acked data that the hub lacks, now or later.
    pub(crate) is_open: bool,
    /// The id of the sending process, if the edge has started without any data of an earlier
    /// contact. From that, the hub can tell that a known edge has lost its data.
    pub(crate) founder: Option<u64>,
    /// The edge cannot store further acked messages.
    pub(crate) is_outbox_full: bool,
}

/// An edge's last statement about its data, as the members of the hub share it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct KnownCustody {
    /// The names of the edge and of its `[[client]]` rule.
    pub(crate) edge: (String, String),
    pub(crate) version: u64,
    pub(crate) custody: Custody,
    /// For how much longer findings report that the edge has lost data.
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
