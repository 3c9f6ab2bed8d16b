//! Settings for keys, accepted clients, and their permissions.

use std::collections::BTreeMap;

use super::ConfigError;
use crate::forward::{DENIED_TOPIC, asks_for, is_name};
use crate::keys::{KeyPair, PublicKey};

/// Decides who may connect. Without a key, everybody may, and nothing is encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The key pairs of the mesh. A program with one of them can be a node, and one that knows its
    /// public half can be a client. The node uses the first key, and accepts all of them. So a key
    /// can be replaced while the mesh runs.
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

/// How many bytes of a refused name are shown.
pub(crate) const SHOWN_BYTES: usize = 100;

/// The name of the rule for all clients without a rule of their own.
pub const ANY_CLIENT: &str = "*";

/// The permissions of one client. Each list contains prefixes of names. If a list is unset, all
/// names are allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRule {
    /// The client's name, which is that of its file in the folder of clients. `*` stands for all
    /// others.
    pub name: String,
    /// Topics that it may publish on.
    pub publish: Option<Vec<String>>,
    /// Topics that it may subscribe to, also as a member of a group.
    pub subscribe: Option<Vec<String>>,
    /// Services that it may send requests to.
    pub request: Option<Vec<String>>,
    /// Services that it may be a worker for.
    pub serve: Option<Vec<String>>,
    /// Work queues that it may push tasks to.
    pub push: Option<Vec<String>>,
    /// Work queues that it may be a worker for.
    pub work: Option<Vec<String>>,
}

/// A kind of permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Right {
    /// To publish on a topic.
    Publish,
    /// To get messages of a topic.
    Subscribe,
    /// To send requests to a service.
    Request,
    /// To be a worker for a service.
    Serve,
    /// To push tasks to a queue.
    Push,
    /// To be a worker for a queue.
    Work,
}

impl Right {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Publish,
        Self::Subscribe,
        Self::Request,
        Self::Serve,
        Self::Push,
        Self::Work,
    ];

    /// Its key in the settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Subscribe => "subscribe",
            Self::Request => "request",
            Self::Serve => "serve",
            Self::Push => "push",
            Self::Work => "work",
        }
    }

    /// The error text for a client without this permission.
    pub(crate) fn denial(self, name: &[u8]) -> String {
        let name = crate::text::of(&name[..name.len().min(SHOWN_BYTES)]);
        let right = self.name();
        format!("this client may not {right} {name}: its node has a rule for it ([[client]])")
    }
}

impl ClientRule {
    /// A rule that allows everything.
    pub(crate) const ANY: Self = Self {
        name: String::new(),
        publish: None,
        subscribe: None,
        request: None,
        serve: None,
        push: None,
        work: None,
    };

    /// The allowed prefixes of a right; `None` if all names are allowed.
    pub fn prefixes(&self, right: Right) -> Option<&[String]> {
        let prefixes = match right {
            Right::Publish => &self.publish,
            Right::Subscribe => &self.subscribe,
            Right::Request => &self.request,
            Right::Serve => &self.serve,
            Right::Push => &self.push,
            Right::Work => &self.work,
        };
        prefixes.as_deref()
    }

    /// Whether this permission includes a name.
    pub(crate) fn allows(&self, right: Right, name: &[u8]) -> bool {
        let prefixes = self.prefixes(right);
        prefixes.is_none_or(|all| all.iter().any(|it| name.starts_with(it.as_bytes())))
    }

    /// Whether this permission includes any name.
    pub(crate) fn allows_some(&self, right: Right) -> bool {
        self.prefixes(right).is_none_or(|all| !all.is_empty())
    }

    /// The permitted part of a subscription, as prefixes. A subscription to everything does not
    /// include system topics. Every client may subscribe to `$zmesh.denied`.
    pub(crate) fn narrowed(&self, asked: &[u8]) -> Vec<Vec<u8>> {
        if self.allows(Right::Subscribe, asked) {
            return vec![asked.to_vec()];
        }
        let all = self.prefixes(Right::Subscribe).unwrap_or_default().iter();
        let narrower = all.map(String::as_bytes).filter(|it| it.starts_with(asked));
        let narrower = narrower.filter(|it| !it.starts_with(b"$") || asked.starts_with(b"$"));
        // A client only takes a name that it asks for.
        let narrower = narrower.filter(|it| !is_name(it));
        let mut narrower: Vec<Vec<u8>> = narrower.map(<[u8]>::to_vec).collect();
        if asks_for(DENIED_TOPIC, asked) {
            narrower.push(DENIED_TOPIC.to_vec());
        }
        narrower.sort_unstable();
        // In sorted order, a prefix comes before those that begin with it.
        narrower.dedup_by(|later, earlier| later.starts_with(earlier));
        narrower
    }

    /// Whether the permissions of workers and group members differ between two rules.
    pub(crate) fn differs_for_workers(&self, other: &Self) -> bool {
        let rights = [Right::Serve, Right::Work, Right::Subscribe];
        rights
            .iter()
            .any(|it| self.prefixes(*it) != other.prefixes(*it))
    }
}

impl Security {
    /// Refuses settings that have no effect without a key, because they would leave a node open
    /// that should be secured.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let needs_key = [
            ("clients", self.clients.is_some()),
            ("plain-clients", self.plain_clients.is_some()),
            ("client", !self.rules.is_empty()),
            ("http-token", self.http_token.is_some()),
        ];
        let set = needs_key.into_iter().find(|(_, is_set)| *is_set);
        if let Some((setting, _)) = set.filter(|_| self.keys.is_empty()) {
            let problem = "it needs a key: create one with `zmesh key mesh`, and use it with \
                           --key mesh.key_secret"
                .into();
            return Err(ConfigError { setting, problem });
        }
        let token = self.http_token.as_ref();
        if token
            .is_some_and(|token| token.len() < 16 || !token.bytes().all(|it| it.is_ascii_graphic()))
        {
            let problem = "the password needs at least 16 ASCII characters, and no spaces".into();
            return Err(ConfigError {
                setting: "http-token",
                problem,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let narrowed = rule.narrowed(asked.as_bytes()).into_iter();
            let narrowed = narrowed.map(|it| String::from_utf8(it).unwrap());
            narrowed.collect::<Vec<_>>()
        };
        assert_eq!(narrowed("STOCK.AAPL"), ["STOCK.AAPL"]);
        assert_eq!(narrowed("STO"), ["STOCK."]);
        assert_eq!(narrowed(""), ["FX.", "STOCK."]);
        assert_eq!(narrowed("$zm"), ["$zmesh."]);
        assert_eq!(narrowed("ORDER."), Vec::<String>::new());
    }

    #[test]
    fn an_empty_list_allows_nothing_and_no_list_everything() {
        let rule = rule(&[]);
        assert!(!rule.allows(Right::Publish, b"A"));
        assert!(rule.allows(Right::Request, b"A"));
        assert_eq!(rule.narrowed(DENIED_TOPIC), [DENIED_TOPIC.to_vec()]);
    }
}
