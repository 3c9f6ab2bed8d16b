//! `GET /api/v1/tail`: a sample of the newest messages, for people who watch.
//!
//! The node subscribes itself, and reads each message immediately. So a stalled page cannot block
//! publishers, and holds no connection between its requests.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::Uri;
use axum::{Extension, Json};
use bytes::Bytes;
use serde::Serialize;
use zmesh_core::names::is_reserved;

use super::events::{asked_prefixes, permitted_prefixes};
use super::{Caller, Failure, Session, parameters};
use crate::auth::Credential;
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::control::server::connection::Connection;
use crate::driver::web::{STREAM_TOPICS, WebProtocol, WebSocketType};
use crate::report::Frame;
use crate::zmtp::frames::put_command;
use crate::zmtp::local::Received;

/// How many tails a node has at most.
const MAX_TAILS: usize = 64;

/// A tail ends if nobody has asked for it for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// How many messages a tail keeps, and how many frames and bytes of each.
const MESSAGES: usize = 50;
const FRAMES: usize = 16;
const MESSAGE_BYTES: usize = 2000;

/// The tails by id. Each tail has one task, which removes the tail when it ends.
#[derive(Default)]
pub(super) struct Tails(Mutex<HashMap<u32, Tail>>);

struct Tail {
    polled_at: Instant,
    /// The prefixes that some node does not know yet.
    pending: BTreeSet<Bytes>,
    received: u64,
    newest: VecDeque<Message>,
}

/// The newest messages since the last request.
#[derive(Serialize)]
pub(in crate::control) struct Sample {
    id: u32,
    ready: bool,
    received: u64,
    messages: VecDeque<Message>,
}

#[derive(Serialize)]
struct Message {
    frames: Vec<Frame>,
    truncated: bool,
}

pub(in crate::control) async fn tail(
    State(shared): SharedState,
    Extension(connection): Extension<Arc<Connection>>,
    uri: Uri,
) -> Result<Json<Sample>, Failure> {
    let id = parameters(&uri, "id").find_map(|it| str::from_utf8(&it).ok()?.parse::<u32>().ok());
    let known = id.and_then(|id| Some(shared.web.tails.lock().get_mut(&id)?.take_sample(id)));
    match known {
        Some(sample) => Ok(Json(sample)),
        None => open(&shared, &connection, &uri).await.map(Json),
    }
}

/// Subscribes to the requested prefixes, and starts the task that collects their messages. Fails if
/// there are `MAX_TAILS` tails already.
async fn open(shared: &Arc<Shared>, connection: &Connection, uri: &Uri) -> Result<Sample, Failure> {
    let requested = asked_prefixes(uri)?;
    // The request is already authenticated. Use the full password, because the read-only password
    // opens no session.
    let password = shared.guard.borrow().http_tokens().into_iter().next();
    let caller = Caller {
        connection: Arc::new(connection.detached(shared.web.unread.open(|| {}))),
        credential: password.map_or(Credential::None, Credential::Password),
        origin: None,
    };
    let socket = WebSocketType {
        name: "SUB".into(),
        ..WebSocketType::default()
    };
    let session = caller
        .open(shared, WebProtocol::EventStream, socket)
        .await?;
    let prefixes = permitted_prefixes(
        shared,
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
    session.writer.send(commands.into()).await;

    let id = rand::random::<u32>();
    let mut tails = shared.web.tails.lock();
    if tails.len() >= MAX_TAILS || tails.contains_key(&id) {
        let text = format!("there are already {MAX_TAILS} tails: close one of them");
        return Err(Failure::of_code("busy", text));
    }

    let tail = tails.entry(id).or_insert(Tail {
        polled_at: Instant::now(),
        pending: prefixes.into_iter().filter(|it| !is_reserved(it)).collect(),
        received: 0,
        newest: VecDeque::new(),
    });
    tokio::spawn(collect_messages(Arc::clone(shared), id, session));
    Ok(tail.take_sample(id))
}

async fn collect_messages(shared: Arc<Shared>, id: u32, mut session: Session) {
    let tails = &shared.web.tails;
    let left = || IDLE_TIMEOUT.checked_sub(tails.lock().get(&id)?.polled_at.elapsed());
    let mut idle = pin!(async {
        while let Some(time) = left() {
            tokio::time::sleep(time).await;
        }
    });
    loop {
        let received = tokio::select! {
            received = session.reader.receive() => received,
            () = idle.as_mut() => break,
        };
        match (received, tails.lock().get_mut(&id)) {
            (Ok(Received::Message(frames)), Some(tail)) => tail.add(&frames),
            (Ok(Received::Command(_)), _) => {}
            _ => break,
        }
        tokio::task::coop::consume_budget().await;
    }

    tails.lock().remove(&id);
}

impl Tails {
    fn lock(&self) -> MutexGuard<'_, HashMap<u32, Tail>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Tail {
    fn add(&mut self, frames: &[Bytes]) {
        let [ready, dropped] = STREAM_TOPICS;
        match frames {
            [topic, prefix] if topic == ready => {
                self.pending.remove(prefix);
            }
            [topic, count, ..] if topic == dropped => {
                self.received += String::from_utf8_lossy(count).parse::<u64>().unwrap_or(0);
            }
            _ => {
                self.received += 1;
                if self.newest.len() == MESSAGES {
                    self.newest.pop_front();
                }
                self.newest.push_back(Message::of(frames));
            }
        }
    }

    fn take_sample(&mut self, id: u32) -> Sample {
        self.polled_at = Instant::now();
        Sample {
            id,
            ready: self.pending.is_empty(),
            received: std::mem::take(&mut self.received),
            messages: std::mem::take(&mut self.newest),
        }
    }
}

impl Message {
    fn of(all: &[Bytes]) -> Self {
        let mut frames = Vec::new();
        let mut room = MESSAGE_BYTES;
        for frame in all.iter().take(FRAMES) {
            let Some(left) = room.checked_sub(frame.len()) else {
                // Text that is cut within a character would look binary.
                let end = match str::from_utf8(&frame[..room]) {
                    Err(error) if error.error_len().is_none() => error.valid_up_to(),
                    _ => room,
                };
                frames.push(Frame::of(&frame[..end]));
                return Self {
                    frames,
                    truncated: true,
                };
            };
            frames.push(Frame::of(frame));
            room = left;
        }

        Self {
            frames,
            truncated: all.len() > FRAMES,
        }
    }
}
