//! The messages that nodes forward for a service's worker. A worker that is connected to several
//! nodes may send a reply to another node than the one that gave it the request.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::RequestId;
use crate::mesh::{ClientId, WorkerId};
use crate::settings::Scope;

/// A message that one node forwards for a worker that is connected to several nodes. It concerns
/// the worker's connection to the receiving node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Relayed {
    /// A worker has answered these requests over another connection than the one on which it got
    /// them.
    Answered {
        /// The node and the connection at which the worker's replies arrived.
        at: WorkerId,
        /// The connection at the receiving node over which the worker probably got the requests. If
        /// no client there has a request, that node forwards the request's id to the other nodes.
        /// `None` if this message already goes to all nodes.
        worker: Option<ClientId>,
        /// The ids of the answered requests.
        requests: Vec<RequestId>,
    },
    /// Answers [`Relayed::Answered`]: the connection that got the requests and the one that
    /// answered them belong to the same socket.
    Sibling {
        /// The worker's connection to the node that receives this message. The worker has sent its
        /// replies over this connection.
        client: ClientId,
        /// The same worker's connection to the node that sends this message.
        sibling: ClientId,
    },
    /// The worker no longer offers a service.
    Unserve {
        /// The worker's connection to the receiver of this message.
        worker: ClientId,
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
    },
    /// Forwards the heartbeat of a Majordomo worker to another node to which that worker is
    /// connected.
    Heartbeat {
        /// The worker's connection to the receiver of this message.
        worker: ClientId,
    },
    /// A restricted client has answered these requests. Unlike [`Relayed::Answered`], this message
    /// includes the client's rights, which the receiving node must check.
    AnsweredWithin {
        /// The services that the client may answer for.
        scope: Arc<Scope>,
        /// The node and the connection at which the worker's replies arrived.
        at: WorkerId,
        /// The connection at the receiving node over which the worker probably got the requests.
        /// `None` if this message goes to all nodes.
        worker: Option<ClientId>,
        /// The ids of the answered requests.
        requests: Vec<RequestId>,
    },
}
