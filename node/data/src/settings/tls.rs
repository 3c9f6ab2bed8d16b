//! The certificate for HTTPS and WSS.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor as verify;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, Error, RootCertStore, ServerConfig};

use super::ConfigError;

/// A chain of certificates with its private key.
#[derive(Clone)]
pub struct Tls {
    chain: Vec<CertificateDer<'static>>,
    server: Arc<ServerConfig>,
}

impl Tls {
    /// Reads a chain and its key in the PEM format. The node's own certificate must come first.
    pub fn from_pem(chain: &str, key: &str) -> Result<Self, ConfigError> {
        let wrong = |setting, problem: &str| ConfigError {
            setting,
            problem: problem.into(),
        };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain.as_bytes()).collect();
        let Some(chain) = chain.ok().filter(|it| !it.is_empty()) else {
            let problem = "the file must have certificates in the PEM format (BEGIN CERTIFICATE)";
            return Err(wrong("tls-cert", problem));
        };
        let Ok(key) = PrivateKeyDer::from_pem_slice(key.as_bytes()) else {
            let problem = "the file must have a private key in the PEM format, without a password";
            return Err(wrong("tls-key", problem));
        };

        let server = ServerConfig::builder_with_provider(Self::provider())
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                builder
                    .with_no_client_auth()
                    .with_single_cert(chain.clone(), key)
            });

        let mut server = server.map_err(|error| match error {
            Error::InconsistentKeys(_) => wrong(
                "tls-key",
                "it must be the key of the first certificate in tls-cert",
            ),
            Error::InvalidCertificate(why) => wrong(
                "tls-cert",
                &format!("{why}: use a certificate of X.509 version 3"),
            ),
            error => wrong(
                "tls-key",
                &format!("{error}: use ECDSA, Ed25519 or RSA 2048"),
            ),
        })?;
        server.alpn_protocols = vec![b"http/1.1".to_vec()];
        let server = Arc::new(server);
        Ok(Self { chain, server })
    }

    /// The cryptography that zmesh uses for TLS.
    #[doc(hidden)]
    #[allow(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but builds quickly on all our platforms"
    )]
    pub fn provider() -> Arc<CryptoProvider> {
        Arc::new(ring::default_provider())
    }

    /// When the node's own certificate expires, as the time since 1970.
    #[doc(hidden)]
    pub fn expires_at(&self) -> Option<Duration> {
        // rustls reveals the date only in the error for an expired certificate, so provoke that
        // error.
        let own = ParsedCertificate::try_from(self.chain.first()?).ok()?;
        let late = UnixTime::since_unix_epoch(Duration::MAX);
        match verify(&own, &RootCertStore::empty(), &[], late, &[]) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) => Some(Duration::from_secs(not_after.as_secs())),
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn acceptor(&self) -> TlsAcceptor {
        Arc::clone(&self.server).into()
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tls({} certificates)", self.chain.len())
    }
}

impl PartialEq for Tls {
    /// Compares only the chains, because the certificate determines the key.
    fn eq(&self, other: &Self) -> bool {
        self.chain == other.chain
    }
}

impl Eq for Tls {}
