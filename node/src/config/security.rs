//! Settings for keys, accepted clients, and their permissions.

use std::collections::BTreeMap;

use super::{PlainClients, Right, Tls, converted};
use crate::keys::{KeyPair, PublicKey};
use crate::settings;

/// Decides who may connect. Without a key, everybody may, and nothing is encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The key pairs of the mesh. A program that has a pair can be a node, and a program that knows
    /// a public key can be a client. The node uses the first key and accepts all of them, so a key
    /// can be replaced while the mesh runs.
    pub keys: Vec<KeyPair>,
    /// The public keys and names of the accepted clients. If unset, every client that knows the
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

impl From<Security> for settings::Security {
    fn from(security: Security) -> Self {
        Self {
            keys: security.keys,
            clients: security.clients,
            plain_clients: security.plain_clients,
            plain_nodes: security.plain_nodes,
            rules: converted(security.rules),
            http_token: security.http_token,
            http_origins: security.http_origins,
            tls: security.tls,
        }
    }
}

/// The permissions of one client. Each list contains prefixes of names. If a list is unset, all
/// names are allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRule {
    /// The client's name: the name of its key file in the clients folder. `*` stands for all other
    /// clients.
    pub name: String,
    /// Topics that the client may publish on.
    pub publish: Option<Vec<String>>,
    /// Topics that the client may subscribe to, including as a member of a group.
    pub subscribe: Option<Vec<String>>,
    /// Services that the client may send requests to.
    pub request: Option<Vec<String>>,
    /// Services that the client may be a worker for.
    pub serve: Option<Vec<String>>,
    /// Work queues that the client may push tasks to.
    pub push: Option<Vec<String>>,
    /// Work queues that the client may be a worker for.
    pub work: Option<Vec<String>>,
}

impl ClientRule {
    /// A rule that allows everything.
    pub const ANY: Self = Self {
        name: String::new(),
        publish: None,
        subscribe: None,
        request: None,
        serve: None,
        push: None,
        work: None,
    };

    /// A rule that allows nothing.
    pub fn nothing(name: &str) -> Self {
        let none = || Some(Vec::new());
        Self {
            name: name.into(),
            publish: none(),
            subscribe: none(),
            request: none(),
            serve: none(),
            push: none(),
            work: none(),
        }
    }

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
    pub fn allows(&self, right: Right, name: &[u8]) -> bool {
        settings::ClientRule::from(self.clone()).allows(right, name)
    }

    /// The permitted part of a subscription, as prefixes. A subscription to everything does not
    /// include system topics. Every client may subscribe to `$zmesh.denied`.
    pub fn narrowed(&self, asked: &[u8]) -> Vec<Vec<u8>> {
        settings::ClientRule::from(self.clone()).narrowed(asked)
    }

    /// Whether the permissions of workers and group members differ between two rules.
    pub fn differs_for_workers(&self, other: &Self) -> bool {
        settings::ClientRule::from(self.clone()).differs_for_workers(&other.clone().into())
    }
}

impl From<ClientRule> for settings::ClientRule {
    fn from(rule: ClientRule) -> Self {
        Self {
            name: rule.name,
            publish: rule.publish,
            subscribe: rule.subscribe,
            request: rule.request,
            serve: rule.serve,
            push: rule.push,
            work: rule.work,
            idempotency_scope: None,
        }
    }
}
