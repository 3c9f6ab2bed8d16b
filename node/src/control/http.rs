//! Serves HTTP on connections from the client address.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::connection::Connection;
use super::socket::Socket;
use super::{Shared, api};
use crate::driver::{HEADER_BYTES, HEADER_TIMEOUT, HTTP_PERMITS, HttpConnection, HttpReceiver};
use crate::zmtp::CloseReason;

/// How many HTTP connections are served at the same time. Others wait. Those that send or receive
/// messages do not count.
const CONNECTIONS: usize = 256;

/// If others wait, the oldest connection is closed after this time. Otherwise, idle connections
/// and streams could keep them waiting until they give up.
const LEAST_TIME: Duration = Duration::from_millis(500);

/// How long a connection may live. No request takes as long.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);

/// A connection with or without TLS.
trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A connection that waits for a slot.
type Opened = (Box<dyn Io>, Arc<Connection>);

/// The connections with a slot, oldest first.
type Served = VecDeque<(Instant, Weak<Connection>, AbortHandle)>;

/// Serves until no more connections can arrive, or the node has stopped and every answer is sent.
pub(crate) async fn serve(shared: Arc<Shared>, receiver: HttpReceiver) {
    let router = api::router(Arc::clone(&shared));
    let probes = serve_probes(Arc::clone(&shared), router.clone(), receiver.probes);
    tokio::spawn(probes);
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
        let (weak, router) = (Arc::downgrade(&connection), router.clone());
        let task = tokio::spawn(serve_one(Arc::clone(&shared), router, io, connection));
        served.push_back((Instant::now(), weak, task.abort_handle()));
    }
    opener.abort();
    drop(opened);
    // The semaphore is never closed. This waits until all connections have ended.
    let _ = permits.acquire_many(CONNECTIONS as u32).await;
}

/// Passes connections on. Those with TLS follow after their handshake, which needs no slot.
async fn open_all(
    shared: Arc<Shared>,
    mut connections: mpsc::Receiver<HttpConnection>,
    opened: mpsc::Sender<Opened>,
) {
    // Stalled handshakes must leave room, so the oldest one ends if there are too many.
    let (mut ordinary, mut reserved) = (VecDeque::new(), VecDeque::new());
    while let Some(connection) = connections.recv().await {
        let is_tls = connection.is_tls;
        let (handshakes, most): (&mut VecDeque<AbortHandle>, _) =
            match connection.permit.is_reserved {
                true => (&mut reserved, HTTP_PERMITS / 2),
                false => (&mut ordinary, shared.web.max_connections.div_ceil(2)),
            };
        let (shared, opened) = (Arc::clone(&shared), opened.clone());
        let pass_on = async move {
            let peer = connection.stream.peer_addr().ok();
            match open(&shared, connection).await {
                Ok(connection) => drop(opened.send(connection).await),
                Err(error) if is_tls => {
                    let (reason, peer) = (CloseReason::Tls, peer.map(tracing::field::display));
                    shared.metrics.connection_closed(reason);
                    tracing::debug!(peer, %error, remedy = reason.remedy(), "TLS has failed");
                }
                Err(error) => shared.metrics.connection_closed(error.into()),
            }
        };
        if !is_tls {
            pass_on.await;
            continue;
        }
        handshakes.push_back(tokio::spawn(pass_on).abort_handle());
        if handshakes.len() > most {
            handshakes.pop_front().inspect(AbortHandle::abort);
        }
    }
}

async fn open(shared: &Shared, accepted: HttpConnection) -> io::Result<Opened> {
    let stream = Arc::new(TcpStream::from_std(accepted.stream)?);
    let (peer, socket) = (stream.peer_addr()?, Arc::downgrade(&stream));
    let connection = Connection::new(peer, accepted.is_tls, socket, accepted.permit);
    let mut io: Box<dyn Io> = Box::new(Socket(stream));
    if accepted.is_tls {
        let acceptor = shared.guard.borrow().tls().map(|it| it.acceptor());
        let handshake = acceptor.ok_or(io::ErrorKind::Unsupported)?.accept(io);
        io = Box::new(tokio::time::timeout(HEADER_TIMEOUT, handshake).await??);
    }
    Ok((io, Arc::new(connection)))
}

async fn serve_one(shared: Arc<Shared>, router: Router, io: Box<dyn Io>, it: Arc<Connection>) {
    let is_over = async {
        tokio::time::sleep(CONNECTION_TIMEOUT).await;
        it.has_slot()
    };
    let result = tokio::select! {
        result = connection(io, router, &shared, Some(&it)) => result,
        true = is_over => return,
    };
    if let Err(error) = result {
        shared.metrics.connection_closed(CloseReason::BadHttp);
        tracing::info!(peer = %it.peer, error, "HTTP connection closed");
    }
}

/// Answers health probes without a slot. Each connection is closed after its first request.
async fn serve_probes(
    shared: Arc<Shared>,
    router: Router,
    mut probes: mpsc::Receiver<std::net::TcpStream>,
) {
    while let Some(stream) = probes.recv().await {
        let (router, shared) = (router.clone(), Arc::clone(&shared));
        tokio::spawn(async move {
            let Ok(stream) = TcpStream::from_std(stream) else {
                return;
            };
            let served = connection(Box::new(stream), router, &shared, None);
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
    served.retain(|(_, it, _)| it.upgrade().is_some_and(|it| it.has_slot()));
    let free = Arc::clone(permits).acquire_owned();
    let Some((since, _, oldest)) = served.front() else {
        return free.await.ok();
    };
    let mut free = pin!(free);
    tokio::select! {
        biased;
        permit = free.as_mut() => return permit.ok(),
        () = tokio::time::sleep_until(*since + LEAST_TIME) => oldest.abort(),
    }
    free.await.ok()
}

/// Serves the requests of a connection, or the one request of a health probe.
async fn connection(
    io: Box<dyn Io>,
    router: Router,
    shared: &Shared,
    connection: Option<&Arc<Connection>>,
) -> Result<(), String> {
    let mut builder = http1::Builder::new();
    builder
        .keep_alive(connection.is_some())
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEADER_BYTES);
    let answered = AtomicBool::new(false);
    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: hyper::Request<_>| {
        answered.store(true, Ordering::Relaxed);
        if let Some(connection) = connection {
            request.extensions_mut().insert(Arc::clone(connection));
        }
        router.call(request)
    });
    let mut served = pin!(
        builder
            .serve_connection(TokioIo::new(io), service)
            .with_upgrades()
    );
    let result = tokio::select! {
        result = served.as_mut() => result,
        () = shared.drain.ended() => {
            // The current request is still answered, and then the connection is closed.
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    match result {
        // The connection was kept alive for another request that did not come, or its page was
        // closed.
        Err(error) if answered.load(Ordering::Relaxed) && !error.is_parse() => Ok(()),
        result => result.map_err(|error| error.to_string()),
    }
}
