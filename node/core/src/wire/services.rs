//! Messages between nodes about requests, and the error codes that requesters get.

mod direct;
mod margin;
mod relayed;
mod waiting;

use std::sync::Arc;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;

pub use self::direct::{Direct, Fence, Host, Shortcut};
pub use self::margin::Margin;
pub use self::relayed::Relayed;
pub use self::waiting::Waiting;
use super::{Body, Frame};
use crate::memory::compact;
use crate::mesh::{ClientId, Time};
use crate::names::id;
use crate::settings::{MAX_DEADLINE, Scope};
use crate::wire::RequestSeq;

/// The estimated memory that a queued request or other service message takes besides its body.
pub(crate) const OVERHEAD_BYTES: usize = 256;

/// A request id, unique in the mesh: the requester's process, and the request's number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct RequestId {
    /// The instance of the requester's node.
    pub requester: u64,
    /// The sequence number that the requester's node has assigned to the request, from 1 on.
    pub number: RequestSeq,
    /// The number of earlier attempts of the request.
    pub attempt: u8,
}

impl std::fmt::Display for RequestId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.show().as_str())
    }
}

impl RequestId {
    /// Formats the id as the text that a worker gets with the request.
    pub(crate) fn show(self) -> id::Text {
        id::Text::of(id::Fields {
            node: self.requester,
            number: self.number.get(),
            attempt: self.attempt,
        })
    }

    /// The id that stands for all attempts of this request.
    pub(crate) fn of_all_attempts(self) -> Self {
        let attempt = u8::MAX;
        Self { attempt, ..self }
    }

    /// Parses a request id from its text form, which `to_string` produces.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id::Fields {
            node: requester,
            number,
            attempt,
        } = id::parse(text)?;
        Some(Self {
            requester,
            number: RequestSeq::new(number),
            attempt,
        })
    }
}

/// Identifies the socket that has sent a request, among all requesters at the same node.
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
    /// The request was refused for now, usually because a limit on waiting requests was reached.
    Busy,
    /// The client's request was not valid.
    BadRequest,
    /// The client has no permission.
    Denied,
    /// The worker has failed the request.
    Failed,
}

impl Code {
    /// Every error code, with the name that requesters see.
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
        let (name, _) = Self::ALL[self as usize];
        name
    }
}

/// Tells the owner of a service about one worker and its credit. The worker's node sends it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Registration {
    /// The name of the service.
    #[bincode(with_serde)]
    pub service: Bytes,
    /// The worker's connection to the node that sends this registration.
    pub worker: ClientId,
    /// The worker's credit: how many requests it can have at a time, or 0 if it takes no more.
    pub credit: u32,
    /// The worker's free credit: how many requests it can take now.
    pub room: u32,
}

/// The time left until a request's deadline, at the moment when a node sends the request on. It is
/// encoded in whole milliseconds.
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

/// A message between nodes about services and requests. The wire format numbers the variants in
/// this order. Each `body` holds a client's ZMTP frames unchanged, including the frame headers.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[bincode(decode_context = "Frame")]
pub enum Message {
    /// Requester's node → owner of the service: a request that needs a worker.
    Ask {
        /// The id of the request.
        id: RequestId,
        /// Whether the request was forwarded by a node that does not own the service, or given back
        /// by a worker's node.
        passed_on: bool,
        /// The time left until the request's deadline.
        patience: Patience,
        /// The name of the requested service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The frames of the request after the name of the service.
        body: Body,
        /// How much earlier the requester gives up.
        margin: Margin,
    },
    /// Owner → requester's node: names the node whose worker gets the request.
    Placed {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// Which attempt of the request is meant, counted from 0.
        attempt: u8,
        /// The instance of the worker's node, or 0 if that node has given the request back to the
        /// service's owner.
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
        /// How much earlier the requester gives up.
        margin: Margin,
    },
    /// Worker's node → requester's node: the final reply.
    Answer {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The frames of the reply.
        body: Body,
    },
    /// Owner or worker's node → requester's node: an attempt to run a request has ended with an
    /// error, and without a reply from a worker.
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
    /// Worker's node → owner: lists all of the sender's workers for the services that the receiver
    /// owns.
    Registrations(Vec<Registration>),
    /// Worker's node → owner: a worker was added, changed its credit or was removed.
    Registration(Registration),
    /// Worker's node → owner: a worker has finished requests, and can take as many new ones.
    Room {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
        /// The number of requests that the worker has finished.
        count: u32,
    },
    /// Owner → worker's node: asks the node to list its workers in [`Message::Registrations`].
    TellRegistrations,
    /// Worker's node → requester's node: a part of the reply.
    Part {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The frames of this partial reply.
        body: Body,
    },
    /// Forwards a message of a worker that is connected to several nodes. The worker has sent it to
    /// the forwarding node, but it concerns the worker's connection to the receiving node.
    Relayed(Relayed),
    /// Worker's node → requester's node: a final or partial reply from a restricted client. The
    /// worker's node does not know the request's service, so the receiver must check that the
    /// client may answer for that service.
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
        /// The services that the worker may answer for. If set, the receiving node must check that
        /// the request's service is among them.
        scope: Option<Arc<Scope>>,
        /// The reason that the worker gave.
        text: String,
    },
    /// Requester's node → all nodes: asks each node to list its workers of a service, for a request
    /// that goes to all workers.
    ListWorkers {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
    },
    /// Answers [`Message::ListWorkers`] with the sending node's workers of the service.
    Workers {
        /// The number of the request at its requester's node.
        number: RequestSeq,
        /// The clients of the sending node that are workers of the service.
        workers: Vec<ClientId>,
    },
    /// Requester's node → worker's node: one worker's copy of a request that goes to all workers of
    /// a service. Only the named worker may get this copy.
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
        /// How much earlier the requester gives up.
        margin: Margin,
    },
    /// Worker's node → owner: requests that the owner has assigned to this worker have to wait. The
    /// worker's credit is used up by requests that reached it without passing the owner.
    Overbooked {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The worker's connection at its node.
        worker: ClientId,
    },
    /// Owner → worker's node: asks to give back the requests that wait for this busy worker, so
    /// that the owner can assign them to a free one.
    Recall {
        /// The name of the service.
        #[bincode(with_serde)]
        service: Bytes,
        /// The busy worker whose waiting requests the service's owner wants back.
        worker: ClientId,
    },
    /// Requester's node → owner: a request that needs a worker. Unlike [`Message::Ask`], it names
    /// the socket that has sent the request.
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
        /// How much earlier the requester gives up.
        margin: Margin,
    },
    /// Owner → worker's node: a request for the worker that the owner has picked. Unlike
    /// [`Message::Work`], it names the socket that has sent the request.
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
        /// How much earlier the requester gives up.
        margin: Margin,
    },
    /// A message that keeps track of requests that can stay open for long: those without a
    /// deadline, and those that a worker with a ROUTER socket has not answered.
    Waiting(Waiting),
    /// Owner → requester's node: grants or revokes the right to send requests directly to the
    /// workers' nodes.
    Shortcut(Shortcut),
    /// Requester's node → worker's node: a request that skips the owner.
    Direct(Direct),
    /// Worker's node → requester's node: gives back a request that came over a shortcut, because no
    /// worker can take it now. The requester's node then sends it to the service's owner.
    Declined {
        /// The id of the request.
        id: RequestId,
        /// The frames of the request after the name of the service.
        body: Body,
    },
    /// A marker that keeps requests in order when they switch to or from a shortcut. The
    /// requester's node sends it along the old route, and holds back new requests until it returns.
    Fence(Fence),
}

impl Message {
    /// Builds the message that forwards a request to its service's owner. A node uses it for a
    /// request that it cannot serve, because it is not the owner or has no worker for it.
    pub(crate) fn passed_on(
        id: RequestId,
        patience: Patience,
        margin: Margin,
        service: Bytes,
        body: Body,
    ) -> Self {
        Self::Ask {
            id,
            passed_on: true,
            patience,
            service,
            body,
            margin,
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
                margin,
            } => (
                Self::Ask {
                    id,
                    passed_on: false,
                    patience,
                    service,
                    body,
                    margin,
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
                margin,
            } => (
                Self::Work {
                    id,
                    worker,
                    patience,
                    service,
                    body,
                    margin,
                },
                Some(caller),
            ),
            message => (message, None),
        }
    }

    /// Copies the message's body out of the shared read buffer, so that the buffer can be freed
    /// while the message waits.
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

    /// The client's request or reply in this message, if any. On a link, it is sent in a frame of
    /// its own, after the frame with the other fields.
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

    /// The estimated bytes of memory that the message takes while it is queued for a link.
    pub(crate) fn cost(&self) -> usize {
        let held = match self {
            Self::Registrations(registrations) => registrations.len() * OVERHEAD_BYTES,
            Self::Relayed(
                Relayed::Answered { requests, .. } | Relayed::AnsweredWithin { requests, .. },
            ) => requests.len() * size_of::<RequestId>(),
            Self::Waiting(waiting) => size_of_val(waiting.request_ids()),
            Self::Failed { text, .. } => text.len(),
            _ => self.body().map_or(0, |body| body.len()),
        };
        OVERHEAD_BYTES + held
    }
}
