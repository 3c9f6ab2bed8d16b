//! Messages between nodes about requests, and the error codes that requesters get.

mod direct;
mod relayed;
mod waiting;

use std::sync::Arc;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;

pub use self::direct::{Direct, Fence, Host, Shortcut};
pub use self::relayed::Relayed;
pub use self::waiting::Waiting;
use super::{Body, Frame};
use crate::memory::compact;
use crate::mesh::{ClientId, Time};
use crate::names::id;
use crate::settings::{MAX_DEADLINE, Scope};
use crate::wire::RequestSeq;

/// Memory that a message takes in addition to its body.
pub(crate) const OVERHEAD_BYTES: usize = 256;

/// A request id, unique in the mesh: the requester's process, and the request's number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct RequestId {
    /// The instance of the requester's node.
    pub requester: u64,
    /// The request's number at that node, from 1 on.
    pub number: RequestSeq,
    /// The number of earlier attempts of the request.
    pub attempt: u8,
}

impl std::fmt::Display for RequestId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.show())
    }
}

impl RequestId {
    /// The id as workers get it.
    pub(crate) fn show(self) -> String {
        id::show((self.requester, self.number.get(), self.attempt))
    }

    /// Reads what `to_string` writes.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (requester, number, attempt) = id::parse(text)?;
        Some(Self {
            requester,
            number: RequestSeq::new(number),
            attempt,
        })
    }
}

/// Tells the requesters of one node apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Caller {
    /// The requester's connection at its node.
    pub client: ClientId,
    /// A hash of the request's routing envelope. It tells apart the requesters behind a proxy,
    /// which share one connection.
    pub envelope: u64,
}

/// Why a request has no reply from a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Code {
    /// The service has no worker.
    NoWorker,
    /// The request has reached its deadline.
    Timeout,
    /// The worker or a node was lost. The request may have been executed.
    WorkerLost,
    /// Too many requests or bytes are waiting.
    Busy,
    /// The message was not valid.
    BadRequest,
    /// The client has no permission.
    Denied,
    /// The worker has failed the request.
    Failed,
}

impl Code {
    /// Every code with its name.
    pub const ALL: [(&'static str, Self); 7] = [
        ("no_worker", Self::NoWorker),
        ("timeout", Self::Timeout),
        ("worker_lost", Self::WorkerLost),
        ("busy", Self::Busy),
        ("bad_request", Self::BadRequest),
        ("denied", Self::Denied),
        ("failed", Self::Failed),
    ];

    /// The name of the error code, as requesters see it.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }
}

/// A worker of a service, in messages from its node to the owner.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Registration {
    /// The name of the service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// The worker, a client of the sender.
    pub worker: ClientId,
    /// The worker's credit: how many requests it can have at a time, or 0 if it takes no more.
    pub credit: u32,
    /// The worker's free credit: how many requests it can take now.
    pub room: u32,
}

/// The time until a request's deadline, measured when this is sent. On a link, it is in whole
/// milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience(pub Time);

impl Patience {
    /// Whether the request has no deadline.
    pub(crate) fn is_endless(self) -> bool {
        self.0 > MAX_DEADLINE
    }
}

impl Encode for Patience {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let milliseconds = u32::try_from(self.0.as_millis()).unwrap_or(u32::MAX);
        milliseconds.encode(encoder)
    }
}

impl<Context> Decode<Context> for Patience {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let milliseconds = u32::decode(decoder)?;
        Ok(Self(Time::from_millis(milliseconds.into())))
    }
}

bincode::impl_borrow_decode!(Patience);

/// A message from one node to another. The wire format numbers the variants in this order. A body
/// contains frames with their headers, as they came from a client.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// Requester's node → owner of the service: a request that needs a worker.
    Ask {
        /// The id of the request.
        id: RequestId,
        /// Whether another node has forwarded or returned the request.
        passed_on: bool,
        /// The time left until the request's deadline.
        patience: Patience,
        /// The name of the requested service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// Owner → requester's node: names the node whose worker gets the request.
    Placed {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// Which attempt of the request is meant, counted from 0.
        attempt: u8,
        /// The instance of the worker's node, or 0 if that node has returned the request.
        node: u64,
    },
    /// Owner → worker's node: a request for the worker that the owner has picked.
    Work {
        /// The id of the request.
        id: RequestId,
        /// The worker that the owner has picked.
        worker: ClientId,
        /// The time left until the request's deadline.
        patience: Patience,
        /// The name of the requested service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// Worker's node → requester's node: the final reply.
    Answer {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The frames of the reply.
        body: Body,
    },
    /// Owner or worker's node → requester's node: an attempt has ended without a reply.
    Fail {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// Which attempt of the request is meant, counted from 0.
        attempt: u8,
        /// The error code.
        code: Code,
        /// The error text.
        text: String,
    },
    /// Worker's node → owner: all its workers for services of this owner.
    Registrations(Vec<Registration>),
    /// Worker's node → owner: a worker was added, changed its credit or was removed.
    Registration(Registration),
    /// Worker's node → owner: a worker has done requests, so their credit is free again.
    Room {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
        /// The number of requests that the worker has finished.
        count: u32,
    },
    /// Owner → worker's node: asks for [`Message::Registrations`].
    TellRegistrations,
    /// Worker's node → requester's node: a part of the reply.
    Part {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The frames of this part.
        body: Body,
    },
    /// Node → node: a message that a worker has sent to one node, but that concerns its connection
    /// to the other.
    Relayed(Relayed),
    /// Like [`Message::Answer`] or [`Message::Part`], from a restricted client whose node does not
    /// know the service of the request.
    AnswerWithin {
        /// The services that the client may answer for.
        scope: Arc<Scope>,
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// Whether this is the final part of the reply.
        is_last: bool,
        /// The frames of the reply.
        body: Body,
    },
    /// Worker's node → requester's node: the worker has failed the request.
    Failed {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The services that a restricted worker may answer for, if the receiver must check that.
        scope: Option<Arc<Scope>>,
        /// The reason that the worker gave.
        text: String,
    },
    /// Requester's node → all nodes: asks for [`Message::Workers`].
    ListWorkers {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
    },
    /// Answers [`Message::ListWorkers`].
    Workers {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The sender's clients that offer the service.
        workers: Vec<ClientId>,
    },
    /// Requester's node → worker's node: like [`Message::Work`], but no other worker may get it.
    WorkFor {
        /// The id of the request.
        id: RequestId,
        /// The worker's connection at its node.
        worker: ClientId,
        /// The time left until the request's deadline.
        patience: Patience,
        /// The name of the requested service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// Worker's node → owner: requests from the owner wait for this worker, because requests that
    /// skipped the owner have used up its credit.
    Overbooked {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
    },
    /// Owner → worker's node: asks to return the requests that wait for a worker without free
    /// credit, because another worker is free.
    Recall {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The worker for which the requests wait.
        worker: ClientId,
    },
    /// Like [`Message::Ask`], but names the requesting socket. Only the requester's node sends this
    /// form.
    AskBy {
        /// The id of the request.
        id: RequestId,
        /// The socket that has sent the request.
        caller: Caller,
        /// The time left until the request's deadline.
        patience: Patience,
        /// The name of the requested service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// Like [`Message::Work`], but names the requesting socket.
    WorkBy {
        /// The id of the request.
        id: RequestId,
        /// The socket that has sent the request.
        caller: Caller,
        /// The worker that the owner has picked.
        worker: ClientId,
        /// The time left until the request's deadline.
        patience: Patience,
        /// The name of the requested service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// About requests that have no deadline, or that a ROUTER socket leaves unanswered.
    Waiting(Waiting),
    /// Owner → requester's node: grants or revokes the right to send requests directly to the
    /// workers' nodes.
    Shortcut(Shortcut),
    /// Requester's node → worker's node: a request that skips the owner.
    Direct(Direct),
    /// Worker's node → requester's node: no worker takes this direct request.
    Declined {
        /// The id of the request.
        id: RequestId,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// A marker that travels from the requester's node through the owner and the worker's node, in
    /// either order, and back. Its return shows that earlier requests have arrived.
    Fence(Fence),
}

impl Message {
    /// A request that is forwarded, because this node is not its owner or has no worker for it.
    pub(crate) fn passed_on(id: RequestId, patience: Patience, service: Bytes, body: Body) -> Self {
        Self::Ask {
            id,
            passed_on: true,
            patience,
            service,
            body,
        }
    }

    /// Turns `AskBy` into `Ask` and `WorkBy` into `Work`, and returns the caller separately.
    pub fn split_caller(self) -> (Self, Option<Caller>) {
        match self {
            Self::AskBy {
                id,
                caller,
                patience,
                service,
                body,
            } => (
                Self::Ask {
                    id,
                    passed_on: false,
                    patience,
                    service,
                    body,
                },
                Some(caller),
            ),
            Self::WorkBy {
                id,
                caller,
                worker,
                patience,
                service,
                body,
            } => (
                Self::Work {
                    id,
                    worker,
                    patience,
                    service,
                    body,
                },
                Some(caller),
            ),
            message => (message, None),
        }
    }

    /// Copies the body out of its buffer.
    pub(crate) fn compact(mut self) -> Self {
        if let Self::Ask { body, .. }
        | Self::AskBy { body, .. }
        | Self::Work { body, .. }
        | Self::WorkBy { body, .. }
        | Self::WorkFor { body, .. }
        | Self::Answer { body, .. }
        | Self::AnswerWithin { body, .. }
        | Self::Direct(Direct { body, .. })
        | Self::Declined { body, .. }
        | Self::Part { body, .. } = &mut self
        {
            *body = compact(body).into();
        }
        self
    }

    /// The client's request or reply in this message, if any. It travels as the second frame.
    pub(crate) fn body(&self) -> Option<&Body> {
        match self {
            Self::Ask { body, .. }
            | Self::AskBy { body, .. }
            | Self::Work { body, .. }
            | Self::WorkBy { body, .. }
            | Self::WorkFor { body, .. }
            | Self::Answer { body, .. }
            | Self::AnswerWithin { body, .. }
            | Self::Direct(Direct { body, .. })
            | Self::Declined { body, .. }
            | Self::Part { body, .. } => Some(body),
            _ => None,
        }
    }

    /// The memory that the message takes while it waits.
    pub(crate) fn cost(&self) -> usize {
        let held = match self {
            Self::Registrations(registrations) => registrations.len() * OVERHEAD_BYTES,
            Self::Relayed(
                Relayed::Answered { requests, .. } | Relayed::AnsweredWithin { requests, .. },
            ) => requests.len() * size_of::<RequestId>(),
            Self::Waiting(waiting) => size_of_val(waiting.listed()),
            Self::Failed { text, .. } => text.len(),
            _ => self.body().map_or(0, |body| body.len()),
        };
        OVERHEAD_BYTES + held
    }
}
