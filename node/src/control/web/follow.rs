//! `GET /api/v1/follow`: the messages of some topics as server-sent events, whose ids are cursors.
//!
//! The stream acts as a DEALER socket that sends `$zmesh.read` whenever the client has consumed the
//! topic's last page. Any error ends the stream, because a browser resumes by itself.

mod query;
mod topics;

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use zmesh_core::text;

use self::query::Query;
use self::topics::{Question, Topics};
use super::events::{HEADERS, START, add_message, closed_event, refuse};
use super::json::{Encoder, WRITE_BYTES};
use super::{Caller, Failure, Session};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::driver::web::{Refusal, WebProtocol, WebSocketType};
use crate::zmtp::local::Received;

/// The events of one client.
///
/// Invariant: each topic has either one open read, or a page that is being written.
struct Events {
    caller: Caller,
    /// `None` after an error.
    session: Option<Session>,
    topics: Topics,
    page: Option<Page>,
    encoder: Encoder,
}

/// The answer to a read.
struct Page {
    question: Question,
    has_gap: bool,
    /// For each message: its cursor, the number of its frames, and these frames.
    messages: std::vec::IntoIter<Bytes>,
    is_empty: bool,
    end: String,
}

/// Streams the stored messages of topics as server-sent events, from the client's cursors on.
pub(in crate::control) async fn follow(
    State(shared): SharedState,
    caller: Caller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let topics = Topics::new(Query::parse(&uri, &headers)?);
    let id = topics.id_line();
    let events = match Events::open(&shared, caller, topics).await {
        Ok(events) => events,
        // By the standard, a stream without an id makes the client forget its cursor.
        Err(failure) => return refuse(failure, &headers, &id),
    };

    let chunks = stream::unfold(events, |mut events| async move {
        Some((Ok::<_, Infallible>(events.next().await?), events))
    });
    Ok((HEADERS, Body::from_stream(chunks)).into_response())
}

impl Events {
    /// Waits for an answer about each topic before responding, because only an HTTP error status
    /// stops a browser from repeating a hopeless request.
    async fn open(shared: &Shared, caller: Caller, mut topics: Topics) -> Result<Self, Failure> {
        let socket = WebSocketType {
            name: "DEALER".into(),
            ..WebSocketType::default()
        };
        let opening = caller.open(shared, WebProtocol::EventStream, socket);
        let mut session = opening.await?;

        let questions = topics.first_questions();
        ask(&session, &topics, &questions).await;
        let mut page = None;
        for _ in &questions {
            let answer = receive_page(&mut session, &topics).await?;
            match answer.question {
                Question::End(topic) => topics.handle_end(topic, answer.end),
                Question::Page(topic) => {
                    if answer.is_empty && !answer.has_gap {
                        topics.advance(topic, &answer.end);
                    }
                    page = Some(answer);
                }
            }
        }
        if page.is_none() {
            let next = questions.iter().map(|it| topics.next_question(it.topic()));
            ask(&session, &topics, &Vec::from_iter(next)).await;
        }

        let mut encoder = Encoder::default();
        encoder.raw(topics.id_line()).raw(START);
        encoder.raw("event: ready\ndata: {}\n\n");
        Ok(Self {
            caller,
            session: Some(session),
            topics,
            page,
            encoder,
        })
    }

    /// The next bytes of the response, or `None` at its end.
    async fn next(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        loop {
            if self.topics.take_caught_up() {
                self.encoder.raw("event: caught-up\ndata: {}\n\n");
            }
            self.encoder.write(&mut out, WRITE_BYTES);

            match (&mut self.session, &mut self.page) {
                (Some(session), Some(page)) if out.len() < WRITE_BYTES => {
                    if !page.encode_next(&mut self.topics, &mut self.encoder) {
                        let next = self.topics.next_question(page.question.topic());
                        ask(session, &self.topics, &[next]).await;
                        self.page = None;
                    }
                }
                (Some(session), None) if out.is_empty() => {
                    match receive_page(session, &self.topics).await {
                        Ok(page) => self.page = Some(page),
                        Err(failure) => self.close(&failure),
                    }
                }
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
    fn encode_next(&mut self, topics: &mut Topics, encoder: &mut Encoder) -> bool {
        let (Some(cursor), Some(count)) = (self.messages.next(), self.messages.next()) else {
            self.encode_end(topics, encoder);
            return false;
        };
        topics.advance(self.question.topic(), &String::from_utf8_lossy(&cursor));
        encoder.raw(topics.id_line());

        let count = String::from_utf8_lossy(&count).parse().unwrap_or(0);
        add_message(encoder, self.messages.by_ref().take(count));
        true
    }

    fn encode_end(&mut self, topics: &mut Topics, encoder: &mut Encoder) {
        let end = std::mem::take(&mut self.end);
        match self.question {
            Question::End(topic) => topics.handle_end(topic, end),
            Question::Page(topic) if self.has_gap => {
                topics.handle_gap(topic, end);
                encoder.raw(topics.id_line()).raw("event: gap\ndata: {");
                if let Some(name) = topics.name_in_gap(topic) {
                    encoder.raw("\"topic\":").frame(name);
                }
                encoder.raw("}\n\n");
            }
            Question::Page(topic) => {
                let has_moved = topics.advance(topic, &end);
                if self.is_empty {
                    topics.handle_end(topic, end);
                }
                // An id without data moves the client's cursor. It also keeps proxies from closing
                // an idle stream, and the first topic is enough for that.
                if has_moved || topic == 0 {
                    encoder.raw(topics.id_line()).raw("\n");
                }
            }
        }
    }
}

/// Sends the reads. If the session has ended, its reader will report why.
async fn ask(session: &Session, topics: &Topics, questions: &[Question]) {
    let reads = questions.iter().flat_map(|it| topics.read(*it));
    session.writer.send(Vec::from_iter(reads).into()).await;
}

/// Waits for the page that answers one of the stream's questions, and skips other messages.
async fn receive_page(session: &mut Session, topics: &Topics) -> Result<Page, Failure> {
    loop {
        let received = session.reader.receive().await.map_err(Refusal::from)?;
        let Received::Message(frames) = received else {
            continue;
        };

        let mut frames = frames.into_iter();
        match std::array::from_fn(|_| frames.next().unwrap_or_default()) {
            [verb, code, why, id] if verb == "$zmesh.error" => {
                let why = topics.explain(topics.question(&id), text::of(&why));
                return Err(Failure::of_code(&text::of(&code), why));
            }
            [_, id, status, end] => {
                if let Some(question) = topics.question(&id) {
                    return Ok(Page {
                        question,
                        has_gap: status != "ok",
                        is_empty: frames.len() == 0,
                        messages: frames,
                        end: text::of(&end),
                    });
                }
            }
        }
    }
}
