//! A worker's messages about requests, relayed between the nodes that it is connected to.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::RequestId;
use crate::mesh::{ClientId, WorkerId};
use crate::settings::Scope;

/// A worker's message that arrived at one node, but concerns its connection to another.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Relayed {
    /// The worker has answered these requests.
    Answered {
        /// The connection over which the replies came.
        at: WorkerId,
        /// The receiver's connection that probably has the requests. The receiver passes on the ids
        /// of requests that it does not have. `None` if this message goes to all nodes.
        worker: Option<ClientId>,
        /// The ids of the answered requests.
        requests: Vec<RequestId>,
    },
    /// Answers [`Relayed::Answered`]: the connection that got the requests and the one that
    /// answered them belong to the same socket.
    Sibling {
        /// The connection over which the replies came.
        client: ClientId,
        /// The connection to the sender of this answer.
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
    /// A Majordomo worker is alive.
    Heartbeat {
        /// The worker's connection to the receiver of this message.
        worker: ClientId,
    },
    /// Like [`Relayed::Answered`], from a restricted client.
    AnsweredWithin {
        /// The services that the client may answer for.
        scope: Arc<Scope>,
        /// The connection over which the replies came.
        at: WorkerId,
        /// The receiver's connection that probably has the requests. `None` if this message goes to
        /// all nodes.
        worker: Option<ClientId>,
        /// The ids of the answered requests.
        requests: Vec<RequestId>,
    },
}
