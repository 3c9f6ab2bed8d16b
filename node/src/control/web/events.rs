//! `GET /api/v1/subscribe`: messages as server-sent events (WHATWG HTML, section 9.2).

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use zmesh_core::names::groups::GROUP;
use zmesh_core::names::{DENIED_TOPIC, MAX_PREFIX_BYTES, is_name, is_reserved};

use super::json::{Encoder, WRITE_BYTES};
use super::{Caller, Failure, Session, parameters};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::driver::web::{Refusal, STREAM_TOPICS, WebProtocol, WebSocketType};
use crate::findings;
use crate::metrics::DENIED;
use crate::settings::{ClientRule, Right, SHOWN_BYTES};
use crate::zmtp::frames::put_command;
use crate::zmtp::heartbeat;
use crate::zmtp::local::{Reader, Received};

/// Browsers reconnect after a second.
pub(super) const START: &str = "retry: 1000\n\n";

const CONTENT_TYPE: &str = "text/event-stream";

pub(super) const HEADERS: [(&str, &str); 6] = [
    ("content-type", CONTENT_TYPE),
    ("cache-control", "no-store"),
    ("connection", "close"),
    ("x-content-type-options", "nosniff"),
    // Otherwise nginx holds events back.
    ("x-accel-buffering", "no"),
    // Otherwise Caddy compresses events, and holds them back.
    ("content-encoding", "identity"),
];

/// The events of one client.
struct Events {
    /// `None` after the end of the session.
    reader: Option<Reader>,
    encoder: Encoder,
    /// The permitted prefixes, and the subset that is not ready yet.
    prefixes: Vec<Bytes>,
    pending: BTreeSet<Bytes>,
    /// Whether the session has processed all subscriptions.
    has_subscribed: bool,
}

/// Opens a session, and streams the messages of the requested prefixes as server-sent events.
pub(in crate::control) async fn subscribe(
    State(shared): SharedState,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let requested = asked_prefixes(&uri)?;
    let socket = WebSocketType {
        name: "SUB".into(),
        ..WebSocketType::default()
    };
    let session = match caller.open(&shared, WebProtocol::EventStream, socket).await {
        Ok(session) => session,
        Err(refusal) => return refuse(refusal.into(), &headers, ""),
    };
    let Session { reader, writer, .. } = session;
    let prefixes = permitted_prefixes(
        &shared,
        caller.connection.peer,
        session.admitted.rule.as_deref(),
        &requested,
    )
    .await?;

    let mut commands = Vec::new();
    let own = STREAM_TOPICS.map(str::as_bytes).into_iter();
    for prefix in own.chain(requested.iter().map(Vec::as_slice)) {
        put_command(&mut commands, "SUBSCRIBE", prefix);
    }

    // System topics get no `$zmesh.ready`, so the answer to this PING confirms them.
    commands.extend(heartbeat::numbered_ping(0));
    writer.send(commands.into()).await;
    caller.connection.keep(writer);

    let mut events = Events {
        reader: Some(reader),
        encoder: Encoder::default(),
        pending: prefixes
            .iter()
            .filter(|it| !is_reserved(it))
            .cloned()
            .collect(),
        prefixes,
        has_subscribed: false,
    };
    events.encoder.raw(START);

    let chunks = stream::unfold(events, |mut events| async move {
        Some((Ok::<_, Infallible>(events.next().await?), events))
    });
    Ok((HEADERS, Body::from_stream(chunks)).into_response())
}

/// The prefixes in the query. Fails if there is none, if one is too long, or if one stands for a
/// group or a named subscriber.
pub(super) fn asked_prefixes(uri: &Uri) -> Result<Vec<Vec<u8>>, Failure> {
    let requested = Vec::from_iter(parameters(uri, "prefix"));
    let has_group = parameters(uri, "group").next().is_some();
    let problem = if requested.is_empty() {
        "name the topics with ?prefix=, which may be empty for all".into()
    } else if requested.iter().any(|it| it.len() > MAX_PREFIX_BYTES) {
        format!("a prefix has at most {MAX_PREFIX_BYTES} bytes")
    } else if has_group
        || requested
            .iter()
            .any(|it| it.starts_with(GROUP) || is_name(it))
    {
        // Any web page can make a browser send a GET, so a GET must not take messages away from
        // other subscribers.
        "groups and named subscribers need a WebSocket".into()
    } else {
        return Ok(requested);
    };
    Err(Failure::bad_request(problem))
}

/// The parts of these prefixes that a rule permits. Fails if a prefix has no permitted part.
pub(super) async fn permitted_prefixes(
    shared: &Shared,
    peer: SocketAddr,
    rule: Option<&ClientRule>,
    requested: &[Vec<u8>],
) -> Result<Vec<Bytes>, Failure> {
    let mut all = BTreeSet::new();
    for prefix in requested {
        let mut parts = rule.unwrap_or(&ClientRule::ANY).narrowed(prefix);
        let is_own =
            |it: &[u8]| it == DENIED_TOPIC || STREAM_TOPICS.iter().any(|own| own.as_bytes() == it);
        parts.retain(|it| !is_own(it));
        if parts.is_empty() && !is_own(prefix) {
            return Err(Failure::of_code(
                "denied",
                record_denial(shared, peer, rule, prefix).await,
            ));
        }
        all.extend(parts.into_iter().map(Bytes::from));
    }
    Ok(all.into_iter().collect())
}

/// Counts and logs that a client may not read a prefix. Returns the text for the client.
pub(in crate::control) async fn record_denial(
    shared: &Shared,
    peer: SocketAddr,
    rule: Option<&ClientRule>,
    prefix: &[u8],
) -> String {
    let right = Right::Subscribe;
    let client = rule.map(|it| &it.name);
    shared.metrics.add(&DENIED, &[right.name()], 1);

    let name = zmesh_core::text::of(&prefix[..prefix.len().min(SHOWN_BYTES)]);
    let refusal = findings::Refusal::denied(right, &name, peer);
    shared
        .events
        .refusals()
        .note(refusal, std::time::Instant::now());

    let should_log = shared
        .data
        .ask(|driver| driver.should_log("denied over HTTP"));
    if should_log.await == Some(true) {
        tracing::warn!(
            %peer,
            client,
            right = right.name(),
            name,
            "a client has no permission: see the claims of its token, and [[client]] in the \
             settings"
        );
    }

    right.denial(prefix)
}

/// Refuses a stream. `EventSource` gives up after any status but 200, so it gets a transient
/// failure as an event instead, after the lines in `fields`.
pub(super) fn refuse(
    failure: Failure,
    headers: &HeaderMap,
    fields: &str,
) -> Result<Response, Failure> {
    let event = closed_event(&failure);
    let wants_events = headers
        .get(header::ACCEPT)
        .is_some_and(|it| it == CONTENT_TYPE);
    if failure.status.is_server_error() && wants_events {
        Ok((HEADERS, format!("{fields}{START}{event}")).into_response())
    } else {
        Err(failure)
    }
}

pub(super) fn closed_event(failure: &Failure) -> String {
    let data = serde_json::json!({"reason": failure.code, "text": failure.text});
    format!("event: closed\ndata: {data}\n\n")
}

/// Adds the data of a message, which ends its event.
pub(super) fn add_message(encoder: &mut Encoder, mut frames: impl Iterator<Item = Bytes>) {
    let topic = frames.next().unwrap_or_default();
    encoder.raw("data: {\"topic\":").frame(topic);
    encoder.raw(",\"frames\":").frames(frames).raw("}\n\n");
}

impl Events {
    /// The next bytes of the response, or `None` at its end.
    async fn next(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        loop {
            self.encoder.write(&mut out, WRITE_BYTES);
            let received = match &mut self.reader {
                Some(reader) if out.is_empty() => Some(reader.receive().await),
                Some(reader) if out.len() < WRITE_BYTES => reader.try_receive().map(Ok),
                _ => None,
            };
            match received {
                Some(Ok(Received::Message(frames))) => self.add_message(frames),
                Some(Ok(Received::Command(body))) => self.add_command(&body),
                Some(Err(reason)) => {
                    self.encoder
                        .raw(closed_event(&Refusal::from(reason).into()));
                    self.reader = None;
                }
                None => return (!out.is_empty()).then_some(out),
            }
        }
    }

    fn add_message(&mut self, frames: Vec<Bytes>) {
        let [ready, dropped] = STREAM_TOPICS;
        match &frames[..] {
            [topic, prefix] if topic == ready => {
                if self.pending.remove(prefix) {
                    self.check_ready();
                }
            }
            [topic, count, reason, total, prefix] if topic == dropped => {
                let encoder = self.encoder.raw("event: dropped\ndata: {\"count\":");
                encoder
                    .raw(count.clone())
                    .raw(",\"total\":")
                    .raw(total.clone());
                encoder.raw(",\"reason\":").frame(reason.clone());
                encoder
                    .raw(",\"prefix\":")
                    .frame(prefix.clone())
                    .raw("}\n\n");
            }
            _ => add_message(&mut self.encoder, frames.into_iter()),
        }
    }

    fn add_command(&mut self, body: &[u8]) {
        if heartbeat::pong_number(body).is_some() {
            self.has_subscribed = true;
            self.check_ready();
        } else {
            // A comment keeps proxies from closing an idle stream.
            self.encoder.raw(":\n\n");
        }
    }

    fn check_ready(&mut self) {
        if self.has_subscribed && self.pending.is_empty() {
            let encoder = self.encoder.raw("event: ready\ndata: {\"prefixes\":");
            encoder
                .frames(std::mem::take(&mut self.prefixes))
                .raw("}\n\n");
        }
    }
}
