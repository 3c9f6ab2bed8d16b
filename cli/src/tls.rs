//! HTTPS for the commands.

use std::fmt::Display;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, anyhow, ensure};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::address::Address;

/// The certificates that nodes are verified with.
static ROOTS: OnceLock<RootCerts> = OnceLock::new();

/// Whether the user has asked for TLS.
static IS_CHOSEN: AtomicBool = AtomicBool::new(false);

/// Trusts the certificates in this file instead of those of the system, and uses TLS.
pub(crate) fn trust(path: &Path) -> Result<()> {
    let (name, found) = (
        path.display(),
        rustls_native_certs::load_certs_from_paths(Some(path), None),
    );
    if let Some(error) = found.errors.into_iter().next() {
        return Err(error).with_context(|| format!("cannot read the certificates in {name}"));
    }
    ensure!(
        !found.certs.is_empty(),
        "{name} must have certificates in the PEM format"
    );
    ROOTS.get_or_init(|| roots(&found.certs));
    IS_CHOSEN.store(true, Ordering::Relaxed);
    Ok(())
}

fn roots(all: &[impl AsRef<[u8]>]) -> RootCerts {
    RootCerts::from(
        all.iter()
            .map(|it| Certificate::from_der(it.as_ref()).to_owned()),
    )
}

/// Whether requests to this node use TLS. After the first that does, so do those to other members,
/// because they carry the same password.
pub(crate) fn is_used(node: &Address) -> bool {
    IS_CHOSEN.fetch_or(node.is_tls == Some(true), Ordering::Relaxed);
    node.is_tls
        .unwrap_or_else(|| IS_CHOSEN.load(Ordering::Relaxed))
}

/// The beginning of a node's URLs.
pub(crate) fn origin(node: &Address) -> String {
    let scheme = if is_used(node) { "https" } else { "http" };
    format!("{scheme}://{node}")
}

pub(crate) fn config(node: &Address) -> TlsConfig {
    let mut config = TlsConfig::builder();
    if is_used(node) {
        let of_system = || roots(&rustls_native_certs::load_native_certs().certs);
        config = config.root_certs(ROOTS.get_or_init(of_system).clone());
    }
    let provider = zmesh_node::settings::Tls::provider();
    config.unversioned_rustls_crypto_provider(provider).build()
}

/// The error for a failed handshake.
pub(crate) fn failure(node: &Address, error: &dyn Display) -> anyhow::Error {
    let remedy = match error.to_string() {
        text if text.contains("CaUsedAsEndEntity") => {
            "make the node's certificate with -addext basicConstraints=CA:FALSE"
        }
        text if text.contains("not valid for name") => "use a name that the certificate has",
        _ => "give the certificate of its issuer with --tls-ca FILE",
    };
    anyhow!("TLS with {node} has failed ({error}): {remedy}")
}
