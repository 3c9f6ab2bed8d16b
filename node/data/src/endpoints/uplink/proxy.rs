//! Asks an HTTP proxy for a connection to the hub (CONNECT, RFC 9110).

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tokio::net::TcpStream;

use super::USER_AGENT;
use super::failure::{Cause, Failure};
use super::http::{Answer, AskError, send_request};
use crate::settings::{Password, ProxyUrl};

/// Asks the proxy to connect `stream` to `hub`, which has the form `HOST:PORT`. The proxy resolves
/// the host name.
pub(super) async fn connect(
    stream: &mut TcpStream,
    proxy: &ProxyUrl,
    password: Option<&Password>,
    hub: &str,
    time_limit: Duration,
) -> Result<(), Failure> {
    let mut request = format!("CONNECT {hub} HTTP/1.1\r\nHost: {hub}\r\n{USER_AGENT}\r\n");
    if let Some((user, password)) = proxy.user.as_deref().zip(password) {
        let login = BASE64_STANDARD.encode([user, b":", password.reveal().as_bytes()].concat());
        request += &format!("Proxy-Authorization: Basic {login}\r\n");
    }

    let Failure { cause, text } = match send_request(stream, &(request + "\r\n"), time_limit).await
    {
        Ok(answer) if answer.status.is_success() => return Ok(()),
        Ok(answer) => explain_answer(&answer, proxy.user.is_some()),
        Err(error @ AskError::Timeout) => {
            format!("{error}: check the proxy, and its route to the hub").into()
        }
        Err(error) => format!("{error}: check the proxy, and the port in uplink-proxy").into(),
    };
    Err(cause.with(format!("the proxy {} {text}", proxy.server.address)))
}

/// Explains an error answer without quoting any of its text, because error pages can echo the
/// request, including its password.
fn explain_answer(answer: &Answer, has_user: bool) -> Failure {
    let schemes = String::from_iter(answer.values("proxy-authenticate")).to_lowercase();
    let (cause, problem, remedy) = match answer.status.as_u16() {
        407 if !schemes.is_empty() && !schemes.contains("basic") => (
            Cause::NoLogin,
            "offers no Basic authentication",
            "have it exempt this host, or use a local relay for NTLM and Kerberos",
        ),
        // Tinyproxy answers a wrong password with 401.
        401 | 407 if has_user => (
            Cause::WrongLogin,
            "refuses the user or password",
            "check uplink-proxy and uplink-proxy-password-file",
        ),
        407 => (
            Cause::NoLogin,
            "wants a password",
            "set uplink-proxy to http://USER@HOST:PORT, and set uplink-proxy-password-file",
        ),
        403 => (
            Cause::Other,
            "forbids this connection",
            "have it allow CONNECT to the hub's host and port, or use a wss:// URL on port 443",
        ),
        500 | 502.. => (
            Cause::Other,
            "cannot reach the hub",
            "check the hub, and the name and port in uplink",
        ),
        _ => (
            Cause::Other,
            "does not accept CONNECT",
            "check that uplink-proxy names an HTTP proxy and its port",
        ),
    };
    cause.with(format!("{problem} ({}): {remedy}", answer.status))
}
