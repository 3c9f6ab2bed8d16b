//! The messages for shortcuts, on which requests go straight to a worker's node and bypass the
//! owner of their service.

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::{Caller, Margin, Patience, RequestId};
use crate::mesh::Instance;
use crate::wire::{Body, Frame};

/// Lists the workers' nodes to which a requester's node may send a service's requests directly,
/// bypassing the service's owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Shortcut {
    /// The name of the service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// All nodes with workers of the service. The requester's node sends requests to them
    /// round-robin, in this order. An empty list revokes the shortcut.
    pub hosts: Vec<Host>,
}

/// A node with workers of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Host {
    /// The process to which the workers are connected.
    pub node: Instance,
    /// How many unanswered requests a requester's node may have on its shortcut to this host. If no
    /// other node has workers of the service, this is the total credit of the host's workers. With
    /// several hosts, it is the number of this host's workers.
    pub room: u32,
}

/// A request that goes straight to a node with workers, bypassing the service's owner. That node
/// gives it to any worker that can take it at once, or sends it back.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub struct Direct {
    /// The id of the request.
    pub id: RequestId,
    /// The socket that has sent the request.
    pub caller: Caller,
    /// An id shared by consecutive requests that must stay in order. Once the receiving node has
    /// declined one of them, it declines the later ones, too.
    ///
    /// It is set only if all workers of the service are at the receiving node. A request with this
    /// id may go to any worker with free credit, while a request without it needs an idle worker.
    pub series: Option<u64>,
    /// The time left until the request's deadline.
    pub patience: Patience,
    /// The name of the requested service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// The frames of the request after the name of the service.
    pub body: Body,
    /// How much earlier the requester gives up.
    pub margin: Margin,
}

/// A marker that keeps requests in order when they switch to or from a shortcut. The requester's
/// node sends it along the old route, behind the earlier requests, and holds back new requests
/// until the marker returns.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Fence {
    /// The requester's node, which has created this marker and holds back new requests until the
    /// marker returns.
    pub requester: Instance,
    /// The node to which the receiver must forward this marker. With `None`, the receiver returns
    /// it to the requester's node.
    pub next: Option<Instance>,
    /// The name of the service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// An id that the requester's node assigns, to recognise this marker when it returns.
    pub number: u64,
}
