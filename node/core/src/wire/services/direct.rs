//! Messages about requests that go to a worker's node without the owner of their service.

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::{Caller, Patience, RequestId};
use crate::mesh::Instance;
use crate::wire::{Body, Frame};

/// The nodes to which a requester's node may send a service's requests without the owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Shortcut {
    /// The name of the service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// All nodes with workers, in the order of their turns. An empty list revokes the shortcut.
    pub hosts: Vec<Host>,
}

/// A node with workers of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Host {
    /// The process to which the workers are connected.
    pub node: Instance,
    /// How many direct requests may be in flight at the node: its workers' credit if no other node
    /// has workers, and otherwise one for each worker.
    pub room: u32,
}

/// A request that skips the owner, for any worker of the receiver that can take it now.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Direct {
    /// The id of the request.
    pub id: RequestId,
    /// The socket that has sent the request.
    pub caller: Caller,
    /// Numbers a run of requests that must stay in order: once the receiver declines one, it
    /// declines all later ones with this number. Set only if the receiver is the only node with
    /// workers. A worker then needs only free credit, and need not be idle.
    pub series: Option<u64>,
    /// The time left until the request's deadline.
    pub patience: Patience,
    /// The name of the requested service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// The frames of the request after the name of the service.
    pub body: Body,
}

/// A marker that follows a node's requests along one path and returns. Later requests can then take
/// another path without overtaking them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Fence {
    /// The node that has sent the fence, and waits for its return.
    pub requester: Instance,
    /// The node to which the receiver forwards the fence. `None` stands for the requester's node.
    pub next: Option<Instance>,
    /// The name of the service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// Distinguishes the fences of one requester's node.
    pub number: u64,
}
