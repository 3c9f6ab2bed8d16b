//! Messages about requests that go to a worker's node without the owner of their service.

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::{Caller, Patience, RequestId};
use crate::mesh::Instance;
use crate::wire::{Body, Frame};

/// Where a node may send the requests of a service.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Shortcut {
    /// The service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// All nodes with workers, in the order of their turns. An empty list revokes the shortcut.
    pub hosts: Vec<Host>,
}

/// A node with workers of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Host {
    /// The node.
    pub node: Instance,
    /// How many direct requests may be in flight there: its workers' credit if it is the only
    /// host, and otherwise their number.
    pub room: u32,
}

/// A request for any worker of a host that can take it now.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Direct {
    /// The request.
    pub id: RequestId,
    /// Its requester.
    pub caller: Caller,
    /// Set if the receiver is the only host. Then free credit is enough, and the worker need not be
    /// idle. Once a request of a series is declined, all later ones are, so that none overtakes it.
    pub series: Option<u64>,
    /// The time until its deadline.
    pub patience: Patience,
    /// The service that it asks.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// Its frames behind the name of the service.
    pub body: Body,
}

/// Follows the requests on one path, and then returns to their node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Fence {
    /// That node.
    pub requester: Instance,
    /// The node after the receiver, unless that is the requester.
    pub next: Option<Instance>,
    /// The service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// Tells the fences of that node apart.
    pub number: u64,
}
