//! Checks the password of the HTTP API, if the mesh has a key.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::api::Asked;

/// Paths for load balancers and Prometheus, which need no password. Without it, their answers
/// contain no names that clients have chosen.
const OPEN: [&str; 3] = ["/livez", "/readyz", "/metrics"];

/// Marks requests without the password, on paths that need none.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unauthenticated;

/// Refuses requests without the password. It can be a bearer token, or that of a browser's login
/// dialog, with any user name.
pub(super) async fn require_password(
    State(shared): Asked,
    mut request: Request,
    next: Next,
) -> Response {
    let tokens = shared.guard.borrow().http_tokens();
    let given = given(request.headers());
    let knows = given.is_some_and(|given| tokens.iter().any(|token| is_same(token, &given)));
    if knows || tokens.is_empty() {
        return next.run(request).await;
    }
    if OPEN.contains(&request.uri().path()) {
        request.extensions_mut().insert(Unauthenticated);
        return next.run(request).await;
    }
    let text = "this mesh has a key: `zmesh` needs --key FILE or --http-token FILE. `zmesh key \
                --http-password FILE` prints the password for browsers, for any user name\n";
    let ask = [(header::WWW_AUTHENTICATE, "Basic realm=\"zmesh\"")];
    (StatusCode::UNAUTHORIZED, ask, text).into_response()
}

/// The password in a request.
fn given(headers: &HeaderMap) -> Option<String> {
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

/// Compares hashes, so that the time that this takes reveals nothing about the password.
fn is_same(token: &str, given: &str) -> bool {
    blake3::hash(token.as_bytes()) == blake3::hash(given.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given_by(value: &str) -> Option<String> {
        let mut headers = HeaderMap::new();
        headers.insert(header::AUTHORIZATION, value.parse().unwrap());
        given(&headers)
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
