//! Sends requests to the HTTP API of other nodes, so that any node can answer for the whole mesh.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use zmesh_core::mesh::Instance;
use zmesh_gossip::Standby;

use super::SharedState;
use super::backup::MAX_BYTES;
use crate::control::Shared;
use crate::driver::{DataHandle, Driver};
use crate::link::relay::{self, Port};
use crate::zmtp::handshake::{self, HandshakeError, Keys};
use crate::zmtp::tunnel;

/// How long another node may take to answer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// Round trips extend [`TIMEOUT`], but count only up to this length.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(2200);

/// How long the data thread may take to report the round trips of its links. With the attempts of
/// `/api/v1/reach`, this must stay below [`TIMEOUT`].
const LINKS_TIMEOUT: Duration = Duration::from_millis(400);

/// The maximum size of another node's answer.
const ANSWER_BYTES: usize = 64 << 20;

/// How long a page or a part of a backup may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// How many nodes are asked at the same time.
const MAX_CONCURRENT: usize = 32;

/// The last round trip of the link to each member.
pub(super) struct RoundTrips(BTreeMap<Instance, Duration>);

impl RoundTrips {
    /// Asks the data thread. Knows no round trips if that thread stalls.
    pub(super) async fn of_links(data: &DataHandle) -> Self {
        let asked = data.ask(|driver: &Driver| driver.link_rtts());
        let answer = tokio::time::timeout(LINKS_TIMEOUT, asked).await;
        Self(answer.ok().flatten().unwrap_or_default())
    }

    /// The extra time allowed for opening an encrypted connection to a member and sending one
    /// request. Gossip measures no answer that comes after its probe has ended, so `gossip_rtt` is
    /// missing or outdated for a distant member.
    pub(super) fn travel_time(&self, peer: Instance, gossip_rtt: Option<Duration>) -> Duration {
        let link_rtt = self.0.get(&peer).copied();
        let round_trip = gossip_rtt.max(link_rtt).unwrap_or_default();
        5 * round_trip.min(LONGEST_ROUND_TRIP)
    }
}

/// Another living member.
#[derive(Clone)]
pub(super) struct RemoteNode {
    pub(super) name: String,
    /// `host:port` of the member's client address.
    pub(super) client: String,
    /// How to send an encrypted request, if the mesh has a key.
    secret: Option<Secret>,
    gossip_rtt: Option<Duration>,
    instance: Instance,
    is_unreachable: bool,
    /// The data thread, which knows whether the link to the member is relayed.
    data: DataHandle,
}

/// Address and secrets for encrypted requests to another node.
#[derive(Clone, Debug)]
struct Secret {
    /// `host:port` of the node's link port, where everything is encrypted.
    link: String,
    keys: Keys,
    /// The password of the node's HTTP API.
    token: String,
}

impl Shared {
    /// The other members that take part in operations, sorted by name. Unreachable members are left
    /// out, because they own nothing and nobody waits for them.
    pub(super) fn others(&self) -> Vec<RemoteNode> {
        let mut others = self.living_others();
        others.retain(|it| !it.is_unreachable);
        others
    }

    /// The other living members, sorted by name.
    pub(super) fn living_others(&self) -> Vec<RemoteNode> {
        let view = Arc::clone(&self.view.borrow());
        let others = view
            .membership
            .members
            .iter()
            .map(|it| (it, &it.member))
            .filter(|(_, member)| member.is_live() && member.id != self.id);
        let token = self.guard.borrow().http_tokens().into_iter().next();
        let credentials = token.zip(self.guard.borrow().to_nodes());
        let mut others: Vec<RemoteNode> = others
            .map(|(observed, member)| RemoteNode {
                gossip_rtt: observed.rtt,
                instance: Instance(member.nonce),
                is_unreachable: member.standby() == Some(Standby::Unreachable),
                data: self.data.clone(),
                name: member.name.clone(),
                client: member.client.clone(),
                secret: credentials.clone().map(|(token, keys)| Secret {
                    link: member.link.clone(),
                    keys,
                    token,
                }),
            })
            .collect();
        others.sort_by(|a, b| a.name.cmp(&b.name));
        others
    }
}

/// Sends the same request to all of these nodes. Returns the answers in the same order.
pub(super) async fn ask_all<T: DeserializeOwned + Send + 'static>(
    others: Vec<RemoteNode>,
    method: Method,
    path: String,
) -> Vec<(String, Result<T, String>)> {
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT));
    let mut requests = JoinSet::new();
    for (index, other) in others.into_iter().enumerate() {
        let permits = Arc::clone(&permits);
        let method = method.clone();
        let path = path.clone();
        requests.spawn(async move {
            let _permit = permits.acquire_owned().await;
            let answer = ask_for(&other, method, &path).await;
            (index, other.name, answer)
        });
    }

    let mut answers = requests.join_all().await;
    answers.sort_by_key(|(index, _, _)| *index);
    answers
        .into_iter()
        .map(|(_, name, answer)| (name, answer))
        .collect()
}

async fn ask_for<T: DeserializeOwned>(
    other: &RemoteNode,
    method: Method,
    path: &str,
) -> Result<T, String> {
    let address = &other.client;
    let timeout = other.timeout().await;
    let answer = ask(address, Some(other), method, path, timeout).await?;
    parse(address, answer)
}

impl RemoteNode {
    /// How long a request to this member may take.
    async fn timeout(&self) -> Duration {
        let round_trips = RoundTrips::of_links(&self.data).await;
        TIMEOUT + round_trips.travel_time(self.instance, self.gossip_rtt)
    }

    /// The address and port for requests: the link port if the mesh has a key, otherwise the client
    /// port.
    fn route(&self) -> (&str, Port) {
        match &self.secret {
            Some(secret) => (&secret.link, Port::Link),
            None => (&self.client, Port::Client),
        }
    }

    /// Connects to the member's HTTP API, by the same route as the link.
    async fn connect(&self) -> Result<TcpStream, Failure> {
        let (address, port) = self.route();
        let peer = self.instance;
        let relay =
            move |driver: &Driver| driver.access(driver.read_dialing(|it| it.relay_of(peer))?);
        let mut stream = match self.data.ask(relay).await.flatten() {
            Some(relay) => relay::connect(relay, peer, port).await?,
            None => TcpStream::connect(address).await?,
        };
        let Some(Secret { keys, .. }) = &self.secret else {
            return Ok(stream);
        };

        stream.set_nodelay(true)?;
        let keys = Some(keys.clone());
        let (_, cipher) = handshake::connect(&mut stream, tunnel::HTTP, keys).await?;
        let cipher = cipher.ok_or(HandshakeError::Encryption)?;
        let (tunnel_end, http_end) = tunnel::pair()?;
        tokio::spawn(tunnel::carry_bytes(tunnel_end, stream, cipher));
        Ok(TcpStream::from_std(http_end)?)
    }

    /// The body of a successful GET. The body may contain a large message.
    pub(super) async fn get(&self, path: &str) -> Option<Bytes> {
        let address = &self.client;
        let timeout = self.timeout().await;
        let answer = exchange(
            address,
            Some(self),
            Method::GET,
            path,
            Bytes::new(),
            MAX_BYTES,
        );
        let (status, body) = with_timeout(timeout, address, answer).await.ok()?;
        (status == StatusCode::OK).then(|| body.into())
    }

    /// One request with a large body or answer.
    pub(super) async fn transfer<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<T, String> {
        parse(&self.client, self.transfer_bytes(method, path, body).await?)
    }

    /// Like [`Self::transfer`], but does not parse the answer.
    pub(super) async fn transfer_bytes(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Reply, String> {
        let answer = exchange(&self.client, Some(self), method, path, body, MAX_BYTES);
        with_timeout(TRANSFER_TIMEOUT, self.route().0, answer).await
    }
}

fn parse<T: DeserializeOwned>(address: &str, (status, body): Reply) -> Result<T, String> {
    if status != StatusCode::OK {
        return Err(format!("{address} answers with HTTP status {status}"));
    }
    serde_json::from_slice(&body)
        .map_err(|error| format!("{address} answers otherwise than expected: {error}"))
}

/// One request to another node. Without `other`, it goes straight to the address, unencrypted.
pub(super) async fn ask(
    address: &str,
    other: Option<&RemoteNode>,
    method: Method,
    path: &str,
    timeout: Duration,
) -> Result<Reply, String> {
    let answer = exchange(address, other, method, path, Bytes::new(), ANSWER_BYTES);
    with_timeout(timeout, other.map_or(address, |it| it.route().0), answer).await
}

async fn with_timeout(
    timeout: Duration,
    address: &str,
    answer: impl Future<Output = Result<Reply, Failure>>,
) -> Result<Reply, String> {
    match tokio::time::timeout(timeout, answer).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(format!("{address}: {error}")),
        Err(_) => Err(format!(
            "{address} does not answer within {} s",
            timeout.as_secs()
        )),
    }
}

type Reply = (StatusCode, Vec<u8>);
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Sends one HTTP request on a new connection, and reads an answer of at most `max_bytes`. It has
/// no timeout of its own.
async fn exchange(
    address: &str,
    other: Option<&RemoteNode>,
    method: Method,
    path: &str,
    body: Bytes,
    max_bytes: usize,
) -> Result<Reply, Failure> {
    let stream = match other {
        Some(other) => other.connect().await?,
        None => TcpStream::connect(address).await?,
    };
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The connection is closed after the answer.
    let connection = tokio::spawn(connection);
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, address)
        .header(header::CONNECTION, "close");
    if let Some(Secret { token, .. }) = other.and_then(|it| it.secret.as_ref()) {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }

    let request = request.body(Body::from(body))?;
    let answer = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let mut body = Limited::new(response.into_body(), max_bytes);
        let mut whole = Vec::new();
        while let Some(frame) = body.frame().await {
            let data = frame?.into_data().unwrap_or_default();
            if whole.capacity() - whole.len() < data.len() {
                // Doubling would reserve up to twice the size of a large answer.
                whole.reserve_exact(data.len() + whole.len() / 4);
            }
            whole.extend_from_slice(&data);
        }
        whole.shrink_to_fit();
        Ok((status, whole))
    };

    let answer = answer.await;
    connection.abort();
    answer
}

/// Forwards a request with `?node=NAME` to that member.
pub(super) async fn forward_to_node(
    State(shared): SharedState,
    request: Request,
    next: Next,
) -> Response {
    let (name, rest) = node_of(request.uri());
    let Some(name) = name.filter(|name| *name != shared.name) else {
        return next.run(request).await;
    };
    let Some(other) = shared
        .living_others()
        .into_iter()
        .find(|it| it.name == name)
    else {
        let text = format!("no living member of this name: {name}\n");
        return (StatusCode::NOT_FOUND, text).into_response();
    };

    let method = request.method().clone();
    let mut timeout = other.timeout().await;
    if rest == "/api/v1/reach" {
        // That member answers only after it has tried the most distant one.
        timeout += longest_travel_time(&shared).await;
    }

    match ask(&other.client, Some(&other), method, &rest, timeout).await {
        Ok((status, body)) => {
            let kind = if body.starts_with(b"{") {
                "application/json"
            } else {
                "text/plain; charset=utf-8"
            };
            (status, [(header::CONTENT_TYPE, kind)], body).into_response()
        }
        Err(error) => (StatusCode::BAD_GATEWAY, format!("{error}\n")).into_response(),
    }
}

/// The travel time to the most distant living member.
async fn longest_travel_time(shared: &Shared) -> Duration {
    let round_trips = RoundTrips::of_links(&shared.data).await;
    let others = shared.living_others().into_iter();
    let times = others.map(|it| round_trips.travel_time(it.instance, it.gossip_rtt));
    times.max().unwrap_or_default()
}

/// Splits a URI into its `node` parameter, and the path and query without that parameter.
fn node_of(uri: &Uri) -> (Option<String>, String) {
    let mut name = None;
    let mut rest = Vec::new();
    let query = uri.query().unwrap_or_default();
    for (key, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*key {
            "node" => name = Some(value.into_owned()),
            _ => rest.push((key, value)),
        }
    }
    let path = uri.path();
    (name, with_query(path, &rest))
}

/// A path with a query.
pub(super) fn with_query(path: &str, pairs: &[(impl AsRef<str>, impl AsRef<str>)]) -> String {
    if pairs.is_empty() {
        return path.into();
    }
    let start = path.len() + 1;
    let mut query = form_urlencoded::Serializer::for_suffix(format!("{path}?"), start);
    query.extend_pairs(
        pairs
            .iter()
            .map(|(key, value)| (key.as_ref(), value.as_ref())),
    );
    query.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_travel_time_follows_the_longer_round_trip_of_gossip_and_link() {
        let peer = Instance(2);
        let travel_ms = |gossip_ms: Option<u64>, link_ms: Option<u64>| {
            let link = link_ms.map(|it| (peer, Duration::from_millis(it)));
            let round_trips = RoundTrips(link.into_iter().collect());
            let gossip_rtt = gossip_ms.map(Duration::from_millis);
            round_trips.travel_time(peer, gossip_rtt).as_millis()
        };

        assert_eq!(travel_ms(None, Some(1500)), 7500, "a distant member");
        assert_eq!(travel_ms(Some(1), Some(1500)), 7500, "a line that slowed");
        assert_eq!(travel_ms(Some(300), Some(100)), 1500);
        assert_eq!(travel_ms(Some(300), None), 1500, "no link");
        assert_eq!(travel_ms(None, None), 0);
        assert_eq!(travel_ms(None, Some(60_000)), 11_000, "the limit");
    }

    #[test]
    fn the_node_name_is_removed_from_the_query_and_the_rest_stays() {
        let parts = |text: &str| node_of(&text.parse().unwrap());
        assert_eq!(
            parts("/api/v1/explain?topic=a%20b&node=n%2F1+x"),
            (Some("n/1 x".into()), "/api/v1/explain?topic=a+b".into())
        );
        assert_eq!(parts("/api/v1/links"), (None, "/api/v1/links".into()));
        assert_eq!(parts("/a?node=%zz&"), (Some("%zz".into()), "/a".into()));
    }

    #[test]
    fn a_query_parameter_survives_encoding() {
        let text = "a b+c%/&=?#\u{e4}\u{1f980}$zmesh.";
        let path = with_query("/a", &[("node", text), ("topic", text)]);
        let (name, rest) = node_of(&path.parse().unwrap());
        assert_eq!(name.as_deref(), Some(text));
        assert_eq!(rest, with_query("/a", &[("topic", text)]));
    }
}
