//! Messages between nodes about requests that can stay unanswered for a long time. They tell which
//! node has a request, and whether its requester still waits for the reply.

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::RequestId;
use crate::mesh::Instance;
use crate::wire::RequestSeq;

/// A message between nodes that keeps track of requests that can stay unanswered for a long time,
/// such as those without a deadline. The wire format numbers the variants in this order.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Waiting {
    /// Worker's node → requester's node: workers with ROUTER sockets have not answered these
    /// requests yet. Asks whether the requesters still wait for the replies.
    Unanswered(Vec<RequestId>),
    /// Answers [`Waiting::Unanswered`]: no client waits for these requests any more. The
    /// requester's node also sends it unasked for all attempts of a withdrawn request.
    Abandoned(Vec<RequestId>),
    /// Any node → requester's node: the sender has forwarded a request that has no deadline. This
    /// tells the requester's node where the request is now.
    PassedOn {
        /// The id of the request.
        id: RequestId,
        /// The node to which the request was forwarded.
        to: Instance,
    },
    /// Worker's node → requester's node: asks for permission to give a worker a request that has no
    /// deadline. This keeps an outdated attempt from running after the request was resent.
    AskClearance {
        /// The id of the request.
        id: RequestId,
        /// The name of the request's service.
        #[bincode(with_serde)]
        service: Bytes,
    },
    /// Requester's node → worker's node: answers [`Waiting::AskClearance`], and says whether this
    /// attempt of a request may be given to a worker.
    Clearance {
        /// The id of the request.
        id: RequestId,
        /// The name of the request's service.
        #[bincode(with_serde)]
        service: Bytes,
        /// Whether the worker's node may give the request to a worker.
        is_granted: bool,
        /// A threshold for further requests from the same requester's node to this service. If a
        /// request's number is above it, the worker's node need not ask for permission to run it.
        fence: RequestSeq,
    },
    /// Requester's node → owner and workers' nodes: asks which of the sender's requests for a
    /// service they have. The sender uses the answers to find lost requests that have no deadline.
    Search {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The searching node may resend its requests up to this number. So from now on, the
        /// receiver must ask for permission ([`Waiting::AskClearance`]) before it gives one of them
        /// to a worker.
        fence: RequestSeq,
    },
    /// Answers [`Waiting::Search`]: lists the searching node's requests that are at the answering
    /// node.
    Found {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// Repeats the field `fence` of the [`Waiting::Search`], to match this answer to that
        /// search.
        fence: RequestSeq,
        /// The searching node's requests that are at the answering node. `None` if the answering
        /// node cannot tell which requests its workers have run.
        requests: Option<Vec<RequestId>>,
    },
    /// Any node → requester's node: the named node is gone, or the sender's session with it has
    /// ended. So requests that the sender has forwarded to that node may be lost.
    Interrupted(Instance),
}

impl Waiting {
    /// The list of request ids in this message. Empty for variants that have no such list.
    pub(super) fn request_ids(&self) -> &[RequestId] {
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
