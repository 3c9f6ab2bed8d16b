//! The client's side of HTTPS, for the commands and for uplinks.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme, StreamOwned,
};

use super::Tls;

/// A connection to a node, after its handshake.
pub type TlsStream<S> = StreamOwned<ClientConnection, S>;

/// The certificates of trusted issuers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificates(Vec<CertificateDer<'static>>);

/// The certificates that nodes are verified with.
#[derive(Debug)]
pub struct Trust(Arc<ClientConfig>);

/// Verifies a server's certificate as usual, with one exception: a trusted certificate may be the
/// node's own even if it has `CA:TRUE`. `openssl req -x509` makes such certificates, and curl
/// accepts them.
#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Certificates {
    /// Reads a file in the PEM format.
    ///
    /// # Errors
    /// If the file cannot be read, or has no certificate.
    pub fn read(path: &Path) -> io::Result<Self> {
        let name = path.display();
        let unreadable = |error: &dyn std::fmt::Display| {
            io::Error::other(format!("cannot read the certificates in {name}: {error}"))
        };
        let bytes = std::fs::read(path).map_err(|it| unreadable(&it))?;
        // Each part of a bundle that was joined from Windows files can have a byte order mark.
        let text = decode(&bytes).replace('\u{feff}', "");
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let found = found.map_err(|it| unreadable(&it))?;
        if found.is_empty() {
            return Err(io::Error::other(format!(
                "{name} must have certificates in the PEM format. Convert a DER file with \
                 `openssl x509 -inform der -in FILE -out ca.pem`"
            )));
        }
        Ok(Self(found))
    }

    /// Reads the root certificates of the system.
    pub fn of_system() -> Self {
        Self(rustls_native_certs::load_native_certs().certs)
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Windows PowerShell writes the latter with `>`.
fn decode(bytes: &[u8]) -> String {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8_lossy(bytes).into(),
    };
    let units = bytes.as_chunks().0.iter().map(|pair| unit(*pair));
    String::from_utf16_lossy(&Vec::from_iter(units))
}

impl Trust {
    /// Trusts these certificates, and those that they have issued.
    pub fn new(Certificates(trusted): Certificates) -> Self {
        let provider = Tls::provider();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Verifier {
            trusted,
            roots,
            algorithms,
        };
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports them")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Self(Arc::new(config.with_no_client_auth()))
    }

    pub(crate) fn connector(&self) -> TlsConnector {
        Arc::clone(&self.0).into()
    }

    /// Performs the TLS handshake with a host.
    ///
    /// # Errors
    /// `InvalidData` if the host's certificate is refused, or any error of the socket.
    pub fn connect<S: Read + Write>(&self, host: &str, mut socket: S) -> io::Result<TlsStream<S>> {
        let name = ServerName::try_from(host.to_string()).map_err(io::Error::other)?;
        let connection = ClientConnection::new(Arc::clone(&self.0), name);
        let mut connection = connection.map_err(io::Error::other)?;
        connection.complete_io(&mut socket)?;
        Ok(StreamOwned::new(connection, socket))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        let all = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, all) {
            // rustls has already checked the validity dates when it returns this error.
            Err(Error::InvalidCertificate(CertificateError::Other(error)))
                if error.to_string().contains("CaUsedAsEndEntity") =>
            {
                if !self.trusted.iter().any(|it| it[..] == own[..]) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
            }
            result => result?,
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_read_as_powershell_saves_them() {
        let text = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAEC\r\n-----END CERTIFICATE-----\r\n";
        let file = tempfile::NamedTempFile::new().unwrap();
        let bytes = text.encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(file.path(), Vec::from_iter(bytes)).unwrap();
        let Certificates(found) = Certificates::read(file.path()).unwrap();
        assert_eq!(found[0][..], [0, 1, 2]);
    }
}
