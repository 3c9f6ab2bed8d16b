//! `GET /api/v1/follow`: the messages of one topic as server-sent events, whose ids are cursors.
//!
//! The stream stands for a DEALER socket that sends `$zmesh.read` whenever the client has taken the
//! last page. Any error ends the stream, because a browser resumes by itself.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use zmesh_core::text;

use super::events::{HEADERS, START, add_message, closed_event, refuse};
use super::json::{Encoder, WRITE_BYTES};
use super::{Caller, Failure, Session, check_parameters, parameters};
use crate::control::Shared;
use crate::control::api::Asked;
use crate::driver::web::{Refusal, WebProtocol, WebSocketType};
use crate::zmtp::frames::message;
use crate::zmtp::local::Received;

const NOW: &str = "now";
const MAX_CURSOR_BYTES: usize = 128;

/// The ids of the reads.
const PAGE: &str = "page";
const PROBE: &str = "probe";

/// The events of one client.
struct Events {
    caller: Caller,
    /// `None` after an error.
    session: Option<Session>,
    topic: Vec<u8>,
    /// The page that is being written. Without a page, a read is open.
    page: Option<Page>,
    encoder: Encoder,
}

/// The answer to a read.
struct Page {
    has_gap: bool,
    /// For each message: its cursor, the number of its frames, and these frames.
    messages: std::vec::IntoIter<Bytes>,
    end: String,
}

pub(in crate::control) async fn follow(
    State(shared): Asked,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    check_parameters(&uri, &["topic", "after"])?;
    let topic = parameters(&uri, "topic").next();
    let topic = topic.ok_or_else(|| Failure::bad_request("name the topic with ?topic="))?;
    let cursor = asked_cursor(&uri, &headers)?;
    let events = match Events::open(&shared, caller, topic, &cursor).await {
        Ok(events) => events,
        // By the standard, a stream without an id makes the client forget its cursor.
        Err(failure) => return refuse(failure, &headers, &id_line(&cursor)),
    };
    let chunks = stream::unfold(events, |mut events| async move {
        Some((Ok::<_, Infallible>(events.next().await?), events))
    });
    Ok((HEADERS, Body::from_stream(chunks)).into_response())
}

/// The header wins, because a browser that reconnects repeats its first query.
fn asked_cursor(uri: &Uri, headers: &HeaderMap) -> Result<String, Failure> {
    let header = headers.get("last-event-id").filter(|it| !it.is_empty());
    let cursor = header.map(|it| it.as_bytes().to_vec());
    let cursor = cursor.or_else(|| parameters(uri, "after").next());
    let cursor = text::of(&cursor.unwrap_or_default());
    let is_hexadecimal = cursor.bytes().all(|it| it.is_ascii_hexdigit());
    match cursor == NOW || is_hexadecimal && cursor.len() <= MAX_CURSOR_BYTES {
        true => Ok(cursor),
        false => Err(Failure::bad_request(
            "the cursor is damaged: use the id of an event, `now`, or none for the oldest message",
        )),
    }
}

fn id_line(cursor: &str) -> String {
    format!("id: {cursor}\n")
}

impl Events {
    /// Waits for the first answer, because only a status stops a browser that asks in vain.
    async fn open(
        shared: &Shared,
        caller: Caller,
        topic: Vec<u8>,
        cursor: &str,
    ) -> Result<Self, Failure> {
        let socket = WebSocketType {
            name: "DEALER".into(),
            ..WebSocketType::default()
        };
        let mut session = caller
            .open(shared, WebProtocol::EventStream, socket)
            .await?;
        read(&session, PAGE, &topic, cursor).await;
        if !["", NOW].contains(&cursor) {
            // A valid cursor can wait for news. The answer to this read shows that no error comes.
            read(&session, PROBE, &topic, NOW).await;
        }
        let page = receive(&mut session).await?;
        let start = match &page {
            Some(page) if !page.has_gap && page.messages.len() == 0 => &page.end,
            _ => cursor,
        };
        let mut encoder = Encoder::default();
        encoder.raw(id_line(start)).raw(START);
        encoder.raw("event: ready\ndata: {}\n\n");
        Ok(Self {
            caller,
            session: Some(session),
            topic,
            page,
            encoder,
        })
    }

    /// The next bytes of the response, or `None` at its end.
    async fn next(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        loop {
            self.encoder.write(&mut out, WRITE_BYTES);
            let session = self.session.as_mut().filter(|_| out.len() < WRITE_BYTES);
            match (session, &mut self.page) {
                (Some(session), Some(page)) => {
                    if !page.encode_next(&mut self.encoder) {
                        read(session, PAGE, &self.topic, &page.end).await;
                        self.page = None;
                    }
                }
                (Some(session), None) if out.is_empty() => match receive(session).await {
                    Ok(page) => self.page = page,
                    Err(failure) => self.close(&failure),
                },
                _ => return (!out.is_empty()).then_some(out),
            }
        }
    }

    fn close(&mut self, failure: &Failure) {
        self.encoder.raw(closed_event(failure));
        if let Some(session) = self.session.take() {
            self.caller.connection.keep(session.writer);
        }
    }
}

impl Page {
    /// Adds the next message, or else the end of the page. Returns whether it was a message.
    fn encode_next(&mut self, encoder: &mut Encoder) -> bool {
        let Some((cursor, count)) = self.messages.next().zip(self.messages.next()) else {
            // An id without data moves the client's cursor, and keeps proxies from closing.
            encoder.raw(id_line(&self.end)).raw(match self.has_gap {
                true => "event: gap\ndata: {}\n\n",
                false => "\n",
            });
            return false;
        };
        let count = String::from_utf8_lossy(&count).parse().unwrap_or(0);
        encoder.raw("id: ").raw(cursor).raw("\n");
        add_message(encoder, self.messages.by_ref().take(count));
        true
    }
}

/// Sends a read. If the session has ended, its reader says why.
async fn read(session: &Session, id: &str, topic: &[u8], cursor: &str) {
    let frames = [b"$zmesh.read", id.as_bytes(), topic, cursor.as_bytes()];
    session.writer.send(message(&frames).into()).await;
}

/// The next answer, which is `None` for the probe.
async fn receive(session: &mut Session) -> Result<Option<Page>, Failure> {
    loop {
        let received = session.reader.receive().await.map_err(Refusal::from)?;
        let Received::Message(frames) = received else {
            continue;
        };
        let mut frames = frames.into_iter();
        return match std::array::from_fn(|_| frames.next().unwrap_or_default()) {
            [verb, code, why, _] if verb == "$zmesh.error" => {
                Err(Failure::of_code(&text::of(&code), text::of(&why)))
            }
            [_, id, status, end] => Ok((id == PAGE).then(|| Page {
                has_gap: status != "ok",
                messages: frames,
                end: text::of(&end),
            })),
        };
    }
}
