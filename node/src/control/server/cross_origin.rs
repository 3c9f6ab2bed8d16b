//! Lets the scripts of the origins in `http-origin` read responses (CORS).

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// With this header, a proxy names the address that the browser has used.
pub(in crate::control) const FORWARDED_HOST: &str = "x-forwarded-host";

/// The answer to a preflight request.
const ALLOWED: [(&str, &str); 3] = [
    ("access-control-allow-methods", "GET, POST"),
    ("access-control-allow-private-network", "true"),
    ("access-control-max-age", "600"),
];

/// The origin of a request that is allowed because `http-origin` lists it.
#[derive(Clone, Debug)]
pub(in crate::control) struct Listed(pub(in crate::control) String);

/// Answers a request from a listed origin.
pub(in crate::control) async fn allow(
    origin: HeaderValue,
    mut request: Request,
    next: Next,
) -> Response {
    // Drop everything but a bearer token: once the console has asked for the operator's password, a
    // browser adds it automatically.
    let authorization = request.headers().get(header::AUTHORIZATION);
    let scheme = authorization.and_then(|it| it.as_bytes().get(..7));
    if !scheme.is_some_and(|it| it.eq_ignore_ascii_case(b"bearer ")) {
        request.headers_mut().remove(header::AUTHORIZATION);
    }

    let listed = Listed(origin.to_str().unwrap_or_default().into());
    request.extensions_mut().insert(listed);
    let mut response = if request.method() == Method::OPTIONS {
        preflight(&request)
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    // The page must not make the browser prompt for that password either.
    if let header::Entry::Occupied(mut entry) = headers.entry(header::WWW_AUTHENTICATE) {
        entry.insert(HeaderValue::from_static("Bearer realm=\"zmesh\""));
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(header::VARY, HeaderValue::from_static("Origin"));
    response
}

/// Answers a preflight request. Libraries add their own headers, so all are allowed except
/// `X-Forwarded-Host`, with which a page could pose as this node's own page.
fn preflight(request: &Request) -> Response {
    let requested = request
        .headers()
        .get(header::ACCESS_CONTROL_REQUEST_HEADERS)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default();
    let mut names = vec!["Authorization", "Content-Type", "Idempotency-Key"];
    names.extend(requested.split(',').map(str::trim));
    names.retain(|it| !it.is_empty() && !it.eq_ignore_ascii_case(FORWARDED_HOST));
    let names = [(header::ACCESS_CONTROL_ALLOW_HEADERS, names.join(", "))];
    (StatusCode::NO_CONTENT, ALLOWED, names).into_response()
}
