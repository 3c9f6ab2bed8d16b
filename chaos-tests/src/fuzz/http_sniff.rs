//! The first bytes of a connection to the client port. The detected protocol must not depend on
//! later bytes, and must agree with the ZMTP handshake.

use zmesh_node::clients::sniff::{Protocol, SNIFF_BYTES, SniffError, sniff};
use zmesh_node::zmtp::greeting::{GreetingError, Mechanism, greeting};
use zmesh_node::zmtp::handshake::HandshakeError;

use super::zmtp_handshake::run_handshake;

/// Reads the beginning of a connection.
pub fn run(bytes: &[u8]) {
    let sniffed = sniff(bytes);
    assert_eq!(sniffed, sniff(&bytes[..bytes.len().min(SNIFF_BYTES)]));
    if let Ok(spoken) = sniffed {
        assert_eq!(sniff(&bytes[..1]), Ok(spoken), "one byte is enough");
    }
    let method = bytes
        .iter()
        .position(|byte| *byte == b' ')
        .map(|end| &bytes[..end]);
    if method.is_some_and(is_method) {
        assert_eq!(sniffed, Ok(Protocol::Http));
    }
    let not_zmtp = matches!(
        run_handshake(true, bytes, usize::MAX).result,
        Err(HandshakeError::Greeting(GreetingError::NotZmtp))
    );
    match sniffed {
        Ok(Protocol::Http) | Err(SniffError::Neither) if bytes != [1] => assert!(not_zmtp),
        Ok(Protocol::Zmtp) => assert!(!not_zmtp || bytes.len() >= 10, "by its signature only"),
        _ => assert!(!not_zmtp),
    }
}

fn is_method(text: &[u8]) -> bool {
    const METHODS: [&str; 9] = [
        "GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH",
    ];
    METHODS.iter().any(|method| method.as_bytes() == text)
}

/// The first bytes of HTTP, ZMTP and TLS connections.
pub fn examples() -> Vec<Vec<u8>> {
    vec![
        b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n".to_vec(),
        b"OPTIONS * HTTP/1.1\r\n\r\n".to_vec(),
        greeting(Mechanism::Null).to_vec(),
        vec![0xFF, 0, 0, 0, 0, 0, 0, 0, 1, 0x7E],
        vec![1, 0],
        b"\x16\x03\x01".to_vec(),
    ]
}
