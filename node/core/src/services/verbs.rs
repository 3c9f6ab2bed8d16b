//! Parses the messages of clients with REQ and DEALER sockets.

use bytes::Bytes;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::{Span, frames};
use zmesh_zmtp::parts::Parts;

use super::majordomo::WorkerCommand;
use super::storage::StorageQuery;
use crate::command::{
    ClientFormat, Command, Form, Header, MAX_NAME_BYTES, Refusal, Reply, Side, Version,
    WorkerFormat, wrong_service_name,
};
use crate::mesh::Time;
use crate::names::{MAX_SERVICE_BYTES, id};
use crate::values::asking::{Get, Read};
use crate::{command, text};

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) reply: Reply,
    /// The name can share a read buffer, like the body.
    pub(super) service: Bytes,
    pub(super) body: Bytes,
    /// The requester's deadline, if it has chosen one.
    pub(super) deadline: Option<Time>,
    /// A second way to parse the same message, as a request to another service. A message through a
    /// proxy can be ambiguous, because its sender's socket type is unknown. This alternative is
    /// tried if `service` has no worker.
    pub(super) fallback: Option<Box<Request>>,
}

/// A parsed message of a requester, a worker of a service, or a reader of last values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    /// A request to a service.
    Request(Request),
    /// A request to all workers of a service.
    RequestAll(Request),
    /// A worker reports that it could not process request `id`.
    Fail { id: Bytes, reason: Bytes },
    /// A worker has given request `id` up, because nobody waits for it.
    Expired { id: Bytes },
    /// The client waits this long for each of its later requests.
    Timeout(Option<Time>),
    /// The socket at this address has given up its last request.
    Withdraw(Address),
    /// The client reads last values.
    Get(Get),
    /// The client reads a topic's messages after a cursor.
    Read(Read),
    /// The client asks how a topic is stored.
    Storage(StorageQuery),
    /// The client offers a service, with this credit.
    Serve {
        service: Bytes,
        credit: u32,
        gets_deadlines: bool,
    },
    /// The client no longer offers a service.
    Unserve { service: Bytes },
    /// A worker's reply.
    Answer { id: Bytes, body: Bytes },
    /// A command of a Majordomo worker.
    Majordomo(WorkerFormat, WorkerCommand),
}

/// The error text for a worker or group member that connects through a ZeroMQ proxy, which is not
/// supported.
pub(crate) const NO_PROXY: &str = "workers and consumers of groups connect to a node themselves, \
     not through a proxy: their node has to see when they go";

/// Strips the envelope from the front of a message: a REQ socket's request number if `is_numbered`,
/// and the empty delimiter frame. Returns them together with `address`, because the reply must
/// repeat them.
fn take_envelope(message: &mut Parts<'_>, address: Address, is_numbered: bool) -> Reply {
    let mut reply = Reply {
        address,
        ..Reply::PLAIN
    };
    if is_numbered {
        let number = message.get(0).filter(|it| it.len() <= MAX_NAME_BYTES);
        reply.number = number.map(|it| it.to_vec());
        message.skip();
    }
    if message.count() > 1 && message.first().is_empty() {
        reply.delimiter = true;
        message.skip();
    }
    reply
}

/// The body of a REP socket's reply, after the empty frame that ends its envelope.
pub(super) fn behind_envelope(chunk: &Bytes, span: &Span) -> Bytes {
    let range = span.range();
    let mut all = frames(chunk, range.clone());
    let empty = all.find(|(_, body)| body.is_empty());
    let start = empty.map_or(range.start, |(_, body)| body.end);
    chunk.slice(start..range.end)
}

/// The kind of client that has sent a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Sender {
    /// A REQ socket. Its messages begin with an empty frame, or, with `ZMQ_REQ_CORRELATE`, with a
    /// request number and an empty frame.
    Req,
    /// A REP socket. It only sends replies.
    Rep,
    /// A ROUTER socket at an endpoint. Its replies begin with the id of their request.
    Router,
    /// A DEALER socket that is not a worker.
    #[default]
    Requester,
    /// A DEALER socket that is a worker. Its messages are replies, not requests.
    Worker,
    /// A ZeroMQ proxy, which forwards the message of a REQ or DEALER socket.
    Proxy,
}

/// Parses a client's message, which lies at `span` in the read buffer `chunk`.
pub(super) fn parse(chunk: &Bytes, span: &Span, sender: Sender) -> Result<Verb, Refusal> {
    let (address, content) = Address::take(chunk, span);
    let mut all = frames(chunk, content.range()).map(|(_, body)| &chunk[body]);
    let first = all.next().unwrap_or_default();
    let second = all.next();
    let may_be_numbered = !first.is_empty() && second == Some(b"");
    if address.is_empty() {
        let is_numbered = sender == Sender::Req && may_be_numbered;
        return read(chunk, &content, address, is_numbered, sender);
    }

    // If the first frame is four printable bytes, parse the message both as a REQ socket's and as a
    // DEALER socket's, because the proxy hides the socket's type. In `["time", "", "x"]`, `time`
    // can be a REQ socket's request number, or the service that a DEALER socket calls.
    let is_numbered = may_be_numbered && first.len() == 4;
    let is_text = first.iter().all(u8::is_ascii_graphic);
    let read = |is_numbered| read(chunk, &content, address.clone(), is_numbered, Sender::Proxy);
    if !is_numbered || !is_text {
        return read(is_numbered);
    }

    let plain = read(false);
    let numbered = read(true);
    match (plain, numbered) {
        (Ok(Verb::Request(request)), Ok(Verb::Request(fallback))) => Ok(Verb::Request(Request {
            fallback: Some(Box::new(fallback)),
            ..request
        })),
        (Err(_), numbered) | (_, numbered @ Ok(Verb::Get(_) | Verb::Read(_))) => numbered,
        (plain, _) => plain,
    }
}

/// Parses a client's message whose routing frames from proxies (`address`) are already removed.
/// With `is_numbered`, the first frame is taken as a REQ socket's request number.
fn read(
    chunk: &Bytes,
    span: &Span,
    address: Address,
    is_numbered: bool,
    sender: Sender,
) -> Result<Verb, Refusal> {
    let mut message = Parts::of(chunk, span);
    let reply = take_envelope(&mut message, address, is_numbered);
    let header = Header::read(message.first());
    let is_worker = header.as_ref().is_some_and(|it| it.side == Side::Worker);
    if sender == Sender::Proxy && (is_worker || is_worker_command(message.first())) {
        let text = NO_PROXY.into();
        return Err(Refusal { reply, text });
    }
    match header {
        Some(header) => {
            message.unpack(&header.packed);
            parse_majordomo(&message, &header, reply)
        }
        None => parse_native(&message, reply, sender),
    }
}

/// Whether only workers send messages with this first frame.
fn is_worker_command(first: &[u8]) -> bool {
    matches!(
        first,
        b"$zmesh.serve" | b"$zmesh.unserve" | b"$zmesh.fail-request" | b"$zmesh.expired"
    ) || id::is_like(first)
}

/// Whether a command has exactly one answer, so that a REQ socket can send it.
fn is_for_req_sockets(first: &[u8]) -> bool {
    matches!(
        first,
        b"$zmesh.request" | b"$zmesh.request-within" | b"$zmesh.get" | b"$zmesh.get-topic"
    )
}

/// Parses a client's message in zmesh's own format, rather than Majordomo's: a request, a reply or
/// a `$zmesh.…` command.
fn parse_native(message: &Parts<'_>, reply: Reply, sender: Sender) -> Result<Verb, Refusal> {
    let first = message.get(0).unwrap_or_default();
    let is_command = first.starts_with(b"$zmesh.");
    // A worker can mistake an error from the node for a request, and answer with `$zmesh.error` as
    // the id. Parse that as a reply, which is ignored later. Sending another error would cause a
    // loop.
    let is_error = first == "$zmesh.error";
    // Treat a message that begins with a request id as a reply, even if its sender is not a
    // registered worker. A worker that has just reconnected can reply before it registers again.
    let is_reply = !is_command && (sender == Sender::Worker || id::is_like(&first));
    if !reply.delimiter && (is_error || is_reply) {
        let body = message.from(1);
        return Ok(Verb::Answer { id: first, body });
    }
    if !is_command {
        return request(reply, first, message.from(1));
    }
    if first == "$zmesh.read" {
        return Read::parse(message, reply).map(Verb::Read);
    }
    if reply.delimiter && !is_for_req_sockets(&first) {
        let text = format!(
            "{} is a command for DEALER sockets, without an empty frame before it; a REQ socket \
             sends [service, body…], [$zmesh.get, prefix] or [$zmesh.push, id, queue, body…]",
            text::of(&first[..first.len().min(64)])
        );
        return Err(Refusal { reply, text });
    }

    match &first[..] {
        b"$zmesh.timeout" | b"$zmesh.withdraw" | b"$zmesh.expired" => parse_give_up(message, reply),
        b"$zmesh.storage" => StorageQuery::parse(message, reply).map(Verb::Storage),
        _ => parse_command(message, reply),
    }
}

/// Parses the commands for requests that nobody waits for.
fn parse_give_up(message: &Parts<'_>, reply: Reply) -> Result<Verb, Refusal> {
    // One socket behind a proxy must not set the timeout of the others.
    let is_direct = reply.address.is_empty();
    let milliseconds = |text: &[u8]| str::from_utf8(text).ok()?.parse().ok();
    let verb = match (message.first(), message.get(1), message.count()) {
        (b"$zmesh.timeout", Some(time), 2) if is_direct => {
            if time.is_empty() {
                Some(Verb::Timeout(None))
            } else {
                milliseconds(&time).map(|it| Verb::Timeout(Some(Time::from_millis(it))))
            }
        }
        (b"$zmesh.withdraw", _, 1) if !is_direct => Some(Verb::Withdraw(reply.address.clone())),
        (b"$zmesh.expired", Some(id), 2) => Some(Verb::Expired { id }),
        _ => None,
    };
    verb.ok_or_else(|| {
        let text = "the formats are [$zmesh.timeout, milliseconds], [address, $zmesh.withdraw] and \
                    [$zmesh.expired, request id]";
        let text = text.into();
        Refusal { reply, text }
    })
}

/// Parses a `$zmesh.…` command of a client.
fn parse_command(message: &Parts<'_>, mut reply: Reply) -> Result<Verb, Refusal> {
    match Command::parse(message) {
        Ok(Command::Request {
            name,
            service,
            deadline,
            body,
        }) => {
            reply.form = Form::Named(name);
            request(reply, service, body).map(|verb| match verb {
                Verb::Request(request) => Verb::Request(Request {
                    deadline,
                    ..request
                }),
                verb => verb,
            })
        }
        Ok(Command::RequestAll {
            name,
            service,
            body,
        }) => {
            reply.form = Form::Named(name);
            request(reply, service, body).map(|verb| match verb {
                Verb::Request(request) => Verb::RequestAll(request),
                verb => verb,
            })
        }
        Ok(Command::FailRequest { id, reason }) => Ok(Verb::Fail { id, reason }),
        Ok(Command::Get {
            prefix,
            partitions,
            is_partial,
        }) => Ok(Verb::Get(Get::new(reply, prefix, partitions, is_partial))),
        Ok(Command::GetTopic { topic }) => Ok(Verb::Get(Get::of_topic(reply, topic))),
        Ok(Command::Serve {
            service,
            credit,
            gets_deadlines,
        }) => Ok(Verb::Serve {
            service,
            credit,
            gets_deadlines,
        }),
        Ok(Command::Unserve { service }) => Ok(Verb::Unserve { service }),
        Ok(_) => {
            let text = "this command is not about requests".into();
            Err(Refusal { reply, text })
        }
        Err(command::Wrong { id, text }) => {
            if !id.is_empty() {
                reply.form = Form::Named(id);
            }
            Err(Refusal { reply, text })
        }
    }
}

/// Reads a message of a Majordomo client or worker.
fn parse_majordomo(
    message: &Parts<'_>,
    header: &Header,
    mut reply: Reply,
) -> Result<Verb, Refusal> {
    let version = header.version;
    let is_packed = !header.packed.is_empty();
    if header.side == Side::Worker {
        let format = WorkerFormat {
            version,
            delimiter: reply.delimiter,
            is_packed,
        };
        return Ok(Verb::Majordomo(
            format,
            WorkerCommand::read(version, message),
        ));
    }

    // Find the frame with the service's name. In MDP/0.2 it comes one frame later, behind a command
    // frame.
    let at = match version {
        Version::V1 => 1,
        Version::V2 => 2,
    };
    let service = message.get(at).unwrap_or_default();
    let service = Bytes::copy_from_slice(&service[..service.len().min(MAX_SERVICE_BYTES + 1)]);
    reply.form = Form::Majordomo(ClientFormat {
        version,
        is_packed,
        service: service.clone(),
    });

    let command = message.get(1).unwrap_or_default();
    if version == Version::V2 && command[..] != [1] {
        let text = "a request of MDP/0.2 is [MDPC02, 0x01, service, body…]".into();
        return Err(Refusal { reply, text });
    }
    request(reply, service, message.from(at + 1))
}

pub(crate) fn request(reply: Reply, service: Bytes, body: Bytes) -> Result<Verb, Refusal> {
    match wrong_service_name(&service) {
        Some(text) => Err(Refusal { reply, text }),
        None => Ok(Verb::Request(Request {
            reply,
            service,
            body,
            deadline: None,
            fallback: None,
        })),
    }
}
