//! Messages over HTTP and WebSocket. Each such client gets an ordinary session on the data thread,
//! and a task here translates between its protocol and ZMTP frames.

mod events;
mod json;
mod meter;
mod posts;
mod websocket;
mod zws;

use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use socket2::SockRef;
use tokio::sync::{mpsc, oneshot};
use zmesh_core::text;

pub(super) use self::events::subscribe;
pub(super) use self::posts::{publish, push, request};
pub(super) use self::websocket::{is_upgrade, upgrade};
use super::Shared;
use super::connection::Connection;
use super::cross_origin::Listed;
use crate::auth::Credential;
use crate::driver::frame_limits;
use crate::driver::web::{Admitted, Refusal, WebClient, WebInfo, WebProtocol, WebSocketType};
use crate::settings::Limits;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::FrameLimits;
use crate::zmtp::local::{self, Reader, Writer};

/// How long a client may take to read the rest after the end of its session.
const LINGER: Duration = Duration::from_secs(30);

/// How many new clients may wait for the data thread.
const BACKLOG: usize = 256;

/// What all web clients share.
pub(crate) struct Web {
    sessions: mpsc::Sender<WebClient>,
    limits: FrameLimits,
    pub(super) max_connections: usize,
    large: Arc<meter::Budget>,
}

/// The sender of a request.
pub(super) struct Caller {
    connection: Arc<Connection>,
    credential: Credential,
    origin: Option<String>,
}

/// The session of a web client.
struct Session {
    reader: Reader,
    writer: Writer,
    admitted: Admitted,
}

/// An error response: the status, a code for programs, and a text for people.
pub(super) struct Failure(StatusCode, String, String);

impl Web {
    /// Also returns the end for the data thread.
    pub(crate) fn new(limits: &Limits) -> (Self, mpsc::Receiver<WebClient>) {
        let (sessions, clients) = mpsc::channel(BACKLOG);
        let web = Self {
            sessions,
            limits: frame_limits(limits),
            max_connections: limits.max_connections,
            large: Arc::new(meter::Budget::new(limits.max_message_bytes)),
        };
        (web, clients)
    }
}

/// Whether a request sends or receives messages.
pub(super) fn is_for_messages(request: &Request) -> bool {
    let route = (request.method(), request.uri().path());
    is_upgrade(request)
        || matches!(
            route,
            (&Method::GET, "/api/v1/subscribe")
                | (
                    &Method::POST,
                    "/api/v1/publish" | "/api/v1/push" | "/api/v1/request"
                )
        )
}

/// The names and values in a query. A value can have any bytes, as `%ff` or as `\xff`.
fn query(uri: &Uri) -> impl Iterator<Item = (&str, Vec<u8>)> {
    let pairs = uri.query().unwrap_or_default().split('&');
    pairs.filter(|it| !it.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let value = Vec::from_iter(percent_decode_str(&value.replace('+', " ")));
        (
            name,
            str::from_utf8(&value).map(text::bytes).unwrap_or(value),
        )
    })
}

/// All values of a parameter in the query.
pub(super) fn parameters<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = Vec<u8>> + 'a {
    query(uri).filter(move |it| it.0 == name).map(|it| it.1)
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        let extensions = &mut parts.extensions;
        let found = extensions.remove().zip(extensions.remove());
        let (connection, credential) =
            found.ok_or_else(|| Failure::bad_request("this path is for health probes"))?;
        Ok(Self {
            connection,
            credential,
            origin: extensions.remove().map(|it: Listed| it.0),
        })
    }
}

impl Caller {
    /// Takes one of `max-connections`.
    fn enter(&self, shared: &Shared) -> Result<(), Refusal> {
        if self.connection.become_client() {
            return Ok(());
        }
        let reason = CloseReason::TooManyConnections;
        shared.metrics.connection_closed(reason);
        Err(reason.into())
    }

    /// Asks the data thread for a session.
    async fn open(
        &self,
        shared: &Shared,
        protocol: WebProtocol,
        socket: WebSocketType,
    ) -> Result<Session, Refusal> {
        self.enter(shared)?;
        let (local, reader, writer) = local::connect(self.connection.socket.clone());
        let (answer, answered) = oneshot::channel();
        let info = WebInfo {
            protocol,
            is_tls: self.connection.is_tls,
            credential: self.credential.clone(),
            origin: self.origin.clone(),
        };
        let client = WebClient {
            local,
            peer: self.connection.peer,
            permit: Arc::clone(&self.connection.permit),
            info,
            socket,
            answer,
        };
        // If the data thread has ended, there is no answer.
        drop(shared.web.sessions.send(client).await);
        let admitted = answered.await.map_err(|_| CloseReason::Leaving)??;
        if protocol != WebProtocol::Post {
            let closed = writer.closed();
            self.close_if(async {
                closed.await;
                tokio::time::sleep(LINGER).await;
                true
            });
        }
        Ok(Session {
            reader,
            writer,
            admitted,
        })
    }

    /// Closes the connection if this comes true. A client that does not read would keep it.
    fn close_if(&self, is_due: impl Future<Output = bool> + Send + 'static) {
        let socket = self.connection.socket.clone();
        tokio::spawn(async move {
            if is_due.await
                && let Some(socket) = socket.upgrade()
            {
                // This fails only if the client has gone.
                let _ = SockRef::from(&*socket).shutdown(Shutdown::Both);
            }
        });
    }
}

/// Bytes that keep something alive until they are dropped.
fn holding(bytes: Bytes, held: impl Send + 'static) -> Bytes {
    struct Holding<T>(Bytes, T);
    impl<T> AsRef<[u8]> for Holding<T> {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    Bytes::from_owner(Holding(bytes, held))
}

impl Failure {
    fn bad_request(text: impl Into<String>) -> Self {
        Self::of_code("bad_request", text.into())
    }

    /// An error of the mesh, as `$zmesh.error` has it.
    fn of_code(code: &str, text: String) -> Self {
        let status = match code {
            "bad_request" => StatusCode::BAD_REQUEST,
            "denied" => StatusCode::FORBIDDEN,
            "busy" | "no_worker" => StatusCode::SERVICE_UNAVAILABLE,
            "timeout" => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::BAD_GATEWAY,
        };
        Self(status, code.into(), text)
    }
}

impl From<Refusal> for Failure {
    fn from(Refusal { reason, text }: Refusal) -> Self {
        let status = match reason {
            CloseReason::Denied => StatusCode::FORBIDDEN,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self(status, reason.name().into(), text)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self(status, code, text) = self;
        let headers = [("x-content-type-options", "nosniff")];
        (status, headers, format!("{code}: {text}\n")).into_response()
    }
}
