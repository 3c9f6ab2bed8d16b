//! Decides what the clients that use HTTP or WebSocket may do.

use std::fmt;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use zmesh_core::text;

use super::{Guard, read_only_password, tokens};
use crate::clock;
use crate::settings::{ClientRule, Tls};

/// The answer to a request without the password.
pub const NEEDS_PASSWORD: &str = "this mesh has a key: `zmesh` needs --key FILE or \
    --http-token FILE. `zmesh key --http-password FILE` prints the password for browsers, for any \
    user name";

/// How far the clock of a token's issuer may be ahead, in seconds.
const LEEWAY: f64 = 60.0;

/// The range of present-day timestamps in milliseconds. A token with such an `exp`, which is read
/// as seconds, would never expire.
const MILLISECONDS: Range<f64> = 1e12..1e13;

/// The credential that a request presents. It is never logged.
#[derive(Clone, PartialEq, Eq)]
pub enum Credential {
    None,
    Password(String),
    Token(String),
}

/// The rights of a web client.
#[derive(Clone, Debug, Default)]
pub struct Grant {
    /// `None` if everything is allowed.
    pub rule: Option<Arc<ClientRule>>,
    /// When the client's token expires, as the time since 1970.
    pub(crate) expires_at: Option<Duration>,
    /// Separates this client's message ids from those of tokens that narrow the same rule to other
    /// prefixes.
    pub(crate) id_scope: Option<blake3::Hash>,
}

impl Guard {
    /// Whether this is the password of the HTTP API.
    pub fn is_password(&self, given: &str) -> bool {
        self.http_tokens()
            .iter()
            .any(|it| is_same_secret(it, given))
    }

    pub fn is_read_only_password(&self, given: &str) -> bool {
        self.http_tokens()
            .iter()
            .any(|it| is_same_secret(&read_only_password(it), given))
    }

    /// Whether scripts from this web origin may make cross-origin requests to the node.
    pub fn lists_origin(&self, origin: &str) -> bool {
        let mut listed = self.settings.http_origins.iter();
        // Ignore `*` while the API has no password, because it would open the API to every web
        // page.
        let allows_wildcard = !self.takes_plain_nodes();
        listed.any(|it| (allows_wildcard && it == "*") || it.eq_ignore_ascii_case(origin))
    }

    pub fn tls(&self) -> Option<&Tls> {
        self.settings.tls.as_ref()
    }

    /// The current rights of a web client, or the reason why it is refused.
    pub fn grant(&self, credential: &Credential, peer: IpAddr) -> Result<Grant, String> {
        match credential {
            Credential::Token(token) if self.is_closed() => self.grant_token(token),
            Credential::Password(given) if self.is_password(given) => Ok(Grant::default()),
            // The API has no password yet, so this is a client without a key.
            _ if self.takes_plain_nodes() && self.takes_plain(peer) => Ok(Grant {
                rule: self.rule(None),
                ..Grant::default()
            }),
            _ => Err(format!(
                "{NEEDS_PASSWORD}. `zmesh token` makes tokens for web pages"
            )),
        }
    }

    /// Verifies a token's signature and times, and returns its client's permissions, as narrowed by
    /// the token's claims. The error says why the token is refused.
    fn grant_token(&self, token: &str) -> Result<Grant, String> {
        let claims = tokens::verify(&self.token_keys, token)?;
        let now = clock::wall();
        let name = || text::of(claims.client().as_bytes());
        let refuse = |why: &str| Err(format!("{why}; its client is {}", name()));
        let late = now.as_secs_f64() - claims.exp;
        if late >= 0.0 {
            return refuse(&format!(
                "the token has expired: get a new one, or check the clocks ({late:.0} s late)"
            ));
        }
        if MILLISECONDS.contains(&claims.exp) {
            return refuse("the token's `exp` is in milliseconds: give it in seconds");
        }
        if claims.nbf > now.as_secs_f64() + LEEWAY {
            return refuse("the token is not valid yet: check `nbf` and the clocks");
        }
        let Some(rule) = self.rules.get(claims.client()) else {
            let name = name();
            return Err(format!(
                "this node has no rule for {name}: add a [[client]] of this name"
            ));
        };

        let narrowed = claims.narrow(rule);
        let sending = |it: &ClientRule| serde_json::json!([it.publish, it.push]).to_string();
        Ok(Grant {
            id_scope: narrowed
                .as_ref()
                .map(|it| blake3::hash(sending(it).as_bytes())),
            rule: Some(narrowed.map_or_else(|| Arc::clone(rule), Arc::new)),
            expires_at: Duration::try_from_secs_f64(claims.exp).ok(),
        })
    }
}

/// Compares the hashes of two secrets, so that the timing reveals nothing about them.
fn is_same_secret(one: &str, other: &str) -> bool {
    blake3::hash(one.as_bytes()) == blake3::hash(other.as_bytes())
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "None",
            Self::Password(_) => "Password",
            Self::Token(_) => "Token",
        })
    }
}
