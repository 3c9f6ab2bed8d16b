//! Messages about requests that wait for long: where they are, and whether they are still wanted.

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::RequestId;
use crate::mesh::Instance;
use crate::wire::RequestSeq;

/// A message about requests that wait for a long time. The wire format numbers the variants in this
/// order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Waiting {
    /// Worker's node → requester's node: ROUTER sockets have not answered these requests.
    Unanswered(Vec<RequestId>),
    /// Answers [`Waiting::Unanswered`]: no client waits for these requests any more.
    Abandoned(Vec<RequestId>),
    /// Any node → requester's node: the sender has forwarded a request without a deadline.
    PassedOn {
        /// The id of the request.
        id: RequestId,
        /// The node to which the request was forwarded.
        to: Instance,
    },
    /// Worker's node → requester's node: asks whether a request without a deadline may run.
    AskClearance {
        /// The id of the request.
        id: RequestId,
        /// The name of the request's service.
        #[bincode(with_serde)]
        service: Bytes,
    },
    /// Requester's node → worker's node: says whether a request may run.
    Clearance {
        /// The id of the request.
        id: RequestId,
        /// The name of the request's service.
        #[bincode(with_serde)]
        service: Bytes,
        /// Whether the request may run.
        is_granted: bool,
        /// The receiver may run the sender's requests for this service without asking, if their
        /// numbers are above this one.
        fence: RequestSeq,
    },
    /// Requester's node → owner and workers' nodes: asks which of its requests they have.
    Search {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// From now on, the receiver must send [`Waiting::AskClearance`] before it runs a request
        /// of the sender up to this number.
        fence: RequestSeq,
    },
    /// Answers [`Waiting::Search`].
    Found {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The `fence` of the [`Waiting::Search`] that is answered.
        fence: RequestSeq,
        /// The requests that the sender has, or `None` if it cannot tell which requests have run
        /// there.
        requests: Option<Vec<RequestId>>,
    },
    /// Any node → requester's node: requests that the sender has forwarded to the named node may be
    /// lost.
    Interrupted(Instance),
}

impl Waiting {
    /// The requests that the message lists.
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
