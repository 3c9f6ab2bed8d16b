//! Protects nodes from requests that foreign web pages send.
//!
//! Any web page can make a browser send requests, even to a node on the user's own machine.
//! `Origin` says where the page comes from. But the owner of a domain can let its name resolve to
//! the node's address (DNS rebinding), so that the page seems to come from the node itself. So the
//! browser must also have used a name that belongs to the node.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::PoisonError;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::cross_origin::{self, FORWARDED_HOST};
use crate::control::Shared;
use crate::control::api::SharedState;
use crate::control::web::{is_for_messages, is_upgrade};

/// With this header, a browser says whether the request comes from a page of the same site.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

const PROXY: &str = ". If it is the console behind a proxy, that must pass Host with its port\n";

/// Why a request is refused.
#[derive(Debug, PartialEq, Eq)]
enum Foreign {
    /// The page came from another site.
    Page,
    /// The page came from this node, but under this name, which the node does not know.
    Host(String),
}

/// Refuses requests from foreign pages. This check comes first, because the target of a forwarded
/// request sees only this node as the sender.
pub(in crate::control) async fn refuse_foreign(
    State(shared): SharedState,
    request: Request,
    next: Next,
) -> Response {
    let other = other_origin(request.headers()).cloned();
    let is_listed = |origin: &HeaderValue| {
        origin
            .to_str()
            .is_ok_and(|it| shared.guard.borrow().lists_origin(it))
    };
    let is_for_clients = is_for_messages(&request);
    // Listed origins may read and use messages. Only the node's own pages may operate the node.
    if let Some(origin) = other.filter(is_listed)
        && (is_for_clients || request.method().is_safe())
        && !request.uri().path().starts_with("/console/")
        && check_headers(&shared, request.headers(), false).is_err()
    {
        return cross_origin::allow(origin, request, next).await;
    }

    let is_api = request.uri().path().starts_with("/api/");
    let is_safe = request.method().is_safe()
        && !is_upgrade(&request)
        && !(is_api && is_of_other_script(request.headers()));
    // A password stops DNS rebinding, because a browser has none stored for a foreign name.
    let has_password = || !shared.guard.borrow().takes_plain_nodes();
    let is_probe = matches!(request.uri().path(), "/livez" | "/readyz");
    if is_safe && (is_probe || has_password() || !is_browser(request.headers())) {
        return next.run(request).await;
    }

    let verb = match request.uri().path().rsplit('/').next().unwrap_or_default() {
        "reach" => "doctor",
        "dead-tasks" | "retry" => "queue retry",
        "dead-task" | "tasks" | "tasks-here" | "queues" => "queue",
        "values" => "delete",
        verb => verb,
    };

    let text = match check_headers(&shared, request.headers(), is_safe) {
        Ok(()) => return next.run(request).await,
        Err(Foreign::Page) if is_for_clients || request.method().is_safe() => {
            format!("asked by a page of another site: list its origin with --http-origin{PROXY}")
        }
        Err(Foreign::Page) => format!("asked by a page of another site; use `zmesh {verb}`{PROXY}"),
        Err(Foreign::Host(host)) if is_safe || is_for_clients => format!(
            "asked by a browser under the name {host}, which is not known to be this node's: use \
             the node's IP address, or start the node with --http-host {host}\n"
        ),
        Err(Foreign::Host(host)) => format!(
            "asked by a web page under the name {host}, which is not known to be this node's: use \
             the node's IP address, start the node with --http-host {host}, or use `zmesh {verb}`\n"
        ),
    };
    (StatusCode::FORBIDDEN, text).into_response()
}

fn check_headers(shared: &Shared, headers: &HeaderMap, is_safe: bool) -> Result<(), Foreign> {
    let hosts = shared.http_hosts.lock();
    let hosts = hosts.unwrap_or_else(PoisonError::into_inner);
    let own = [&shared.name, host_of(&shared.client)];
    let names = own.into_iter().chain(hosts.iter().map(String::as_str));
    if is_safe {
        // The browser does not let a page read the answers of other sites.
        check_host(address(headers), names)
    } else {
        check(headers, names)
    }
}

/// Checks that the request comes from a program other than a browser, or from a page of this node.
/// `names` are the node's host names.
fn check<'a>(headers: &HeaderMap, names: impl Iterator<Item = &'a str>) -> Result<(), Foreign> {
    if !headers.contains_key(header::ORIGIN) && !headers.contains_key(SEC_FETCH_SITE) {
        return Ok(());
    }
    let has_foreign_origin = other_origin(headers).is_some() && !is_own_behind_proxy(headers);
    if has_foreign_origin || is_of_other_site(headers) {
        return Err(Foreign::Page);
    }
    check_host(page_address(headers).unwrap_or(address(headers)), names)
}

fn address(headers: &HeaderMap) -> &str {
    let address = headers.get(header::HOST).and_then(|it| it.to_str().ok());
    address.unwrap_or_default()
}

fn page_address(headers: &HeaderMap) -> Option<&str> {
    let origin = headers.get(header::ORIGIN)?.to_str().ok()?;
    let (_scheme, address) = origin.split_once("://")?;
    Some(address)
}

/// Whether the request comes from this node's own page through a proxy that has changed `Host`. The
/// proxy or the browser must confirm that the page has requested its own address. A page of another
/// origin can set neither header.
fn is_own_behind_proxy(headers: &HeaderMap) -> bool {
    let forwarded = headers.get(FORWARDED_HOST).and_then(|it| it.to_str().ok());
    let first = forwarded.and_then(|it| it.split(',').next());
    let is_same_origin = headers
        .get(SEC_FETCH_SITE)
        .is_some_and(|it| it == "same-origin");
    page_address(headers).is_some_and(|page| is_same_origin || first == Some(page))
}

/// The origin of a request, if it is not the address that the request was sent to.
fn other_origin(headers: &HeaderMap) -> Option<&HeaderValue> {
    let origin = headers.get(header::ORIGIN)?;
    (page_address(headers) != Some(address(headers))).then_some(origin)
}

fn is_of_other_site(headers: &HeaderMap) -> bool {
    let site = headers.get(SEC_FETCH_SITE);
    site.is_some_and(|it| it == "cross-site" || it == "same-site")
}

/// Whether a page of another site has sent a request, other than by a link.
fn is_of_other_script(headers: &HeaderMap) -> bool {
    let is_link = headers
        .get("sec-fetch-mode")
        .is_some_and(|it| it == "navigate");
    other_origin(headers).is_some() || (is_of_other_site(headers) && !is_link)
}

/// Whether a browser may have sent a request. Over plain HTTP, a page that reads its own site sends
/// no `Origin`. It can change `User-Agent`, but cannot remove `Accept-Language`.
fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers
        .get(header::USER_AGENT)
        .and_then(|it| it.to_str().ok());
    // Node.js also sends a language, but with `Sec-Fetch-Mode`, which browsers send only together
    // with `Sec-Fetch-Site`.
    let has_language =
        headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode");
    let has_site = headers.contains_key(header::ORIGIN) || headers.contains_key(SEC_FETCH_SITE);
    has_site || has_language || agent.is_some_and(|it| it.contains("Gecko"))
}

/// Checks that the request uses an IP address, `localhost`, or one of these names.
fn check_host<'a>(address: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), Foreign> {
    let host = host_of(address);
    let is_address = host.parse::<IpAddr>().is_ok();
    if is_address || is_same(host, "localhost") || names.any(|name| is_same(host, name)) {
        Ok(())
    } else {
        Err(Foreign::Host(host.into()))
    }
}

/// The host of `host:port`, without the brackets of an IPv6 address.
fn host_of(address: &str) -> &str {
    let bracketed = address.strip_prefix('[').and_then(|it| it.split_once(']'));
    match bracketed {
        Some((host, _)) if host.parse::<Ipv6Addr>().is_ok() => host,
        _ => address.split_once(':').map_or(address, |(host, _)| host),
    }
}

fn is_same(host: &str, name: &str) -> bool {
    host.trim_end_matches('.').eq_ignore_ascii_case(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(host: &str, origin: Option<&str>, site: Option<&str>) -> Result<(), Foreign> {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().unwrap());
        let others = [(header::ORIGIN, origin), (SEC_FETCH_SITE, site)];
        for (name, value) in others {
            headers.extend(value.map(|value| (name, value.parse().unwrap())));
        }
        check(&headers, ["node1", "mesh.example"].into_iter())
    }

    #[test]
    fn requests_from_pages_of_other_sites_are_refused() {
        let host = "127.0.0.1:5555";
        assert_eq!(checked(host, Some("http://127.0.0.1:5555"), None), Ok(()));
        for origin in ["http://example.org", "null", "http://127.0.0.1:8080"] {
            assert_eq!(checked(host, Some(origin), None), Err(Foreign::Page));
        }
        assert_eq!(checked(host, None, Some("same-origin")), Ok(()));
        assert_eq!(checked(host, None, Some("cross-site")), Err(Foreign::Page));
    }

    #[test]
    fn a_page_is_trusted_only_under_a_host_name_that_others_cannot_control() {
        for own in [
            "127.0.0.1:5555",
            "[::1]:5555",
            "10.0.0.7",
            "LocalHost:5555",
            "node1:5555",
            "Mesh.Example.",
        ] {
            let origin = format!("http://{own}");
            assert_eq!(checked(own, Some(&origin), None), Ok(()), "{own}");
        }
        for other in [
            "evil.example:5555",
            "node1.evil.example",
            "127.0.0.1.evil.example",
            "",
        ] {
            let origin = format!("http://{other}");
            let host = host_of(other).to_string();
            let expected = Err(Foreign::Host(host));
            assert_eq!(checked(other, Some(&origin), None), expected);
            assert_eq!(checked(other, None, Some("same-origin")), expected);
            // Without browser headers, any name is accepted.
            assert_eq!(checked(other, None, None), Ok(()));
        }
    }

    #[test]
    fn programs_are_not_taken_for_browsers() {
        let is_browser = |all: &[(&'static str, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in all {
                headers.insert(HeaderName::from_static(name), value.parse().unwrap());
            }
            is_browser(&headers)
        };
        let agent = |name| ("user-agent", name);
        assert!(is_browser(&[agent("Mozilla/5.0 (X11) Gecko/20100101")]));
        assert!(is_browser(&[agent("curl/8"), ("accept-language", "*")]));
        assert!(!is_browser(&[agent("Prometheus/3.0")]));
        assert!(!is_browser(&[agent("Mozilla/5.0 WindowsPowerShell/5.1")]));
        let node = [("accept-language", "*"), ("sec-fetch-mode", "cors")];
        assert!(!is_browser(&node));
    }
}
