//! `POST /api/v1/publish`, `push`, `cancel` and `request`. Each is one command of a DEALER socket.

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use http_body_util::BodyExt;
use serde_json::json;
use zmesh_core::core::Core;
use zmesh_core::text;

use super::json::Encoder;
use super::uploads::Upload;
use super::{Caller, Failure, Session, check_parameters, parameters};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::driver::web::{Refusal, WebProtocol, WebSocketType};
use crate::zmtp::frames::put_header;
use crate::zmtp::local::{Received, Writer};

/// How long the next part of a body may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a client may take to read a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(300);

/// The limit for a body without `Content-Length`. Such a body must be buffered, because a frame
/// starts with its length. Other bodies stream through the session, and count against its budgets.
const MAX_CHUNKED_BYTES: usize = 1 << 20;

const NO_SNIFFING: (&str, &str) = ("x-content-type-options", "nosniff");

/// The frames of a command before its body, and the routing id of its sender.
struct Command {
    frames: Vec<Vec<u8>>,
    identity: Vec<u8>,
}

pub(in crate::control) async fn publish(
    State(shared): SharedState,
    caller: Caller,
    request: Request,
) -> Result<Response, Failure> {
    let command = Command::new("$zmesh.publish", &["topic"], &request)?;
    await_turn(&shared).await;
    let (ack, _) = exchange(&shared, &caller, command, request).await?;
    let receivers = ack
        .first()
        .and_then(|it| str::from_utf8(it).ok()?.parse::<u64>().ok());
    Ok(Json(json!({"receivers": receivers})).into_response())
}

/// Pushes the request's body as a task, and answers after the ack.
pub(in crate::control) async fn push(
    State(shared): SharedState,
    caller: Caller,
    request: Request,
) -> Result<Response, Failure> {
    let delay = parameters(request.uri(), "delay").next();
    if let Some(delay) = &delay
        && (delay.is_empty() || !delay.iter().all(u8::is_ascii_digit))
    {
        return Err(Failure::bad_request(
            "the delay is a number of milliseconds",
        ));
    }

    let is_tracked = match parameters(request.uri(), "track").next().as_deref() {
        None | Some(b"false") => false,
        Some(b"true") => true,
        Some(_) => return Err(Failure::bad_request("track is true or false")),
    };
    let verb = match delay {
        _ if is_tracked => "$zmesh.push-tracked",
        Some(_) => "$zmesh.push-later",
        None => "$zmesh.push",
    };
    let mut command = Command::new(verb, &["queue", "delay", "track"], &request)?;
    if is_tracked {
        // Leave the key frame empty, because the id and the routing id already carry the
        // idempotency key.
        command.frames.insert(2, Vec::new());
    }

    match delay {
        Some(delay) => command.frames.push(delay),
        None if is_tracked => command.frames.push(b"0".into()),
        None => {}
    }
    await_turn(&shared).await;

    let (ack, _) = exchange(&shared, &caller, command, request).await?;
    let id = ack.first().filter(|it| !it.is_empty());
    let answer = if is_tracked {
        json!({"pushed": true, "id": id.map(|it| text::of(it))})
    } else {
        json!({"pushed": true})
    };
    Ok(Json(answer).into_response())
}

pub(in crate::control) async fn cancel(
    State(shared): SharedState,
    caller: Caller,
    mut request: Request,
) -> Result<Response, Failure> {
    let command = Command::new("$zmesh.cancel", &["queue", "id"], &request)?;
    let id = parameters(request.uri(), "id").next();
    let id = id.ok_or_else(|| Failure::bad_request("name the task with &id="))?;
    // The id is the last frame of the command.
    discard_body(std::mem::replace(request.body_mut(), id.into()));
    let (answer, _) = exchange(&shared, &caller, command, request).await?;
    let outcome = answer.first().map(|it| text::of(it)).unwrap_or_default();
    let in_time = outcome == "cancelled";
    Ok(Json(json!({"outcome": outcome, "in_time": in_time})).into_response())
}

/// Sends the request's body to a service. Answers with the reply's bytes, or with its frames as
/// JSON.
pub(in crate::control) async fn request(
    State(shared): SharedState,
    caller: Caller,
    request: Request,
) -> Result<Response, Failure> {
    let wants_frames = parameters(request.uri(), "frames").any(|it| it == b"true");
    let command = Command::new("$zmesh.request", &["service", "frames"], &request)?;
    let (reply, session) = exchange(&shared, &caller, command, request).await?;
    let mut encoder = Encoder::default();
    let mut headers = HeaderMap::new();
    let kind = if wants_frames {
        encoder.raw("{\"frames\":").frames(reply).raw("}");
        "application/json"
    } else {
        let length: usize = reply.iter().map(Bytes::len).sum();
        headers.insert(header::CONTENT_LENGTH, length.into());
        for frame in reply {
            encoder.raw(frame);
        }
        "application/octet-stream"
    };

    // The session lasts until the reply is written, so that a drain waits for that.
    let written = tokio::time::timeout(REPLY_TIMEOUT, session.writer.closed());
    caller.close_if(async { written.await.is_err() });
    let body = encoder.into_body(session, |_| {});
    Ok(([("content-type", kind), NO_SNIFFING], headers, body).into_response())
}

impl Command {
    /// A command for the topic, queue or service in the first of these parameters.
    fn new(verb: &str, known: &[&str], request: &Request) -> Result<Self, Failure> {
        let uri = request.uri();
        let parameter = known[0];
        check_parameters(uri, known)?;

        let missing = || Failure::bad_request(format!("name the {parameter} with ?{parameter}="));
        let name = parameters(uri, parameter).next().ok_or_else(missing)?;
        let (id, identity) = match request.headers().get("idempotency-key") {
            Some(key) if key.is_empty() || key.len() > 255 => {
                return Err(Failure::bad_request(
                    "an Idempotency-Key has 1 to 255 bytes",
                ));
            }
            // Ids are scoped by routing id, which includes the name. So the keys of different
            // topics cannot collide.
            Some(key) => (key.as_bytes(), [b"$zmesh.http ", &name[..]].concat()),
            None => (&b"1"[..], Vec::new()),
        };

        let frames = vec![verb.into(), id.into(), name];
        Ok(Self { frames, identity })
    }
}

/// Waits while the node throttles acked writes. Pausing the session would have no effect, because
/// it writes only once.
async fn await_turn(shared: &Shared) {
    let turn = shared
        .data
        .ask(|driver| driver.input(Core::take_write_turn));
    if let Some(wait) = turn.await.filter(|it| !it.is_zero()) {
        tokio::time::sleep(wait).await;
    }
}

/// Sends a command with its body. Returns the frames of the answer after its verb and id, and
/// the session.
async fn exchange(
    shared: &Shared,
    caller: &Caller,
    command: Command,
    request: Request,
) -> Result<(Vec<Bytes>, Session), Failure> {
    let expects_continue = request.headers().contains_key(header::EXPECT);
    caller.enter(shared)?;
    let (body, length) = body_with_length(request.into_body(), shared.web.uploads.begin()).await?;

    let mut head = Vec::new();
    for frame in &command.frames {
        put_header(&mut head, true, frame.len());
        head.extend_from_slice(frame);
    }
    put_header(&mut head, false, length);

    let limit = shared.web.limits.message_bytes;
    if head.len().saturating_add(length) > limit {
        if !expects_continue {
            discard_body(body);
        }
        let text =
            format!("a message has at most {limit} bytes: send less, or raise --max-message");
        return Err(Failure {
            status: StatusCode::PAYLOAD_TOO_LARGE,
            code: "too_large".into(),
            text,
        });
    }

    let socket = WebSocketType {
        name: "DEALER".into(),
        username: None,
        identity: command.identity,
    };
    let mut session = caller.open(shared, WebProtocol::Post, socket).await?;
    send(&session.writer, head.into(), body).await?;

    loop {
        let received = session.reader.receive().await.map_err(Refusal::from)?;
        let Received::Message(mut frames) = received else {
            continue;
        };
        return match &frames[..] {
            [verb, code, why, ..] if verb == "$zmesh.error" => {
                Err(Failure::of_code(&text::of(code), text::of(why)))
            }
            _ => Ok((frames.split_off(frames.len().min(2)), session)),
        };
    }
}

/// The body and its length.
async fn body_with_length(mut body: Body, mut upload: Upload) -> Result<(Body, usize), Failure> {
    if let Some(length) = body.size_hint().exact() {
        return Ok((body, usize::try_from(length).unwrap_or(usize::MAX)));
    }

    loop {
        let next = upload.receive(next_part(&mut body)).await;
        let Some(part) = next.map_err(Refusal::from)?? else {
            break;
        };
        upload.extend(&part).await;
        if upload.len() > MAX_CHUNKED_BYTES {
            discard_body(body);
            let text = "a body of more than 1 MiB needs a Content-Length".into();
            return Err(Failure {
                status: StatusCode::LENGTH_REQUIRED,
                code: "too_large".into(),
                text,
            });
        }
    }

    let length = upload.len();
    let blocks = upload.into_blocks().map(Ok::<_, Infallible>);
    Ok((Body::from_stream(stream::iter(blocks)), length))
}

/// Discards a refused body in the background. Many clients read the response only after they have
/// sent the whole body.
fn discard_body(mut body: Body) {
    let skipped = async move { while body.frame().await.is_some_and(|it| it.is_ok()) {} };
    tokio::spawn(tokio::time::timeout(BODY_TIMEOUT, skipped));
}

/// Sends until the end of the body or of the session.
async fn send(writer: &Writer, mut next: Bytes, mut body: Body) -> Result<(), Failure> {
    while writer.send(next).await
        && let Some(part) = next_part(&mut body).await?
    {
        next = part;
    }
    Ok(())
}

async fn next_part(body: &mut Body) -> Result<Option<Bytes>, Failure> {
    match tokio::time::timeout(BODY_TIMEOUT, body.frame()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        _ => Err(Failure::bad_request(
            "the body is incomplete: send it again",
        )),
    }
}
