//! Serves HTTP on connections from the client address.

mod certificate;
pub(super) mod connection;
pub(super) mod cross_origin;
pub(super) mod foreign;
mod half_close;
pub(super) mod socket;
pub(super) mod token;

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::http::{StatusCode, header};
use axum::response::Response;
use futures_util::TryFutureExt;
use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{sleep, sleep_until};

use self::connection::{Connection, Responding};
use self::half_close::HalfClosing;
use self::socket::Socket;
use super::{Shared, api};
use crate::driver::{HEADER_BYTES, HEADER_TIMEOUT, HTTP_PERMITS, HttpConnection, HttpReceiver};
use crate::listen::canonical;
use crate::zmtp::{CloseReason, Io};

/// How many HTTP connections are served at the same time. Further connections wait. Connections
/// that send or receive messages do not count.
const CONNECTIONS: usize = 256;

/// If connections are waiting for a slot, the least recently used connection is closed after this
/// time. Otherwise idle connections and streams could keep them waiting until they give up.
const MIN_SLOT_TIME: Duration = Duration::from_millis(500);

/// How long a connection stays open after a request. The client must close first, or its next
/// request could cross the node's close. The most patient load balancers keep a connection for 600
/// s.
const KEEP_ALIVE: Duration = Duration::from_secs(620);

/// A connection that waits for a slot.
type Opened = (Box<dyn Io>, Arc<Connection>);

/// The connections with a slot.
type Served = Vec<(Weak<Connection>, AbortHandle)>;

/// Serves until no more connections can arrive, or the node has stopped and every answer is sent.
pub(crate) async fn serve(shared: Arc<Shared>, receiver: HttpReceiver) {
    let router = api::router(Arc::clone(&shared));
    let probes = serve_probes(Arc::clone(&shared), router.clone(), receiver.probes);
    tokio::spawn(probes);
    tokio::spawn(certificate::watch_expiry(shared.guard.subscribe()));

    let (sender, mut opened) = mpsc::channel(1);
    let opener = tokio::spawn(open_all(Arc::clone(&shared), receiver.others, sender));
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    let mut served = Served::new();
    loop {
        let next = async {
            let connection = opened.recv().await?;
            Some((connection, acquire_permit(&permits, &mut served).await?))
        };
        let next = tokio::select! {
            next = next => next,
            () = shared.drain.ended() => None,
        };
        let Some(((io, connection), permit)) = next else {
            break;
        };

        connection.take_slot(permit);
        let weak = Arc::downgrade(&connection);
        let router = router.clone();
        let task = tokio::spawn(serve_one(Arc::clone(&shared), router, io, connection));
        served.push((weak, task.abort_handle()));
    }

    opener.abort();
    drop(opened);
    // The semaphore is never closed. This waits until all connections have ended.
    let _ = permits.acquire_many(CONNECTIONS as u32).await;
}

/// Opens connections and passes them on. A TLS connection is passed on after its handshake, which
/// needs no slot.
async fn open_all(
    shared: Arc<Shared>,
    mut connections: mpsc::Receiver<HttpConnection>,
    opened: mpsc::Sender<Opened>,
) {
    // Stalled handshakes must not crowd out new clients, so the oldest is aborted if there are too
    // many.
    let mut ordinary = VecDeque::new();
    let mut reserved = VecDeque::new();
    while let Some(connection) = connections.recv().await {
        let is_tls = connection.is_tls;
        let (handshakes, limit): (&mut VecDeque<AbortHandle>, _) = if connection.permit.is_reserved
        {
            (&mut reserved, HTTP_PERMITS / 2)
        } else {
            (&mut ordinary, shared.web.max_connections.div_ceil(2))
        };
        let shared = Arc::clone(&shared);
        let opened = opened.clone();
        let open_and_send = async move {
            let peer = connection.stream.peer_addr().ok().map(canonical);
            match open(&shared, connection).await {
                Ok(connection) => {
                    let _ = opened.send(connection).await;
                }
                Err(error) if is_tls => {
                    let reason = CloseReason::Tls;
                    let peer = peer.map(tracing::field::display);
                    shared.metrics.connection_closed(reason);
                    tracing::debug!(peer, %error, remedy = reason.remedy(), "TLS has failed");
                }
                Err(error) => shared.metrics.connection_closed(error.into()),
            }
        };
        if !is_tls {
            open_and_send.await;
            continue;
        }

        handshakes.push_back(tokio::spawn(open_and_send).abort_handle());
        if handshakes.len() > limit
            && let Some(oldest) = handshakes.pop_front()
        {
            oldest.abort();
        }
    }
}

/// Wraps an accepted socket so that its unread bytes are accounted for, and performs the TLS
/// handshake if it needs one.
async fn open(shared: &Shared, accepted: HttpConnection) -> io::Result<Opened> {
    let stream = Arc::new(TcpStream::from_std(accepted.stream)?);
    let peer = canonical(stream.peer_addr()?);
    let socket = Arc::downgrade(&stream);
    let account = shared.web.unread.open({
        let socket = socket.clone();
        let metrics = shared.metrics.clone();
        let once = Once::new();
        move || {
            once.call_once(|| {
                let reason = CloseReason::SlowSubscriber;
                metrics.connection_closed(reason);
                let remedy = "read faster, or raise --queue-budget";
                tracing::info!(%peer, remedy, "HTTP connection closed: too much waits unread");
                socket::close(&socket);
            });
        }
    });

    let mut io: Box<dyn Io> = Box::new(Socket {
        stream,
        account: Arc::clone(&account),
    });
    let connection = Connection::new(peer, accepted.is_tls, socket, accepted.permit, account);
    if accepted.is_tls {
        let acceptor = shared.guard.borrow().tls().map(|it| it.acceptor());
        let handshake = acceptor.ok_or(io::ErrorKind::Unsupported)?.accept(io);
        io = Box::new(tokio::time::timeout(HEADER_TIMEOUT, handshake).await??);
    }
    Ok((io, Arc::new(connection)))
}

async fn serve_one(shared: Arc<Shared>, router: Router, io: Box<dyn Io>, client: Arc<Connection>) {
    let idle_timeout = async {
        while let Some(at) = client.slot_used_at()
            && at.elapsed() < KEEP_ALIVE
        {
            sleep_until(at + KEEP_ALIVE).await;
        }
        client.slot_used_at().is_some()
    };
    let result = tokio::select! {
        result = serve_connection(io, router, &shared, Some(&client)) => result,
        true = idle_timeout => return,
    };
    if let Err(error) = result {
        shared.metrics.connection_closed(CloseReason::BadHttp);
        tracing::info!(peer = %client.peer, error, "HTTP connection closed");
    }
}

/// Answers health probes without a slot. Each connection is closed after its first request.
async fn serve_probes(
    shared: Arc<Shared>,
    router: Router,
    mut probes: mpsc::Receiver<std::net::TcpStream>,
) {
    while let Some(stream) = probes.recv().await {
        let router = router.clone();
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            let Ok(stream) = TcpStream::from_std(stream) else {
                return;
            };
            let served = serve_connection(Box::new(stream), router, &shared, None);
            if let Ok(Err(error)) = tokio::time::timeout(HEADER_TIMEOUT, served).await {
                shared.metrics.connection_closed(CloseReason::BadHttp);
                tracing::debug!(error, "HTTP connection closed");
            }
        });
    }
}

/// Waits for a permit for another connection.
async fn acquire_permit(
    permits: &Arc<Semaphore>,
    served: &mut Served,
) -> Option<OwnedSemaphorePermit> {
    let used_at = |connection: &Weak<Connection>| connection.upgrade()?.slot_used_at();
    served.retain(|(connection, _)| used_at(connection).is_some());
    let mut free = pin!(Arc::clone(permits).acquire_owned());
    let Some((since, oldest)) = served
        .iter()
        .filter_map(|(connection, task)| Some((used_at(connection)?, task)))
        .min_by_key(|(since, _)| *since)
    else {
        return free.await.ok();
    };
    tokio::select! {
        biased;
        permit = free.as_mut() => return permit.ok(),
        () = sleep_until(since + MIN_SLOT_TIME) => oldest.abort(),
    }
    free.await.ok()
}

/// Serves the requests of a connection, or the one request of a health probe.
async fn serve_connection(
    io: Box<dyn Io>,
    router: Router,
    shared: &Shared,
    connection: Option<&Arc<Connection>>,
) -> Result<(), String> {
    // A full node reserves only a few connections for monitoring, so they must be freed quickly.
    let is_kept = connection.is_some_and(|it| !it.permit.is_reserved);
    let mut builder = http1::Builder::new();
    builder
        .keep_alive(connection.is_some())
        .timer(TokioTimer::new())
        .header_read_timeout(if is_kept { KEEP_ALIVE } else { HEADER_TIMEOUT })
        .max_buf_size(HEADER_BYTES);

    let answered = AtomicBool::new(false);
    let answering = Arc::new(Mutex::new(()));
    let io = HalfClosing::new(io, Arc::clone(&answering));
    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: hyper::Request<_>| {
        answered.store(true, Ordering::Relaxed);
        if let Some(connection) = connection {
            connection.note_use();
            request.extensions_mut().insert(Arc::clone(connection));
        }
        let due = Arc::clone(&answering).try_lock_owned().ok();
        let connection = connection.cloned();
        router
            .call(request)
            .map_ok(|it| track_response(it, connection, due))
    });

    let first_request_timeout = async {
        sleep(HEADER_TIMEOUT).await;
        !answered.load(Ordering::Relaxed)
    };
    let mut served = pin!(
        builder
            .serve_connection(TokioIo::new(io), service)
            .with_upgrades()
    );
    let result = tokio::select! {
        result = served.as_mut() => result,
        true = first_request_timeout => return Err("no request has arrived".into()),
        () = shared.drain.ended() => {
            // The current request is still answered, and then the connection is closed.
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    match result {
        // Not an error: the connection was kept alive for a request that never came, or its web
        // page was closed.
        Err(error) if answered.load(Ordering::Relaxed) && !error.is_parse() => Ok(()),
        result => result.map_err(|error| error.to_string()),
    }
}

/// Counts a complete body against the budget, and holds the `due` lock until the body is written. A
/// streamed body does its own counting.
fn track_response(
    mut response: Response,
    connection: Option<Arc<Connection>>,
    due: Option<OwnedMutexGuard<()>>,
) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_endless = kind.is_some_and(|it| it == "text/event-stream");
    if is_endless || response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return response;
    }

    let length = response.body().size_hint().exact().filter(|it| *it > 0);
    if let Some(length) = length {
        response
            .headers_mut()
            .append(header::CONTENT_LENGTH, length.into());
    }
    let responding = connection.map(Responding);
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let _kept = &due;
            match &responding {
                Some(Responding(connection)) if length.is_some() => {
                    frame.map_data(|data| connection.account.track(data))
                }
                _ => frame,
            }
        }))
    })
}
