//! Settings for keys, accepted clients, and their permissions.

use std::collections::{BTreeMap, BTreeSet};

use super::{ANY_CLIENT, ClientRule, ConfigError, NodeConfig, Tls, client_prefix};
use crate::keys::{KeyPair, PublicKey};

/// Decides who may connect. Without a key, everybody may, and nothing is encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The key pairs of the mesh. A program that has one of these pairs can be a node, and a
    /// program that knows a public key can be a client. The node uses the first key, and accepts
    /// all of them, so a key can be replaced while the mesh runs.
    pub keys: Vec<KeyPair>,
    /// The accepted clients, by their keys, with their names. If unset, every client that knows the
    /// public key of the mesh is accepted.
    pub clients: Option<BTreeMap<PublicKey, String>>,
    /// Which clients may connect without encryption. If unset: none if there is a key, otherwise
    /// all.
    pub plain_clients: Option<PlainClients>,
    /// Whether nodes without the key are accepted, while a mesh is being secured. Gossip is then
    /// only encrypted for nodes that require it.
    pub plain_nodes: bool,
    /// The permissions of clients. A client without a rule may do everything.
    pub rules: Vec<ClientRule>,
    /// The password of the HTTP API; derived from the key if unset.
    pub http_token: Option<String>,
    /// The origins of other sites whose scripts may use this node, such as `https://example.org`.
    /// `*` stands for all.
    pub http_origins: Vec<String>,
    /// The certificate for HTTPS and WSS on the client port.
    pub tls: Option<Tls>,
}

/// Which clients may connect without encryption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainClients {
    /// None.
    Refuse,
    /// Those on the node's own host.
    Loopback,
    /// All.
    Allow,
}

impl PlainClients {
    /// Every choice with its name in configuration files.
    pub const ALL: [(&'static str, Self); 3] = [
        ("refuse", Self::Refuse),
        ("loopback", Self::Loopback),
        ("allow", Self::Allow),
    ];
}

impl NodeConfig {
    /// Whether an endpoint names this rule. Such a rule has an effect even without any key. The
    /// rule for all clients does not count, because it also restricts the client port.
    #[doc(hidden)]
    pub fn is_endpoint_rule(&self, rule: &ClientRule) -> bool {
        let mut names = self.endpoints.iter().filter_map(|it| it.client.as_ref());
        rule.name != ANY_CLIENT && names.any(|name| *name == rule.name)
    }

    /// The rules that match no key file or endpoint, so that only tokens can use them. The list is
    /// empty if there is a rule for `*` and no folder of clients, because such rules are then
    /// intended.
    #[doc(hidden)]
    pub fn rules_without_key(&self) -> Vec<String> {
        let Security {
            keys,
            clients,
            rules,
            ..
        } = &self.security;
        let has_rule_for_all = rules.iter().any(|it| it.name == ANY_CLIENT);
        if keys.is_empty() || (clients.is_none() && has_rule_for_all) {
            return Vec::new();
        }
        let known: BTreeSet<_> = clients.iter().flat_map(BTreeMap::values).collect();
        rules
            .iter()
            .filter(|it| it.name != ANY_CLIENT && client_prefix(it).is_none())
            .filter(|it| !known.contains(&it.name) && !self.is_endpoint_rule(it))
            .map(|it| it.name.clone())
            .collect()
    }
}

impl Security {
    /// Refuses settings that have no effect without a key. Ignoring them would leave a node open
    /// that was meant to be secured.
    pub(super) fn check(&self, config: &NodeConfig) -> Result<(), ConfigError> {
        let is_for_keys = |rule| !config.is_endpoint_rule(rule);
        let needs_key = [
            ("clients", self.clients.is_some()),
            ("plain-clients", self.plain_clients.is_some()),
            ("client", self.rules.iter().any(is_for_keys)),
            ("http-token", self.http_token.is_some()),
        ];

        let set = needs_key.into_iter().find(|(_, is_set)| *is_set);
        if self.keys.is_empty()
            && let Some((setting, _)) = set
        {
            let problem = "it needs a key: create one with `zmesh key mesh`, and use it with \
                           --key mesh.key_secret"
                .into();
            return Err(ConfigError { setting, problem });
        }

        self.check_prefix_rules()?;
        self.check_origins()?;
        let token = self.http_token.as_ref();
        if token.is_some_and(|it| !is_password(it)) {
            let problem = "the password needs at least 16 ASCII characters, and no spaces".into();
            return Err(ConfigError {
                setting: "http-token",
                problem,
            });
        }
        Ok(())
    }

    /// Checks that each `http-origin` has the form that browsers send. `*` requires a key.
    fn check_origins(&self) -> Result<(), ConfigError> {
        let is_origin = |origin: &str| {
            origin.split_once("://").is_some_and(|(scheme, host)| {
                let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b".-_:[]".contains(&it);
                let is_default = matches!(
                    (scheme, host.rsplit_once(':')),
                    ("http", Some((_, "80"))) | ("https", Some((_, "443")))
                );
                let parts = [scheme, host];
                !is_default
                    && parts
                        .iter()
                        .all(|it| !it.is_empty() && it.bytes().all(is_allowed))
            })
        };

        let problem = self.http_origins.iter().find_map(|entry| match &entry[..] {
            "*" if self.keys.is_empty() => Some(
                "without a key, * would open the mesh to every web page: list the origins".into(),
            ),
            origin if origin != "*" && !is_origin(origin) => Some(format!(
                "{origin:?} must be an origin as browsers send it, without a path or a default \
                 port: https://example.org or http://localhost:8000"
            )),
            _ => None,
        });

        let setting = "http-origin";
        problem.map_or(Ok(()), |problem| Err(ConfigError { setting, problem }))
    }
}

/// Whether a node accepts this text as its `http-token`.
pub fn is_password(text: &str) -> bool {
    text.len() >= 16 && text.bytes().all(|it| it.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Right;
    use zmesh_core::names::DENIED_TOPIC;

    fn rule(subscribe: &[&str]) -> ClientRule {
        let subscribe = subscribe.iter().map(|it| (*it).to_string()).collect();
        ClientRule {
            subscribe: Some(subscribe),
            publish: Some(Vec::new()),
            ..ClientRule::default()
        }
    }

    #[test]
    fn a_subscription_is_narrowed_to_what_is_allowed() {
        let rule = rule(&["STOCK.", "STOCK.A", "FX.", "$zmesh."]);
        let narrowed = |asked: &str| {
            rule.narrowed(asked.as_bytes())
                .into_iter()
                .map(|it| String::from_utf8(it).unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(narrowed("STOCK.AAPL"), ["STOCK.AAPL"]);
        assert_eq!(narrowed("STO"), ["STOCK."]);
        assert_eq!(narrowed(""), ["FX.", "STOCK."]);
        assert_eq!(narrowed("$zm"), ["$zmesh."]);
        assert_eq!(narrowed("ORDER."), Vec::<String>::new());
    }

    #[test]
    fn an_origin_that_no_browser_sends_is_refused() {
        let is_valid = |origin: &str| {
            let mut config = NodeConfig::named("n1");
            config.security.http_origins = vec![origin.into()];
            config.check().is_ok()
        };
        assert!(["https://a.example", "http://[::1]:8000"].map(is_valid) == [true; 2]);
        for origin in [
            "*",
            "null",
            "a.example",
            "https://a/",
            "https://*.a",
            "https://a:443",
        ] {
            assert!(!is_valid(origin), "{origin}");
        }
    }

    #[test]
    fn an_empty_list_allows_nothing_and_no_list_everything() {
        let rule = rule(&[]);
        assert!(!rule.allows(Right::Publish, b"A"));
        assert!(rule.allows(Right::Request, b"A"));
        assert_eq!(rule.narrowed(DENIED_TOPIC), [DENIED_TOPIC.to_vec()]);
    }
}
