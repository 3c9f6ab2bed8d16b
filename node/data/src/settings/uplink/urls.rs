//! The URLs of a hub and of a proxy. No error repeats a URL, because it may contain a password.

use std::fmt;
use std::str::FromStr;

use percent_encoding::percent_decode_str;
use tokio_rustls::rustls::pki_types::ServerName;
use tungstenite::http::Uri;

/// Keeps a request far below the header limits of proxies.
const MAX_URL_BYTES: usize = 1024;

const WSS_PORT: u16 = 443;

/// The address of a hub's node behind HTTPS: `wss://HOST[:PORT][/PATH]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HubUrl {
    pub(crate) server: Server,
    pub(crate) path: String,
}

/// An HTTP proxy that supports CONNECT: `http://[USER@]HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyUrl {
    text: String,
    pub(crate) server: Server,
    pub(crate) user: Option<Vec<u8>>,
}

/// The host and port in a URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    /// `HOST:PORT`.
    pub(crate) address: String,
    pub(crate) name: ServerName<'static>,
}

impl HubUrl {
    /// The value of the header `Host`. It omits the default port, because some ingresses would
    /// otherwise match no rule.
    pub(crate) fn host(&self) -> &str {
        let address = &self.server.address;
        let short = address.strip_suffix(&format!(":{WSS_PORT}"));
        short.unwrap_or(address)
    }
}

impl FromStr for HubUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "a URL must be wss://HOST/PATH or wss://HOST:PORT/PATH";
        if text.contains(['@', '?', '#']) {
            return Err("a URL takes no user, password or query: an edge logs in with uplink-key");
        }
        if text.contains(['{', '}']) {
            return Err("a URL takes no braces: write out the URL of each hub node");
        }
        let is_wss = text.starts_with("wss://") && text.is_ascii() && text.len() <= MAX_URL_BYTES;
        if !is_wss {
            return Err(FORM);
        }
        let uri = text.parse::<Uri>().map_err(|_| FORM)?;
        Ok(Self {
            server: Server::from_uri(&uri, Some(WSS_PORT)).ok_or(FORM)?,
            path: uri.path().into(),
        })
    }
}

impl FromStr for ProxyUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "must be http://HOST:PORT or http://USER@HOST:PORT";
        let is_line = text.len() <= MAX_URL_BYTES && !text.contains(char::is_control);
        if !is_line {
            return Err(FORM);
        }
        let rest = text.strip_prefix("http://").ok_or(FORM)?;
        let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let user = Vec::from_iter(percent_decode_str(user));
        if user.contains(&b':') {
            return Err("must have no password: name its file in uplink-proxy-password-file");
        }

        let uri = address
            .trim_end_matches('/')
            .parse::<Uri>()
            .ok()
            .filter(|it| it.scheme().is_none())
            .ok_or(FORM)?;
        Ok(Self {
            text: text.into(),
            server: Server::from_uri(&uri, None).ok_or(FORM)?,
            user: Some(user).filter(|it| !it.is_empty()),
        })
    }
}

impl fmt::Display for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Server {
    fn from_uri(uri: &Uri, default_port: Option<u16>) -> Option<Self> {
        let host = uri.host()?;
        let port = if uri.authority()?.as_str() == host {
            default_port?
        } else {
            uri.port_u16().filter(|it| *it > 0)?
        };
        Some(Self {
            address: format!("{host}:{port}"),
            name: host.trim_matches(['[', ']']).to_owned().try_into().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hubs_url_has_a_default_port_and_path() {
        for (text, expected) in [
            ("wss://hub", ["hub:443", "hub", "/"]),
            ("wss://hub:443/a/b", ["hub:443", "hub", "/a/b"]),
            ("wss://[::1]:8443/a", ["[::1]:8443", "[::1]:8443", "/a"]),
        ] {
            let url: HubUrl = text.parse().unwrap();
            assert_eq!([&url.server.address, url.host(), &url.path], expected);
        }
        for rest in [
            "", "a:0", "a:99999", "a:b", "a/ b", "a/\r\n", "u:p@a", "a?b",
        ] {
            assert!(format!("wss://{rest}").parse::<HubUrl>().is_err(), "{rest}");
        }
    }

    #[test]
    fn a_proxys_url_has_a_port_and_any_user_but_no_password() {
        for (text, user) in [
            ("http://proxy:3128/", None),
            ("http://CORP%5Cshop@proxy:3128", Some("CORP\\shop")),
            ("http://shop@corp@proxy:3128", Some("shop@corp")),
        ] {
            let url: ProxyUrl = text.parse().unwrap();
            assert_eq!(url.server.address, "proxy:3128");
            assert_eq!(url.user, user.map(Vec::from));
        }
        for rest in ["", "a", "a:1/proxy.pac", "u:p@a:1", "u%3Ap@a:1", "u:/@a:1"] {
            let url = format!("http://{rest}").parse::<ProxyUrl>();
            assert!(url.is_err(), "{rest}");
        }
    }
}
