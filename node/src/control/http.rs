//! Serves HTTP on connections from the client address.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::{Shared, api};
use crate::driver::{HEADER_BYTES, HEADER_TIMEOUT, HttpReceiver};
use crate::zmtp::CloseReason;

/// How many HTTP connections are served at the same time. Others wait.
const CONNECTIONS: usize = 256;

/// If others wait, the oldest connection is closed after this time. Otherwise, idle connections
/// and streams could keep them waiting until they give up.
const LEAST_TIME: Duration = Duration::from_millis(500);

/// How long a connection may live. No request takes as long.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);

/// Serves until no more connections can arrive, or the node has stopped and every answer is sent.
pub(crate) async fn serve(shared: Arc<Shared>, receiver: HttpReceiver) {
    let (metrics, mut connections) = (shared.metrics.clone(), receiver.others);
    let router = api::router(Arc::clone(&shared));
    let probes = serve_probes(Arc::clone(&shared), router.clone(), receiver.probes);
    tokio::spawn(probes);
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    let mut served = VecDeque::new();
    loop {
        let next = async {
            let connection = connections.recv().await?;
            Some((connection, acquire_permit(&permits, &mut served).await?))
        };
        let next = tokio::select! {
            next = next => next,
            () = shared.drain.ended() => None,
        };
        let Some(((stream, connected), permit)) = next else {
            break;
        };
        let (router, metrics, shared) = (router.clone(), metrics.clone(), Arc::clone(&shared));
        let peer = stream.peer_addr().ok().map(tracing::field::display);
        let task = tokio::spawn(async move {
            let served = connection(stream, router, &shared, true);
            let served = tokio::time::timeout(CONNECTION_TIMEOUT, served);
            if let Ok(Err(error)) = served.await {
                metrics.connection_closed(CloseReason::BadHttp);
                tracing::info!(peer, error, "HTTP connection closed");
            }
            drop((permit, connected));
        });
        served.push_back((Instant::now(), task.abort_handle()));
    }
    drop(connections);
    // The semaphore is never closed. This waits until all connections have ended.
    let _ = permits.acquire_many(CONNECTIONS as u32).await;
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
            let served = connection(stream, router, &shared, false);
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
    served: &mut VecDeque<(Instant, AbortHandle)>,
) -> Option<OwnedSemaphorePermit> {
    served.retain(|(_, task)| !task.is_finished());
    let free = Arc::clone(permits).acquire_owned();
    let Some((since, oldest)) = served.front() else {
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

async fn connection(
    stream: std::net::TcpStream,
    router: Router,
    shared: &Shared,
    keeps_alive: bool,
) -> Result<(), String> {
    let stream = TcpStream::from_std(stream).map_err(|error| error.to_string())?;
    let mut builder = auto::Builder::new(hyper_util::rt::TokioExecutor::new()).http1_only();
    builder
        .http1()
        .keep_alive(keeps_alive)
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEADER_BYTES);
    let answered = AtomicBool::new(false);
    let router = TowerToHyperService::new(router);
    let service = service_fn(|request| {
        answered.store(true, Ordering::Relaxed);
        router.call(request)
    });
    let mut served = pin!(builder.serve_connection(TokioIo::new(stream), service));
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
        Err(error) if answered.load(Ordering::Relaxed) && !is_parse(&*error) => Ok(()),
        result => result.map_err(|error| error.to_string()),
    }
}

fn is_parse(error: &(dyn std::error::Error + 'static)) -> bool {
    let error = error.downcast_ref::<hyper::Error>();
    error.is_some_and(hyper::Error::is_parse)
}
