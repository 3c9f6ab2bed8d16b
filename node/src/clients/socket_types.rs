//! The socket types that clients can use: which port accepts which type, and what kind of client it
//! is then.
//!
//! A new type needs an entry in [`accept`], [`kind`] and [`crate::metrics::SOCKET_TYPES`], and in
//! the text of [`crate::zmtp::CloseReason::remedy`]. If it behaves in a new way, it also needs a
//! [`ClientKind`].

use bytes::Bytes;
use zmesh_core::command;
use zmesh_core::core::ClientKind;

use crate::zmtp::handshake::Remote;

/// The purpose of a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    /// Clients of all kinds.
    Clients,
    /// REP sockets, as workers for this service.
    Service(Bytes),
    /// PULL sockets, as workers for this queue.
    Queue(Bytes),
}

/// Takes the socket type and the user name of a client. Returns the socket type that the node
/// presents to it, or why it is refused.
type Acceptor = fn(&str, Option<&[u8]>) -> Result<&'static str, String>;

impl Port {
    /// The function that accepts or refuses the clients of this port.
    pub(super) fn acceptor(&self) -> Acceptor {
        match self {
            Self::Clients => accept,
            Self::Service(_) => accept_rep,
            Self::Queue(_) => accept_pull,
        }
    }
}

/// The [`Acceptor`] of the client port.
fn accept(client: &str, username: Option<&[u8]>) -> Result<&'static str, String> {
    match client {
        "PUB" | "XPUB" => Ok("XSUB"),
        "SUB" | "XSUB" => Ok("XPUB"),
        "REQ" | "DEALER" => Ok("ROUTER"),
        "PUSH" => Ok("PULL"),
        "REP" => match named(username, SERVES) {
            Some(service) => command::wrong_worker_name(service).map_or(Ok("DEALER"), Err),
            None => Err(
                "a REP socket names its service with ZMQ_PLAIN_USERNAME serve:SERVICE, \
                         or connects to the rep-port of the service"
                    .into(),
            ),
        },
        "PULL" => match named(username, WORKS) {
            Some(queue) => command::wrong_queue_name(queue).map_or(Ok("PUSH"), Err),
            None => Err(
                "a PULL socket names its queue with ZMQ_PLAIN_USERNAME work:QUEUE, \
                         or connects to the pull-port of the queue"
                    .into(),
            ),
        },
        _ => {
            Err("zmesh takes PUB, XPUB, SUB, XSUB, REQ, DEALER, REP, PUSH and PULL sockets".into())
        }
    }
}

/// The [`Acceptor`] of the port of a service.
fn accept_rep(worker: &str, username: Option<&[u8]>) -> Result<&'static str, String> {
    match worker {
        "REP" if named(username, SERVES).is_some() => accept(worker, username),
        "REP" => Ok("DEALER"),
        _ => Err("this port is for REP sockets; other clients use the client port".into()),
    }
}

/// The [`Acceptor`] of the port of a queue.
fn accept_pull(worker: &str, username: Option<&[u8]>) -> Result<&'static str, String> {
    match worker {
        "PULL" if named(username, WORKS).is_some() => accept(worker, username),
        "PULL" => Ok("PUSH"),
        _ => Err("this port is for PULL sockets; other clients use the client port".into()),
    }
}

/// The kind of a client, by its socket type and port. The port of a REP or PULL socket names its
/// service or queue, also if it has connected to the port of all clients.
pub(super) fn kind(socket_type: &str, port: Port) -> ClientKind {
    match (port, socket_type) {
        (Port::Service(service), _) => ClientKind::Rep(service),
        (Port::Queue(queue), _) => ClientKind::Puller(queue),
        (Port::Clients, "PUB" | "XPUB") => ClientKind::Publisher,
        (Port::Clients, "PUSH") => ClientKind::Pusher,
        (Port::Clients, "REQ") => ClientKind::Req,
        (Port::Clients, "DEALER") => ClientKind::Dealer,
        (Port::Clients, _) => ClientKind::Subscriber,
    }
}

/// The beginning of the user name with which a REP or PULL socket names its service or queue.
const SERVES: &[u8] = b"serve:";
const WORKS: &[u8] = b"work:";

/// The rest of a user name after `start`.
fn named<'a>(username: Option<&'a [u8]>, start: &[u8]) -> Option<&'a [u8]> {
    username?.strip_prefix(start)
}

/// The port whose rules apply to a REP or PULL socket that has named its service or queue.
pub(super) fn named_port(remote: &Remote) -> Option<Port> {
    let name = |start| named(remote.username.as_deref(), start).map(Bytes::copy_from_slice);
    match remote.socket_type.as_str() {
        "REP" => name(SERVES).map(Port::Service),
        "PULL" => name(WORKS).map(Port::Queue),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::SOCKET_TYPES;

    #[test]
    fn workers_may_not_use_reserved_names_on_any_port() {
        for accept in [accept, accept_pull] {
            assert!(accept("PULL", Some(b"work:thumbs")).is_ok());
            assert!(accept("PULL", Some(b"work:$group.desk STOCK.")).is_err());
        }
        for accept in [accept, accept_rep] {
            assert!(accept("REP", Some(b"serve:upper")).is_ok());
            assert!(accept("REP", Some(b"serve:")).is_err());
        }
    }

    #[test]
    fn every_accepted_socket_type_has_a_metric_label_and_a_kind() {
        // ZeroMQ's own, and those of its drafts.
        let all = [
            "PAIR", "PUB", "SUB", "REQ", "REP", "DEALER", "ROUTER", "PULL", "PUSH", "XPUB", "XSUB",
            "STREAM", "SERVER", "CLIENT", "RADIO", "DISH", "GATHER", "SCATTER", "DGRAM", "PEER",
            "CHANNEL",
        ];
        for socket_type in all {
            let ports = [accept, accept_rep, accept_pull];
            let may = ports.iter().any(|accept| accept(socket_type, None).is_ok());
            assert_eq!(SOCKET_TYPES.contains(&socket_type), may, "{socket_type}");
            let subscribes = accept(socket_type, None).is_ok()
                && kind(socket_type, Port::Clients) == ClientKind::Subscriber;
            assert_eq!(subscribes, socket_type.ends_with("SUB"), "{socket_type}");
        }
    }
}
