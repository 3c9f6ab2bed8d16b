//! The return addresses of messages that came through proxies. A ROUTER socket puts the sender's
//! address before each message that it receives, and routes messages by the same address. So a
//! reply through proxies must begin with the same addresses.

use bytes::Bytes;

use crate::frames::{Span, frames};

/// The address that a proxy has given its client. ZeroMQ generates a zero and four more bytes. An
/// address that a program has chosen itself (`ZMQ_ROUTING_ID`) cannot be distinguished from a name.
type Hop = [u8; 5];

/// The addresses before a message, first that of the nearest proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Address {
    /// The libraries put one address before each request, so the first needs no allocation.
    nearest: Option<Hop>,
    further: Vec<Hop>,
}

impl Address {
    /// The address of a client without a proxy.
    pub const NONE: Self = Self {
        nearest: None,
        further: Vec::new(),
    };

    /// Splits the addresses from a message.
    #[inline]
    pub fn take(buffer: &[u8], message: &Span) -> (Self, Span) {
        let mut address = Self::NONE;
        let mut rest = *message;
        while let Ok(hop @ [0, ..]) = Hop::try_from(rest.topic(buffer)) {
            let behind = rest.topic_end as usize..rest.end as usize;
            let Some((start, next)) = frames(buffer, behind).next() else {
                break;
            };
            address.push(hop);
            rest = Span {
                start: start as u32,
                topic_start: next.start as u32,
                topic_end: next.end as u32,
                frames: rest.frames - 1,
                ..rest
            };
        }

        (address, rest)
    }

    /// Whether there is no address.
    pub fn is_empty(&self) -> bool {
        self.nearest.is_none()
    }

    /// The frames that a reply must begin with.
    pub fn frames(&self) -> impl Iterator<Item = &[u8]> {
        self.nearest.iter().chain(&self.further).map(|hop| &hop[..])
    }

    /// The bytes of all addresses.
    pub fn bytes(&self) -> Vec<u8> {
        self.frames().flatten().copied().collect()
    }

    /// Combines the addresses and an id that the client has chosen: see [`Address::split`].
    pub fn join(&self, name: &[u8]) -> Bytes {
        [&self.bytes()[..], &[1], name].concat().into()
    }

    /// Splits the result of [`Address::join`].
    pub fn split(joined: &[u8]) -> (Self, &[u8]) {
        let mut address = Self::NONE;
        let mut rest = joined;
        while let Some((hop @ [0, ..], behind)) = rest.split_first_chunk::<5>() {
            address.push(*hop);
            rest = behind;
        }
        (address, rest.get(1..).unwrap_or_default())
    }

    #[inline]
    fn push(&mut self, hop: Hop) {
        match self.nearest {
            None => self.nearest = Some(hop),
            Some(_) => self.further.push(hop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::{Item, WIDEST, item_at, message};

    /// How many addresses a message has, and the frames behind them.
    fn taken(parts: &[&[u8]]) -> (usize, Vec<Vec<u8>>) {
        let bytes = message(parts);
        let Ok(Item::Message(span)) = item_at(&bytes, 0, WIDEST) else {
            panic!("it was just written")
        };
        let (address, rest) = Address::take(&bytes, &span);
        let left: Vec<Vec<u8>> = frames(&bytes, rest.range())
            .map(|(_, body)| bytes[body].to_vec())
            .collect();
        assert_eq!(rest.topic(&bytes), left[0]);
        assert_eq!(rest.frames as usize, left.len());
        (address.frames().count(), left)
    }

    #[test]
    fn only_generated_addresses_are_taken_off() {
        let (far, near) = (&b"\0\x01\x02\x03\x04"[..], &b"\0\0\0\0\0"[..]);
        let cases: [(&[&[u8]], usize); 8] = [
            (&[b"time", b"", b"x"], 0),
            (&[far, b"", b"time"], 1),
            (&[near, far, b"time", far], 2),
            (&[near, b""], 1),
            // The last frame is never an address.
            (&[far], 0),
            (&[near, far], 1),
            (&[b"\x01\x01\x02\x03\x04", b"", b"time"], 0),
            (&[b"\0\x01\x02\x03", b"", b"time"], 0),
        ];
        for (parts, addresses) in cases {
            let behind = parts[addresses..].iter().map(|it| it.to_vec());
            assert_eq!(taken(parts), (addresses, behind.collect()), "{parts:?}");
        }
    }

    #[test]
    fn a_joined_address_and_name_can_be_split_again() {
        for hops in [vec![], vec![[0; 5]], vec![[0, 1, 2, 3, 4], [0; 5]]] {
            for name in [&b""[..], b"7", b"\0\0\0\0\0\0", b"\x01"] {
                let mut address = Address::NONE;
                for hop in hops.iter() {
                    address.push(*hop);
                }
                let joined = address.join(name);
                assert_eq!(Address::split(&joined), (address, name));
            }
        }
    }
}
