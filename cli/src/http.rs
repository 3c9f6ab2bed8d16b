//! Requests to the HTTP API of a node.

use std::fmt;
use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use serde::de::DeserializeOwned;

use crate::access;
use crate::address::Address;
use crate::local_token;
use crate::missing::Missing;
use crate::output::printable;
use crate::tls;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of the pages that a node serves without asking other nodes.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time, a command tries its next node.
const READY_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout of a page or a part of a backup.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum size of an answer. The largest is a page of a backup with one huge message.
const MAX_ANSWER_BYTES: u64 = 2 << 30;

/// The result of an HTTP request.
type HttpResult = std::result::Result<ureq::http::Response<ureq::Body>, ureq::Error>;

/// What status 404 means for a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NotFound {
    /// The node does not know the path.
    Path,
    /// The queue, member or other subject of the query does not exist.
    Subject,
}

impl NotFound {
    fn for_query(query: &[(&str, &str)]) -> Self {
        if query.is_empty() {
            Self::Path
        } else {
            Self::Subject
        }
    }
}

/// The answer of a node.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The requested JSON. One about tasks or values can be partial: see [`Missing`].
    Body(String),
    /// The reason why the node has no answer.
    Refused(String),
}

/// The error of a node that refuses the password of this program, or needs one.
#[derive(Debug)]
pub(crate) struct Unauthorized(String);

impl fmt::Display for Unauthorized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unauthorized {}

/// The error of a node that accepts the password, but not for this request: it is read-only.
#[derive(Debug)]
pub(crate) struct Forbidden(String);

impl fmt::Display for Forbidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Forbidden {}

/// The error of a node whose host accepts the connection, but that does not answer in time.
#[derive(Debug)]
pub(crate) struct Hung(String);

impl fmt::Display for Hung {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = "check whether its process hangs, is paused or gets no processor time";
        write!(
            f,
            "no node answers at {}, although the port is open: {remedy}",
            self.0
        )
    }
}

impl std::error::Error for Hung {}

/// Sends a GET request for `/api/v1/…` to a node.
pub(crate) fn get(node: &Address, path: &str, query: &[(&str, &str)]) -> Result<Answer> {
    let request = authorize(node, agent().get(url(node, path))).query_pairs(query.iter().copied());
    read_answer(node, request.call(), NotFound::for_query(query))
}

/// Sends a POST request for `/api/v1/…` to a node.
pub(crate) fn post(node: &Address, path: &str, query: &[(&str, &str)]) -> Result<Answer> {
    let request = authorize(node, agent().post(url(node, path))).query_pairs(query.iter().copied());
    read_answer(node, request.send_empty(), NotFound::for_query(query))
}

/// Sends a DELETE request for `/api/v1/…` to a node.
pub(crate) fn delete(node: &Address, path: &str, query: &[(&str, &str)]) -> Result<Answer> {
    let request =
        authorize(node, agent().delete(url(node, path))).query_pairs(query.iter().copied());
    read_answer(node, request.call(), NotFound::Path)
}

/// Gets a page of a backup, or posts a part of one.
pub(crate) fn transfer(
    node: &Address,
    path: &str,
    query: &[(&str, &str)],
    body: Option<&[u8]>,
) -> Result<Answer> {
    let agent = agent_with(TRANSFER_TIMEOUT);
    let query = query.iter().copied();
    let result = match body {
        // Otherwise a refusal would break the connection before its reason is read.
        Some(body) => authorize(node, agent.post(url(node, path)).query_pairs(query))
            .header("expect", "100-continue")
            .send(body),
        None => authorize(node, agent.get(url(node, path)).query_pairs(query)).call(),
    };
    read_answer(node, result, NotFound::Path)
}

/// Whether a node answers at once, and is neither joining nor leaving.
pub(crate) fn is_ready(node: &Address) -> bool {
    let request = agent()
        .get(format!("{}/readyz", tls::origin(node)))
        .config()
        .timeout_global(Some(READY_TIMEOUT))
        .build();
    request.call().is_ok_and(|it| it.status().is_success())
}

/// A page outside the API, such as `/metrics`, with the value of its `Date` header.
pub(crate) fn get_page(node: &Address, path: &str) -> Result<(String, Option<String>)> {
    let request = authorize(node, agent().get(format!("{}{path}", tls::origin(node))));
    let request = request.config().timeout_global(Some(PAGE_TIMEOUT)).build();
    let result = request.call();
    let date = result.as_ref().ok().and_then(|response| {
        let header = response.headers().get("date")?;
        Some(header.to_str().ok()?.to_string())
    });
    match read_answer(node, result, NotFound::Path)? {
        Answer::Body(body) => Ok((body, date)),
        Answer::Refused(reason) => bail!("{node} has no answer: {}", printable(&reason)),
    }
}

/// Parses an answer. Fails if the node has a version with other fields.
pub(crate) fn read<T: DeserializeOwned>(node: &Address, body: &str) -> Result<T> {
    serde_json::from_str(body).with_context(|| {
        format!("{node} answers otherwise than a zmesh node of this version would: is it one?")
    })
}

fn url(node: &Address, path: &str) -> String {
    format!("{}/api/v1/{path}", tls::origin(node))
}

/// Adds the password of the node, if it is known.
fn authorize<T>(node: &Address, request: ureq::RequestBuilder<T>) -> ureq::RequestBuilder<T> {
    let local = || node.loopback().and_then(local_token::read);
    match access::token().map(String::from).or_else(local) {
        Some(token) => request.header("authorization", format!("Bearer {token}")),
        None => request,
    }
}

fn agent() -> ureq::Agent {
    agent_with(ANSWER_TIMEOUT)
}

fn agent_with(timeout: Duration) -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(timeout))
        .http_status_as_error(false)
        .max_redirects(0)
        // A web proxy would connect to its own loopback interface.
        .proxy(None)
        .build();
    tls::agent(config)
}

/// Reads a response, and sorts it by status into a body, a refusal or an error.
fn read_answer(node: &Address, result: HttpResult, not_found: NotFound) -> Result<Answer> {
    let mut response = result.map_err(|error| match error {
        ureq::Error::Io(error) if tls::is_used(node) && is_disconnect(&error) => anyhow!(
            "{node} does not answer HTTPS: is this a client port with --tls-cert and --tls-key?"
        ),
        ureq::Error::Io(error) if tls::is_used(node) && error.kind() == ErrorKind::InvalidData => {
            tls::handshake_error(node, &error)
        }
        ureq::Error::Io(error) if is_disconnect(&error) && node.is_other_port() => {
            node.wrong_port()
        }
        ureq::Error::Io(error) => node.unreachable_error(&error),
        ureq::Error::Protocol(_) => node.wrong_port(),
        ureq::Error::Timeout(_) if node.is_there() => Hung(node.to_string()).into(),
        error => node.unreachable_error(&error),
    })?;

    let status = response.status();
    let body = response
        .body_mut()
        .with_config()
        .limit(MAX_ANSWER_BYTES)
        .read_to_string()
        .with_context(|| format!("the answer of {node} broke off: try again"))?;
    let refusal = || format!("{node} refuses: {}", printable(&first_line(&body)));
    match status.as_u16() {
        200 => Ok(Answer::Body(body)),
        503 if !Missing::of(&body).is_empty() => Ok(Answer::Body(body)),
        409 | 502 | 503 => Ok(Answer::Refused(first_line(&body))),
        401 => Err(Unauthorized(format!("{node} {}", access::refused_by_http(node))).into()),
        400 => bail!(refusal()),
        403 => Err(Forbidden(refusal()).into()),
        404 if not_found == NotFound::Subject && !body.starts_with("not here;") => {
            Ok(Answer::Refused(first_line(&body)))
        }
        504 if body.starts_with("timeout:") => bail!("{node}: {}", printable(&first_line(&body))),
        _ => bail!(
            "{node} answers with HTTP status {status}: is it a zmesh node of the same version? An \
             older one needs an upgrade"
        ),
    }
}

/// Whether the connection was open, and has ended without an answer.
fn is_disconnect(error: &std::io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// The node's reason, shortened to fit on a line.
fn first_line(body: &str) -> String {
    let line = body.lines().next().filter(|line| !line.trim().is_empty());
    line.unwrap_or("it gives no reason")
        .chars()
        .take(200)
        .collect()
}
