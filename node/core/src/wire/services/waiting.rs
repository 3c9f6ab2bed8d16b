//! Messages about requests that wait for long: where they are, and whether they are still wanted.

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::RequestId;
use crate::mesh::Instance;

/// A message about such requests. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Waiting {
    /// Worker's node → requester's node: ROUTER sockets have not answered these requests.
    Unanswered(Vec<RequestId>),
    /// The answer: nobody waits for these any more.
    Abandoned(Vec<RequestId>),
    /// Any node → requester's node: it has passed a request without a deadline on.
    PassedOn {
        /// The request.
        id: RequestId,
        /// The next node.
        to: Instance,
    },
    /// Worker's node → requester's node: asks whether a request without a deadline may run.
    AskClearance {
        /// The request.
        id: RequestId,
        /// Its service.
        #[bincode(with_serde)]
        service: Bytes,
    },
    /// The answer.
    Clearance {
        /// The request.
        id: RequestId,
        /// Its service.
        #[bincode(with_serde)]
        service: Bytes,
        /// Whether it may run.
        is_granted: bool,
        /// Requests of this service with higher numbers need no claim.
        fence: u64,
    },
    /// Requester's node → owner and workers' nodes: asks which of its requests they have.
    Search {
        /// The service.
        #[bincode(with_serde)]
        service: Bytes,
        /// From now on, requests up to this number need a claim.
        fence: u64,
    },
    /// The answer.
    Found {
        /// The service.
        #[bincode(with_serde)]
        service: Bytes,
        /// That of the search.
        fence: u64,
        /// The requests, or `None` if the node cannot tell which ones have run there.
        requests: Option<Vec<RequestId>>,
    },
    /// Any node → requester's node: the requests that it has sent to this node may be lost.
    Interrupted(Instance),
}

impl Waiting {
    /// The requests that it lists.
    pub(super) fn listed(&self) -> &[RequestId] {
        match self {
            Self::Unanswered(requests)
            | Self::Abandoned(requests)
            | Self::Found {
                requests: Some(requests),
                ..
            } => requests,
            _ => &[],
        }
    }
}
