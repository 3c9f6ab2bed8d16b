//! Passes HTTP connections from the client port to the control thread.

use std::time::Duration;

use tokio::sync::mpsc;

use super::HttpPermit;

/// How many connections may wait in each channel to the control thread.
const BACKLOG: usize = 256;

/// How long a request's header may take to arrive.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum size of a request's header.
pub const HEADER_BYTES: usize = 16 << 10;

/// A connection for the HTTP server.
#[derive(Debug)]
pub struct HttpConnection {
    pub stream: std::net::TcpStream,
    pub permit: HttpPermit,
    pub is_tls: bool,
}

/// Passes HTTP connections to the control thread.
#[derive(Clone, Debug)]
pub struct HttpSender {
    /// Connections whose request for `/livez` or `/readyz` has arrived.
    pub(crate) probes: mpsc::Sender<std::net::TcpStream>,
    pub(crate) others: mpsc::Sender<HttpConnection>,
}

/// The control thread's end of an [`HttpSender`].
pub struct HttpReceiver {
    pub probes: mpsc::Receiver<std::net::TcpStream>,
    pub others: mpsc::Receiver<HttpConnection>,
}

pub fn http_channel() -> (HttpSender, HttpReceiver) {
    let (probes, received_probes) = mpsc::channel(BACKLOG);
    let (others, received_others) = mpsc::channel(BACKLOG);
    let receiver = HttpReceiver {
        probes: received_probes,
        others: received_others,
    };
    (HttpSender { probes, others }, receiver)
}
