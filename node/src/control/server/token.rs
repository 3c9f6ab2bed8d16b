//! Checks the password of the HTTP API and the tokens of clients, if the mesh has a key.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::connection::Connection;
use crate::auth::{Credential, Guard, NEEDS_PASSWORD};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::control::web::{is_for_messages, parameters};
use crate::driver::Driver;
use crate::findings::Refusal;
use crate::zmtp::CloseReason;

/// Paths for load balancers and Prometheus, which need no password. Without the password, their
/// answers omit all names that clients have chosen.
const OPEN_PATHS: [&str; 3] = ["/livez", "/readyz", "/metrics"];

/// Marks requests without the password, on paths that need none.
#[derive(Clone, Copy, Debug)]
pub(in crate::control) struct Unauthenticated;

/// Marks requests with the read-only password.
#[derive(Clone, Copy, Debug)]
pub(in crate::control) struct ReadOnly;

/// Refuses requests without the password. The password can come as a bearer token, or from a
/// browser's login dialog with any user name. For messages and values, a client's token is enough.
pub(in crate::control) async fn require_password(
    State(shared): SharedState,
    mut request: Request,
    next: Next,
) -> Response {
    let guard = Arc::clone(&shared.guard.borrow());
    let credential = credential(&guard, &request);
    if matches!(&credential, Credential::Password(it) if guard.is_read_only_password(it)) {
        return read_only(request, next).await;
    }

    let is_token = matches!(credential, Credential::Token(_));
    let reads_values = (request.method(), request.uri().path()) == (&Method::GET, "/api/v1/values");
    let connection = request.extensions().get::<Arc<Connection>>();
    let peer = connection.map_or(Ipv4Addr::UNSPECIFIED.into(), |it| it.peer.ip());
    if is_for_messages(&request) || (is_token && reads_values) {
        match guard.grant(&credential, peer) {
            Ok(grant) => {
                request.extensions_mut().insert(grant);
            }
            Err(why) => return unauthorized(&shared, peer, &credential, &why).await,
        }
        request.extensions_mut().insert(credential);
        return next.run(request).await;
    }

    let has_password = matches!(&credential, Credential::Password(it) if guard.is_password(it));
    if has_password || guard.takes_plain_nodes() {
        return next.run(request).await;
    }
    if OPEN_PATHS.contains(&request.uri().path()) {
        if credential != Credential::None && request.uri().path() == "/metrics" {
            let refusal = Refusal::Scrape(peer.to_canonical().to_string());
            shared.events.refusals().note(refusal, Instant::now());
        }
        request.extensions_mut().insert(Unauthenticated);
        return next.run(request).await;
    }

    let why = if is_token {
        "a token opens only the routes for messages, and reads values"
    } else {
        NEEDS_PASSWORD
    };
    unauthorized(&shared, peer, &credential, why).await
}

/// Serves a request with the read-only password. That password opens no route for messages, because
/// even a subscriber can block publishers.
async fn read_only(mut request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let is_stream = matches!(path, "/api/v1/subscribe" | "/api/v1/follow");
    let is_closed = is_stream || path.starts_with("/api/v1/backup");
    if !request.method().is_safe() || is_for_messages(&request) || is_closed {
        let text = "this password is read-only: use the one from `zmesh key --http-password`\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    request.extensions_mut().insert(ReadOnly);
    next.run(request).await
}

async fn unauthorized(
    shared: &Shared,
    peer: IpAddr,
    credential: &Credential,
    why: &str,
) -> Response {
    // Do not count a missing password, because every browser first asks without one.
    if *credential != Credential::None {
        let reason = CloseReason::Denied;
        shared.metrics.connection_closed(reason);
        let refusal = Refusal::Password(peer.to_canonical().to_string());
        shared.events.refusals().note(refusal, Instant::now());
        let is_new = move |driver: &Driver| driver.should_log_refusal(peer, reason);
        if shared.data.ask(is_new).await == Some(true) {
            tracing::warn!(%peer, ?credential, why, "HTTP request refused");
        }
    }

    // A page with a token must not make the browser ask for the password.
    let is_token = matches!(credential, Credential::Token(_));
    let scheme = if is_token { "Bearer" } else { "Basic" };
    let challenge = [(
        header::WWW_AUTHENTICATE,
        format!("{scheme} realm=\"zmesh\""),
    )];
    (StatusCode::UNAUTHORIZED, challenge, format!("{why}\n")).into_response()
}

/// The credential of a request. A token wins over a password, because a browser automatically adds
/// the password that it has stored for the console.
fn credential(guard: &Guard, request: &Request) -> Credential {
    match (
        parameters(request.uri(), "token").next(),
        password_in(request.headers()),
    ) {
        (Some(token), _) => Credential::Token(String::from_utf8_lossy(&token).into()),
        (None, Some(secret)) if secret.matches('.').count() == 2 && !guard.is_password(&secret) => {
            Credential::Token(secret)
        }
        (None, Some(password)) => Credential::Password(password),
        (None, None) => Credential::None,
    }
}

/// The password in a request.
fn password_in(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, rest) = value.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(rest.trim().into());
    }
    let pair = BASE64_STANDARD.decode(rest.trim()).ok()?;
    let pair = String::from_utf8(pair).ok()?;
    let (_, password) = pair.split_once(':')?;
    scheme
        .eq_ignore_ascii_case("basic")
        .then(|| password.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given_by(value: &str) -> Option<String> {
        let mut headers = HeaderMap::new();
        headers.insert(header::AUTHORIZATION, value.parse().unwrap());
        password_in(&headers)
    }

    #[test]
    fn the_password_is_read_from_bearer_and_basic_authorization() {
        assert_eq!(given_by("Bearer secret").as_deref(), Some("secret"));
        // `any:se:cret`
        assert_eq!(
            given_by("basic YW55OnNlOmNyZXQ=").as_deref(),
            Some("se:cret")
        );
        for wrong in ["secret", "Basic x", "Digest secret"] {
            assert_eq!(given_by(wrong), None, "{wrong}");
        }
    }
}
