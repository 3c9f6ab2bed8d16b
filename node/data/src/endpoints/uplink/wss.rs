//! Opens the WebSocket of an uplink: TLS, and the upgrade.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::rustls::{CertificateError, Error};
use tungstenite::handshake::client::generate_key;
use tungstenite::handshake::derive_accept_key;
use tungstenite::http::StatusCode;
use tungstenite::protocol::Role;

use super::USER_AGENT;
use super::failure::{Cause, Failure};
use super::http::{Answer, send_request};
use crate::settings::{HubUrl, Trust, Uplink};
use crate::zmtp::websocket::bridge::{Bridge, REFUSAL_HEADER, SUBPROTOCOL};

const NO_TLS: &str = "check that the URL has the HTTPS port of an ingress, or of a node with \
                      tls-cert, and that no firewall blocks it";

const PASS_HEADERS: &str = "check the URL's path, and let the ingress and any proxy pass the \
                            headers Upgrade, Connection and Sec-WebSocket-*";

const INSPECTING_PROXY: &str =
    "If the proxy inspects TLS, it can be the cause: check its log, and let it pass WebSockets";

/// Performs the TLS handshake and the WebSocket upgrade. `time_limit` is the timeout of each of the
/// two steps.
pub(super) async fn connect(
    stream: TcpStream,
    url: &HubUrl,
    trust: &Trust,
    settings: &Uplink,
    time_limit: Duration,
) -> Result<Bridge, Failure> {
    let secured = trust.connector().connect(url.server.name.clone(), stream);
    let secured = timeout(time_limit, secured).await;
    let secured = secured.unwrap_or_else(|late| Err(late.into()));
    let mut stream = secured.map_err(|error| explain_tls(&error, settings.ca.is_some()))?;

    let key = generate_key();
    let path = &url.path;
    let host = url.host();
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\n{USER_AGENT}\r\n\
         Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
         Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Protocol: {SUBPROTOCOL}\r\n\r\n"
    );
    let answer = send_request(&mut stream, &request, time_limit).await;
    let answer = answer.map_err(|error| {
        format!("the ingress {error}: check its log, and its route to the hub's client port")
    })?;

    let has = |name, value: &str| answer.values(name).any(|it| it == value);
    let is_upgraded = answer.status == StatusCode::SWITCHING_PROTOCOLS
        && has("sec-websocket-accept", &derive_accept_key(key.as_bytes()))
        && has("sec-websocket-protocol", SUBPROTOCOL);
    if is_upgraded {
        Ok(Bridge::spawn(Box::new(stream), Role::Client))
    } else {
        Err(explain_answer(&answer, settings.proxy.is_some()).into())
    }
}

/// Turns a TLS error into a failure with a remedy. `has_ca` says whether `uplink-ca` is set.
fn explain_tls(error: &io::Error, has_ca: bool) -> Failure {
    use CertificateError::{
        BadSignature, Expired, ExpiredContext, NotValidForNameContext, NotValidYetContext,
        UnknownIssuer, UnsupportedSignatureAlgorithmContext,
        UnsupportedSignatureAlgorithmForPublicKeyContext,
    };

    let invalid = match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(Error::InvalidCertificate(invalid)) => invalid,
        Some(Error::AlertReceived(alert)) => {
            return format!(
                "the ingress refuses TLS ({alert:?}): it must know the URL's host, offer TLS 1.2 \
                 or 1.3, and demand no client certificate"
            )
            .into();
        }
        _ => return format!("no TLS server answers ({error}): {NO_TLS}").into(),
    };

    let problem = match invalid {
        UnknownIssuer | BadSignature if has_ca => {
            "has an unknown issuer: add the issuer's certificate to the file in uplink-ca. The \
             issuer is the CA of the ingress, or of a proxy that inspects TLS. If it is there, \
             issue the ingress's certificate with CA:FALSE"
        }
        UnknownIssuer | BadSignature => {
            "has an unknown issuer: set uplink-ca to the CA of the ingress, or of a proxy that \
             inspects TLS. For a public CA, install ca-certificates, and let the ingress send its \
             whole chain"
        }
        Expired | ExpiredContext { .. } => {
            "has expired: renew it, or correct the clock of this edge"
        }
        NotValidYetContext { .. } => "is not valid yet: correct the clock of this edge",
        NotValidForNameContext { .. } => {
            "is for another name: the URL's host must be in its subjectAltName"
        }
        UnsupportedSignatureAlgorithmContext { .. }
        | UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported signature, such as one with SHA-1, P-521, or ECDSA and SHA-512: \
             sign it and its chain with RSA, P-256 or P-384, and with SHA-256 or SHA-384"
        }
        CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => {
            "is older than X.509 version 3: issue it again with the URL's host as subjectAltName"
        }
        other => &format!("is invalid ({other}): replace it"),
    };
    Cause::Certificate.with(format!("the server's certificate {problem}"))
}

/// Explains an HTTP answer that refuses the WebSocket upgrade, and names a remedy.
fn explain_answer(answer: &Answer, has_proxy: bool) -> String {
    let status = answer.status;
    let or_proxy = |text: String| {
        if has_proxy {
            format!("{text}. {INSPECTING_PROXY}")
        } else {
            text
        }
    };
    if let Some(refusal) = answer.values(REFUSAL_HEADER).next() {
        let text = format!("the hub answers {status}: {refusal}");
        return match status {
            StatusCode::UPGRADE_REQUIRED => or_proxy(text),
            _ => text,
        };
    }

    let mut logins = answer.values("www-authenticate");
    let (problem, remedy) = match status.as_u16() {
        401 if logins.any(|it| it.contains("realm=\"zmesh\"")) => {
            return format!("the hub is too old for WSS ({status}): upgrade it to 0.2.2 or later");
        }
        400 => (
            "the ingress refuses the request, or the hub is too old for WSS",
            "check the log of the ingress, and upgrade a hub that is older than 0.2.2",
        ),
        300..400 => (
            "the ingress redirects",
            "set uplink to the final URL, and exempt its path from any login",
        ),
        401 | 403 | 407 => (
            "the ingress or a proxy denies access",
            "allow WebSockets at this path without a login",
        ),
        404 => (
            "the ingress does not know this path",
            "check the URL's host and path",
        ),
        429 => ("the ingress limits requests", "raise its limit"),
        500.. => (
            "the ingress cannot reach the hub",
            "check that the node runs, and that the ingress uses its client port",
        ),
        _ => ("the ingress does not upgrade to an uplink", PASS_HEADERS),
    };
    or_proxy(format!("{problem} ({status}): {remedy}"))
}
