//! The socket types that clients can use: which address accepts which type, and which kind of
//! client each type becomes.
//!
//! A new type needs an entry in [`admit`] and [`crate::metrics::SOCKET_TYPES`], and in the text of
//! [`crate::zmtp::CloseReason::remedy`]. If it behaves in a new way, it also needs a
//! [`ClientKind`].

use bytes::Bytes;
use zmesh_core::command;
use zmesh_core::core::ClientKind;

use crate::driver::EndpointState;
use crate::settings::ENDPOINT_CREDIT;
use crate::settings::SocketType::{
    self, Dealer, Pub, Pull, Push, Rep, Req, Router, Sub, XPub, XSub,
};

/// The prefixes of the user name by which a REP or PULL socket names its service or queue.
const SERVES: &[u8] = b"serve:";
const WORKS: &[u8] = b"work:";

/// The socket type that the node presents to a program.
pub(crate) fn counterpart(program: SocketType) -> &'static str {
    match program {
        Pub | XPub => "XSUB",
        Sub | XSub => "XPUB",
        Req | Dealer => "ROUTER",
        Rep | Router => "DEALER",
        Push => "PULL",
        Pull => "PUSH",
    }
}

/// Admits a client by its socket type and user name. Returns the socket type that the node presents
/// and the kind of the client, or the reason for refusing it.
pub(crate) fn admit(
    endpoint: Option<&EndpointState>,
    socket_type: &str,
    username: Option<&[u8]>,
) -> Result<(&'static str, ClientKind), String> {
    let expected = endpoint.and_then(|it| Some((it, it.config.socket?)));
    let kind = match (expected, SocketType::named(socket_type)) {
        (None, Some(socket)) => on_client_port(socket, username).map(|it| (socket, it)),
        (_, None) if socket_type == "PAIR" => Err(PAIR.into()),
        (None, None) => Err(OTHER_TYPE.into()),
        (Some((endpoint, expected)), Some(socket)) if expected.basic() == socket.basic() => {
            let is_renamed = endpoint.is_short_form && name_in(socket, username).is_some();
            let kind = if is_renamed {
                on_client_port(socket, username)?
            } else {
                at_endpoint(endpoint, socket)
            };
            Ok((socket, kind))
        }
        (Some((endpoint, expected)), _) if endpoint.connects() => Err(format!(
            "the endpoint has socket = \"{}\": correct that",
            expected.name()
        )),
        (Some((_, expected)), Some(Router)) => Err(format!(
            "this port is for {} sockets; {ROUTER}",
            expected.name()
        )),
        (Some((_, expected)), _) => Err(format!(
            "this port is for {} sockets; other clients use the client port",
            expected.name()
        )),
    };
    kind.map(|(socket, kind)| (counterpart(socket), kind))
}

const OTHER_TYPE: &str =
    "zmesh takes PUB, XPUB, SUB, XSUB, REQ, DEALER, REP, PUSH and PULL sockets";

const PAIR: &str = "a PAIR socket needs a [[tunnel]], which passes its connection on unchanged";

const ROUTER: &str = "a ROUTER socket needs an [[endpoint]] if it sends one reply to each request, \
                      or else a [[tunnel]]";

/// The kind of a client on the client port, or why it is refused. REP and PULL sockets must name
/// their service or queue in the user name.
fn on_client_port(socket: SocketType, username: Option<&[u8]>) -> Result<ClientKind, String> {
    match (socket, name_in(socket, username)) {
        (Pub | XPub, _) => Ok(ClientKind::Publisher),
        (Sub | XSub, _) => Ok(ClientKind::Subscriber),
        (Req, _) => Ok(ClientKind::Req),
        (Dealer, _) => Ok(ClientKind::Dealer),
        (Push, _) => Ok(ClientKind::Pusher),
        (Rep, Some(name)) => match command::wrong_worker_name(&name) {
            Some(problem) => Err(problem),
            None => Ok(ClientKind::Rep(name)),
        },
        (Pull, Some(name)) => match command::wrong_queue_name(&name) {
            Some(problem) => Err(problem),
            None => Ok(ClientKind::Puller(name)),
        },
        (Rep, None) => Err(
            "a REP socket names its service with ZMQ_PLAIN_USERNAME serve:SERVICE, \
                            or connects to the rep-port of the service"
                .into(),
        ),
        (Pull, None) => Err(
            "a PULL socket names its queue with ZMQ_PLAIN_USERNAME work:QUEUE, or \
                             connects to the pull-port of the queue"
                .into(),
        ),
        (Router, _) => Err(ROUTER.into()),
    }
}

fn at_endpoint(endpoint: &EndpointState, socket: SocketType) -> ClientKind {
    let config = &endpoint.config;
    let name = Bytes::copy_from_slice(config.name().unwrap_or_default().as_bytes());
    match (socket, config.credit) {
        (Pub | XPub, _) => ClientKind::Publisher,
        (Sub | XSub, _) => match &config.group {
            Some(group) => ClientKind::Member(group.clone().into()),
            None => ClientKind::Subscriber,
        },
        (Req | Dealer, _) => ClientKind::Requester {
            service: name,
            errors: config.errors,
        },
        (Router, credit) => ClientKind::Router {
            service: name,
            credit: credit.unwrap_or(ENDPOINT_CREDIT),
        },
        (Rep, _) => ClientKind::Rep(name),
        (Push, _) => ClientKind::Pusher,
        (Pull, _) => ClientKind::Puller(name),
    }
}

/// The service or queue in the user name of a REP or PULL socket.
fn name_in(socket: SocketType, username: Option<&[u8]>) -> Option<Bytes> {
    let start = match socket {
        Rep => SERVES,
        Pull => WORKS,
        _ => return None,
    };
    username?.strip_prefix(start).map(Bytes::copy_from_slice)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::metrics::SOCKET_TYPES;
    use crate::settings::{Endpoint, Role};

    fn bound(socket: SocketType, is_short_form: bool) -> EndpointState {
        let endpoint = Endpoint {
            socket: Some(socket),
            queue: Some("own".into()),
            ..Endpoint::new(Role::Bind, "tcp://*:0".parse().unwrap())
        };
        EndpointState::new(endpoint, is_short_form, Duration::ZERO)
    }

    #[test]
    fn workers_may_not_use_reserved_names_on_any_port() {
        for port in [None, Some(&bound(Pull, true))] {
            assert!(admit(port, "PULL", Some(b"work:thumbs")).is_ok());
            assert!(admit(port, "PULL", Some(b"work:$group.desk STOCK.")).is_err());
        }
        for port in [None, Some(&bound(Rep, true))] {
            assert!(admit(port, "REP", Some(b"serve:upper")).is_ok());
            assert!(admit(port, "REP", Some(b"serve:")).is_err());
        }
    }

    #[test]
    fn a_worker_at_an_endpoint_cannot_choose_another_queue() {
        let admitted = admit(Some(&bound(Pull, false)), "PULL", Some(b"work:other"));
        assert_eq!(admitted, Ok(("PUSH", ClientKind::Puller("own".into()))));
    }

    #[test]
    fn every_accepted_socket_type_has_a_metric_label() {
        for (name, socket) in SocketType::ALL {
            assert!(admit(Some(&bound(socket, false)), name, None).is_ok());
            assert!(SOCKET_TYPES.contains(&name), "{name}");
        }
        for other in ["PAIR", "STREAM", "SERVER", "RADIO"] {
            assert!(admit(None, other, None).is_err());
            assert!(admit(Some(&bound(Pub, false)), other, None).is_err());
        }
    }
}
