//! Messages over HTTP and WebSocket. Each web client gets an ordinary session on the data thread,
//! and a task here translates between the client's protocol and ZMTP frames.

mod events;
mod follow;
pub(super) mod json;
mod posts;
mod tail;
mod uplink;
mod uploads;
mod websocket;
mod zws;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use percent_encoding::percent_decode_str;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use zmesh_core::memory::Usage;
use zmesh_core::text;

pub(super) use self::events::{record_denial, subscribe};
pub(super) use self::follow::follow;
pub(super) use self::posts::{cancel, publish, push, request};
use self::tail::Tails;
pub(super) use self::tail::tail;
pub(super) use self::uplink::upgrade_uplink;
use self::uploads::Uploads;
pub(super) use self::websocket::{is_upgrade, upgrade};
use super::Shared;
use super::server::connection::Connection;
use super::server::cross_origin::Listed;
use super::server::socket;
use crate::auth::Credential;
use crate::driver::frame_limits;
use crate::driver::web::{
    Admitted, Refusal, WebArrival, WebClient, WebInfo, WebProtocol, WebSocketType,
};
use crate::settings::Limits;
use crate::zmtp::CloseReason;
use crate::zmtp::frames::FrameLimits;
use crate::zmtp::local::unread::Unread;
use crate::zmtp::local::{self, Reader, Writer};

/// How long a client may take to read the remaining data after its session has ended.
const LINGER: Duration = Duration::from_secs(30);

/// How many new clients may wait for the data thread.
const BACKLOG: usize = 256;

/// A subscriber can hold this many messages: one in its session, one in transit, one at its socket.
const MESSAGES_UNDER_WAY: usize = 3;

/// A page of values can have this size, however small the messages are.
pub(super) const LARGE_ANSWER_BYTES: usize = 12 << 20;

/// How long a large answer waits for room, and how often it checks.
const ROOM_TIMEOUT: Duration = Duration::from_secs(20);
const ROOM_TICK: Duration = Duration::from_millis(20);

/// While an answer waits for room, clients that have read nothing for this long are disconnected.
const STALLED: Duration = Duration::from_secs(3);

/// What all web clients share.
pub(crate) struct Web {
    sessions: mpsc::Sender<WebArrival>,
    limits: FrameLimits,
    pub(super) max_connections: usize,
    pub(super) unread: Arc<Unread>,
    uploads: Uploads,
    tails: Tails,
    /// Limits the large answers that are still being gathered, which the budget does not count yet.
    gathering: Semaphore,
    searches: Semaphore,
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
pub(super) struct Failure {
    status: StatusCode,
    code: String,
    text: String,
}

impl Web {
    /// Also returns the channel on which the data thread receives new clients.
    pub(crate) fn new(limits: &Limits) -> (Self, mpsc::Receiver<WebArrival>) {
        let (sessions, clients) = mpsc::channel(BACKLOG);
        let largest = limits.max_message_bytes.max(LARGE_ANSWER_BYTES);
        let budget = limits.queue_budget_bytes.max(MESSAGES_UNDER_WAY * largest);
        let web = Self {
            sessions,
            limits: frame_limits(limits),
            max_connections: limits.max_connections,
            unread: Unread::new(budget),
            uploads: Uploads::new(budget / 4),
            tails: Tails::default(),
            gathering: Semaphore::new(budget / largest),
            searches: Semaphore::new(budget / largest),
        };
        (web, clients)
    }

    pub(super) fn tables(&self) -> [Usage; 2] {
        let unread = Usage::new("web_messages", self.unread.bytes(), self.unread.budget());
        [unread, self.uploads.usage()]
    }

    /// Waits until a search may run. A search has a small answer, so it neither waits for stalled
    /// clients nor disconnects them.
    pub(super) async fn room_for_search(&self) -> Option<SemaphorePermit<'_>> {
        let room = tokio::time::timeout(ROOM_TIMEOUT, self.searches.acquire());
        room.await.ok()?.ok()
    }

    /// Waits until a large answer may be gathered. Returns `None` if that takes too long.
    pub(super) async fn room_for_answer(&self) -> Option<SemaphorePermit<'_>> {
        let room = async {
            let permit = self.gathering.acquire().await.ok();
            while !self.unread.make_room(STALLED) {
                tokio::time::sleep(ROOM_TICK).await;
            }
            permit
        };
        tokio::time::timeout(ROOM_TIMEOUT, room).await.ok()?
    }
}

/// Whether a request sends or receives messages.
pub(super) fn is_for_messages(request: &Request) -> bool {
    let route = (request.method(), request.uri().path());
    is_upgrade(request)
        || matches!(
            route,
            (&Method::GET, "/api/v1/subscribe" | "/api/v1/follow")
                | (
                    &Method::POST,
                    "/api/v1/publish" | "/api/v1/push" | "/api/v1/cancel" | "/api/v1/request"
                )
        )
}

/// The names and values in a query. A value can have any bytes, as `%ff` or as `\xff`.
fn query_pairs(uri: &Uri) -> impl Iterator<Item = (&str, Vec<u8>)> {
    uri.query()
        .unwrap_or_default()
        .split('&')
        .filter(|it| !it.is_empty())
        .map(|pair| {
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
    query_pairs(uri)
        .filter(move |(key, _)| *key == name)
        .map(|(_, value)| value)
}

/// Refuses a query with unknown or repeated parameters.
fn check_parameters(uri: &Uri, known: &[&str]) -> Result<(), Failure> {
    check_repeated_parameters(uri, known, &[])
}

/// Like [`check_parameters`], but the parameters in `lists` may be repeated.
fn check_repeated_parameters(uri: &Uri, known: &[&str], lists: &[&str]) -> Result<(), Failure> {
    // Libraries add `_` with a changing value, to get past caches.
    let is_known = |name: &str| ["token", "_"].contains(&name) || known.contains(&name);
    let is_repeated = |name: &str| !lists.contains(&name) && parameters(uri, name).count() > 1;
    let is_invalid = |name: &&str| !is_known(name) || is_repeated(name);
    if let Some(name) = query_pairs(uri).map(|(name, _)| name).find(is_invalid) {
        let text = format!("{name} is unknown or repeated: use {}", known.join(" and "));
        return Err(Failure::bad_request(text));
    }
    Ok(())
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        let extensions = &mut parts.extensions;
        let (Some(connection), Some(credential)) = (extensions.remove(), extensions.remove())
        else {
            return Err(Failure::bad_request("this path is for health probes"));
        };
        Ok(Self {
            connection,
            credential,
            origin: extensions.remove().map(|Listed(origin)| origin),
        })
    }
}

impl Caller {
    /// Counts the connection against `max-connections`. Fails if the node is full.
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
        let account = Arc::clone(&self.connection.account);
        let (local, reader, writer) = local::connect(self.connection.socket.clone(), account);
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
        let arrival = WebArrival::Client(Box::new(client));
        // If the data thread has ended, there is no answer.
        drop(shared.web.sessions.send(arrival).await);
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

    /// Closes the connection if `is_due` resolves to true. Otherwise a client that does not read
    /// could keep the connection open.
    fn close_if(&self, is_due: impl Future<Output = bool> + Send + 'static) {
        let socket = self.connection.socket.clone();
        tokio::spawn(async move {
            if is_due.await {
                socket::close(&socket);
            }
        });
    }
}

impl Failure {
    fn bad_request(text: impl Into<String>) -> Self {
        Self::of_code("bad_request", text.into())
    }

    /// Converts an error code of the mesh, as in `$zmesh.error`.
    fn of_code(code: &str, text: String) -> Self {
        let status = match code {
            "bad_request" => StatusCode::BAD_REQUEST,
            "denied" => StatusCode::FORBIDDEN,
            "busy" | "no_worker" => StatusCode::SERVICE_UNAVAILABLE,
            "timeout" => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::BAD_GATEWAY,
        };
        Self {
            status,
            code: code.into(),
            text,
        }
    }
}

impl From<Refusal> for Failure {
    fn from(Refusal { reason, text }: Refusal) -> Self {
        let status = match reason {
            CloseReason::Denied => StatusCode::FORBIDDEN,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self {
            status,
            code: reason.name().into(),
            text,
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self { status, code, text } = self;
        let headers = [("x-content-type-options", "nosniff")];
        (status, headers, format!("{code}: {text}\n")).into_response()
    }
}
