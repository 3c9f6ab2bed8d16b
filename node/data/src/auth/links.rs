//! TLS 1.3 for links, with raw public keys (RFC 7250).
//!
//! An Ed25519 key is derived from each key of the mesh. Each end of a link authenticates with its
//! first key, and accepts any key that it has itself.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use tokio_rustls::rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, Connection, DigitallySignedStruct, DistinguishedName, Error,
    HandshakeKind, NamedGroup, ServerConfig, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::keys::{KeyPair, PublicKey};
use crate::settings::Tls;

/// The context string for deriving a link key.
const FOR_LINKS: &str = "zmesh link key 1";

/// The PKCS #8 encoding of an Ed25519 key (RFC 8410) is this prefix, followed by the key's seed.
const PKCS8_START: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The TLS settings for dialing and for accepting links.
#[derive(Debug)]
pub(crate) struct LinkTls {
    members: Arc<Members>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

/// A connection after its handshake.
pub(crate) struct Secured<S> {
    pub(crate) stream: S,
    pub(crate) connection: Connection,
    /// The key of the mesh that the peer has.
    pub(crate) key: PublicKey,
}

/// Verifies that a peer's key is derived from one of the mesh's keys.
#[derive(Debug)]
struct Members {
    keys: Vec<(PublicKey, Arc<CertifiedKey>)>,
    provider: Arc<CryptoProvider>,
}

impl LinkTls {
    /// Returns `None` for a mesh without a key.
    pub(super) fn new(keys: &[KeyPair]) -> Option<Self> {
        let provider = provider();
        let keys = keys
            .iter()
            .map(|it| (it.public, derive_certified_key(it, &provider)));
        let members = Arc::new(Members {
            keys: keys.collect(),
            provider: Arc::clone(&provider),
        });
        let (_, own_key) = members.keys.first()?;
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(members.clone())
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                own_key.clone(),
            )));

        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_client_cert_verifier(members.clone())
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(
                own_key.clone(),
            )));

        // A resumed session would prove a key that may have been removed since.
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Some(Self {
            members,
            client: Arc::new(client),
            server: Arc::new(server),
        })
    }

    pub(crate) async fn connect<S>(&self, stream: S) -> io::Result<Secured<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        // If the server name is an IP address, rustls sends no name (SNI).
        let name = ServerName::from(Ipv4Addr::UNSPECIFIED);
        let connector = TlsConnector::from(Arc::clone(&self.client));
        let (stream, connection) = connector.connect(name, stream).await?.into_inner();
        self.verify_peer(stream, connection.into())
    }

    pub(crate) async fn accept<S>(&self, stream: S) -> io::Result<Secured<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.server));
        let (stream, connection) = acceptor.accept(stream).await?.into_inner();
        self.verify_peer(stream, connection.into())
    }

    /// Accepts the connection if the peer has proved a key of the mesh in a full handshake. A
    /// resumed session does not count.
    fn verify_peer<S>(&self, stream: S, connection: Connection) -> io::Result<Secured<S>> {
        let is_resumed = connection.handshake_kind() == Some(HandshakeKind::Resumed);
        let key = match connection.peer_certificates() {
            Some([proved, ..]) if !is_resumed => self.members.find(proved),
            _ => Err(Error::NoCertificatesPresented),
        };
        Ok(Secured {
            key: key.map_err(|it| io::Error::new(io::ErrorKind::InvalidData, it))?,
            stream,
            connection,
        })
    }
}

/// A crypto provider whose only key exchange is X25519, which is as strong as the keys of the mesh.
/// Otherwise rustls would choose P-384, which is many times slower, and a joining node makes two
/// handshakes with each member.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(Tls::provider());
    provider
        .kx_groups
        .retain(|it| it.name() == NamedGroup::X25519);
    Arc::new(provider)
}

fn derive_certified_key(key: &KeyPair, provider: &CryptoProvider) -> Arc<CertifiedKey> {
    let secret = PrivatePkcs8KeyDer::from([PKCS8_START, &key.derive(FOR_LINKS)].concat());
    let secret = provider
        .key_provider
        .load_private_key(secret.into())
        .expect("any 32 bytes are an Ed25519 key");
    let public = secret.public_key().expect("it has a public half").to_vec();
    Arc::new(CertifiedKey::new(vec![public.into()], secret))
}

impl Members {
    /// The key of the mesh from which a peer's key is derived.
    fn find(&self, peer: &CertificateDer<'_>) -> Result<PublicKey, Error> {
        let found = self.keys.iter().find(|(_, it)| it.cert[0] == *peer);
        let unknown = CertificateError::ApplicationVerificationFailure;
        found.map(|(key, _)| *key).ok_or(unknown.into())
    }

    fn verify(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &peer.as_ref().into(), signature, algorithms)
    }
}

fn only_tls13() -> Result<HandshakeSignatureValid, Error> {
    Err(Error::General("links need TLS 1.3".into()))
}

impl ServerCertVerifier for Members {
    fn verify_server_cert(
        &self,
        peer: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.find(peer).map(|_| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        only_tls13()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, peer, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Members {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        peer: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.find(peer).map(|_| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        only_tls13()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, peer, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod record_tests;

#[cfg(test)]
mod tests {
    use super::*;

    fn tls(seeds: &[u8]) -> LinkTls {
        let keys = seeds.iter().map(|seed| KeyPair::of_secret([*seed; 32]));
        LinkTls::new(&keys.collect::<Vec<_>>()).unwrap()
    }

    /// Runs a handshake. Returns the peer's key as the dialer and the acceptor see it, or `None`
    /// for an end that fails.
    async fn shake(dialer: &LinkTls, acceptor: &LinkTls) -> [Option<PublicKey>; 2] {
        let (one, other) = tokio::io::duplex(1 << 16);
        let (dialed, accepted) = tokio::join!(dialer.connect(one), acceptor.accept(other));
        [dialed, accepted].map(|it| {
            let it = it.ok()?;
            assert_eq!(it.connection.handshake_kind(), Some(HandshakeKind::Full));
            Some(it.key)
        })
    }

    fn public(seed: u8) -> Option<PublicKey> {
        Some(KeyPair::of_secret([seed; 32]).public)
    }

    #[tokio::test]
    async fn nodes_in_neighbouring_steps_of_a_rotation_accept_each_other() {
        let steps: [&[u8]; 4] = [&[1], &[1, 2], &[2, 1], &[2]];
        for pair in steps.windows(2) {
            for (from, to) in [(pair[0], pair[1]), (pair[1], pair[0])] {
                let (dialer, acceptor) = (tls(from), tls(to));
                for _ in 0..2 {
                    let found = shake(&dialer, &acceptor).await;
                    assert_eq!(found, [public(to[0]), public(from[0])]);
                }
            }
        }
    }

    #[tokio::test]
    async fn both_ends_refuse_a_removed_key() {
        assert_eq!(shake(&tls(&[1, 2]), &tls(&[2])).await[1], None);
        assert_eq!(shake(&tls(&[2]), &tls(&[1, 2])).await, [None, None]);
    }

    #[tokio::test]
    async fn both_ends_refuse_a_peer_that_has_only_the_public_half() {
        let (member, mut stranger) = (tls(&[1]), tls(&[2, 1]));
        let [secret, claimed] = [0, 1].map(|it| &stranger.members.keys[it].1);
        let forged = Arc::new(CertifiedKey::new(claimed.cert.clone(), secret.key.clone()));
        Arc::make_mut(&mut stranger.client).client_auth_cert_resolver =
            Arc::new(AlwaysResolvesClientRawPublicKeys::new(forged.clone()));
        Arc::make_mut(&mut stranger.server).cert_resolver =
            Arc::new(AlwaysResolvesServerRawPublicKeys::new(forged));
        assert_eq!(shake(&stranger, &member).await[1], None);
        assert_eq!(shake(&member, &stranger).await[0], None);
    }

    #[tokio::test]
    async fn a_dialer_without_a_key_is_refused() {
        let mut stranger = tls(&[1]);
        let anonymous = ClientConfig::builder_with_provider(Tls::provider())
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(stranger.members.clone())
            .with_no_client_auth();
        stranger.client = Arc::new(anonymous);
        assert_eq!(shake(&stranger, &tls(&[1])).await[1], None);
    }
}
