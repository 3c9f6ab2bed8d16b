//! HTTPS for the commands.

use std::fmt::{self, Display};
use std::io::{Read, Write};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, anyhow};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};
use zmesh_node::settings::{Certificates, TlsStream, Trust};

use crate::address::{Address, Scheme};

/// The certificates that nodes are verified with.
static ROOTS: OnceLock<Trust> = OnceLock::new();

/// Whether the user has asked for TLS.
static IS_CHOSEN: AtomicBool = AtomicBool::new(false);

/// Trusts the certificates in this file instead of those of the system, and uses TLS.
pub(crate) fn trust(path: &Path) -> Result<()> {
    let certificates = Certificates::read(path)?;
    ROOTS.get_or_init(|| Trust::new(certificates));
    IS_CHOSEN.store(true, Ordering::Relaxed);
    Ok(())
}

/// Whether requests to this node use TLS. Once one request has used TLS, the requests to other
/// members use it too, because they carry the same password.
pub(crate) fn is_used(node: &Address) -> bool {
    match node.scheme {
        Some(Scheme::Https) => {
            IS_CHOSEN.store(true, Ordering::Relaxed);
            true
        }
        Some(Scheme::Http) => false,
        None => IS_CHOSEN.load(Ordering::Relaxed),
    }
}

/// The beginning of a node's URLs.
pub(crate) fn origin(node: &Address) -> String {
    let scheme = if is_used(node) { "https" } else { "http" };
    format!("{scheme}://{node}")
}

/// An HTTP client that verifies nodes with [`Trust`].
pub(crate) fn agent(config: ureq::config::Config) -> ureq::Agent {
    let connector = ().chain(TcpConnector::default()).chain(TlsConnector);
    ureq::Agent::with_parts(config, connector, DefaultResolver::default())
}

/// The error for a failed handshake.
pub(crate) fn handshake_error(node: &Address, error: &dyn Display) -> anyhow::Error {
    let remedy = match error.to_string() {
        text if text.to_lowercase().contains("expired") => "renew the node's certificate",
        text if text.contains("not valid for name") => "use a name that the certificate has",
        _ => "give the certificate of its issuer with --tls-ca FILE",
    };
    anyhow!("TLS with {node} has failed ({error}): {remedy}")
}

/// Replaces the connector of ureq, which accepts no custom verifier.
#[derive(Debug)]
struct TlsConnector;

struct Encrypted {
    stream: TlsStream<TransportAdapter>,
    buffers: LazyBuffers,
}

impl<T: Transport> Connector<T> for TlsConnector {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        plain: Option<T>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let plain = match plain.map(|it| Box::new(it) as Self::Out) {
            Some(plain) if details.needs_tls() => plain,
            plain => return Ok(plain),
        };
        let mut socket = TransportAdapter::new(plain, details.current_time.clone());
        socket.set_timeout(details.timeout);
        let trust = ROOTS.get_or_init(|| Trust::new(Certificates::of_system()));
        let host = details.uri.host().unwrap_or_default();
        let config = details.config;
        Ok(Some(Box::new(Encrypted {
            stream: trust.connect(host.trim_matches(['[', ']']), socket)?,
            buffers: LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size()),
        })))
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, bytes: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..bytes])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let bytes = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(bytes);
        Ok(bytes > 0)
    }

    /// Each agent makes one request, so no connection is reused.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encrypted")
    }
}
