//! The console: a web page that is part of the program and shows the whole mesh.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

/// The page may only load resources of this node, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The files of the page, with their text.
const FILES: [(&str, &str); 23] = [
    ("client.js", include_str!("console/client.js")),
    ("console.css", include_str!("console/console.css")),
    ("detail.js", include_str!("console/detail.js")),
    ("draw.js", include_str!("console/draw.js")),
    ("edges.js", include_str!("console/edges.js")),
    ("endpoints.js", include_str!("console/endpoints.js")),
    ("happened.js", include_str!("console/happened.js")),
    ("health.js", include_str!("console/health.js")),
    ("icon.svg", include_str!("console/icon.svg")),
    ("links.js", include_str!("console/links.js")),
    ("listing.js", include_str!("console/listing.js")),
    ("lists.js", include_str!("console/lists.js")),
    ("main.js", include_str!("console/main.js")),
    ("messages.js", include_str!("console/messages.js")),
    ("page.js", include_str!("console/page.js")),
    ("pages.js", include_str!("console/pages.js")),
    ("parts.js", include_str!("console/parts.js")),
    ("picture.js", include_str!("console/picture.js")),
    ("queue.js", include_str!("console/queue.js")),
    ("rates.js", include_str!("console/rates.js")),
    ("send.js", include_str!("console/send.js")),
    ("values.js", include_str!("console/values.js")),
    ("work.js", include_str!("console/work.js")),
];

/// `GET /`.
pub(super) async fn page() -> Response {
    answer(
        "text/html; charset=utf-8",
        include_str!("console/index.html"),
    )
}

/// `GET /console/NAME`.
pub(super) async fn file(Path(name): Path<String>) -> Response {
    let kind = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    match FILES.iter().find(|(known, _)| *known == name) {
        Some((_, text)) => answer(kind, text),
        None => (StatusCode::NOT_FOUND, "not here; the console is at /\n").into_response(),
    }
}

pub(super) fn answer(kind: &'static str, text: &'static str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        // A node of another version may use the same address later, and its page must not use old
        // files.
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    (headers, text).into_response()
}
