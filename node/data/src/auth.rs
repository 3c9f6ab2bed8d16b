//! Decides who may connect, by the current settings of [`Security`].

mod links;
mod sealing;
pub mod tokens;
mod web;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use salsabox::SecretBox;
use tokio::sync::watch;

pub(crate) use self::links::{LinkTls, Secured};
pub use self::sealing::Sealing;
pub use self::tokens::{sign_token, token_key};
pub use self::web::{Credential, Grant, NEEDS_PASSWORD};
use crate::keys::PublicKey;
use crate::settings::{ANY_CLIENT, ClientRule, Endpoint, PlainClients, Role, Security};
use crate::zmtp::handshake::{Keys, Policy};

/// The first byte of an encrypted gossip packet. A plain packet begins with its version, which is a
/// small number.
const SEALED: u8 = 0xFF;

/// The bytes before an encrypted packet: [`SEALED`], the nonce and the tag.
pub(crate) const SEALED_BYTES: usize = 1 + 24 + 16;

/// The context strings for deriving keys: for gossip packets, and for the HTTP API's passwords.
const FOR_GOSSIP: &str = "zmesh gossip packets 1";
const FOR_READERS: &str = "zmesh read-only password 1";
const FOR_HTTP: &str = "zmesh HTTP token 1";

/// The current guard, for all threads. It changes when the settings are reloaded.
pub type Guards = watch::Receiver<Arc<Guard>>;

/// Decides which clients and nodes may connect, and encrypts gossip packets.
#[derive(Debug, Default)]
pub struct Guard {
    settings: Security,
    /// The ciphers for gossip packets, one for each key of the mesh.
    boxes: Vec<SecretBox>,
    token_keys: Vec<ring::hmac::Key>,
    link_tls: OnceLock<Option<LinkTls>>,
    /// The client rules, by the name of their client.
    rules: BTreeMap<String, Arc<ClientRule>>,
    /// When each key of the mesh was last used, in seconds since 1970; 0 if not since the start.
    used: BTreeMap<PublicKey, AtomicU64>,
}

/// Why a gossip packet is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The packet is not encrypted.
    Plain,
    /// The packet is encrypted with a key that this node does not have.
    OtherKey,
}

impl Guard {
    /// Creates a guard with these settings.
    pub fn new(settings: impl Into<Security>) -> Self {
        let settings: Security = settings.into();
        let used = settings
            .keys
            .iter()
            .map(|key| (key.public, AtomicU64::new(0)))
            .collect();
        let boxes = settings
            .keys
            .iter()
            .map(|key| SecretBox::new(key.derive(FOR_GOSSIP)));
        let token_keys = settings.keys.iter().map(token_key);

        // If two rules have the same name, the first one applies.
        let rules = settings.expanded_rules().into_iter().rev();
        Self {
            boxes: boxes.collect(),
            token_keys: token_keys.map(|it| tokens::hmac_key(&it)).collect(),
            rules: rules.map(|it| (it.name.clone(), Arc::new(it))).collect(),
            link_tls: OnceLock::new(),
            used,
            settings,
        }
    }

    /// Creates a guard with new settings, and carries over the time at which each key was last
    /// used.
    pub fn changed(&self, settings: Security) -> Self {
        let changed = Self::new(settings);
        for (key, at) in self.last_uses() {
            if let Some(used) = changed.used.get(&key) {
                used.store(at, Ordering::Relaxed);
            }
        }
        changed
    }

    /// Notes that this key of the mesh was used.
    pub fn note_use(&self, key: Option<&PublicKey>) {
        if let Some(used) = key.and_then(|key| self.used.get(key)) {
            let now = SystemTime::now().duration_since(UNIX_EPOCH);
            used.store(now.map_or(0, |now| now.as_secs()), Ordering::Relaxed);
        }
    }

    /// When each key of the mesh was last used. An old key can be removed if it is no longer used.
    pub fn last_uses(&self) -> impl Iterator<Item = (PublicKey, u64)> {
        self.used
            .iter()
            .map(|(key, at)| (*key, at.load(Ordering::Relaxed)))
    }

    /// Whether the mesh has a key.
    pub fn is_closed(&self) -> bool {
        !self.settings.keys.is_empty()
    }

    /// Whether connections must be encrypted: the value of `encryption` in the node's report.
    pub fn encryption(&self) -> &'static str {
        let refuses_plain = matches!(
            self.settings.plain_clients,
            None | Some(PlainClients::Refuse)
        );
        if !self.is_closed() {
            "off"
        } else if refuses_plain && !self.settings.plain_nodes {
            "required"
        } else {
            "optional"
        }
    }

    /// Whether this is one of the mesh's keys in this node's current settings.
    pub(crate) fn is_of_mesh(&self, key: &PublicKey) -> bool {
        self.settings.keys.iter().any(|own| own.public == *key)
    }

    /// Whether the owner of a key may be a client.
    pub(crate) fn accepts_client(&self, key: &PublicKey) -> bool {
        let clients = self.settings.clients.as_ref();
        self.is_of_mesh(key) || clients.is_none_or(|clients| clients.contains_key(key))
    }

    /// The name of the client with this key, if the folder of clients has a file for it.
    pub fn client_name(&self, key: &PublicKey) -> Option<&str> {
        let clients = self.settings.clients.as_ref()?;
        clients.get(key).map(String::as_str)
    }

    /// The permissions of the client with this key. `None` means that everything is allowed, as it
    /// is for the key of the mesh. A client without a key counts as unnamed.
    pub(crate) fn rule(&self, key: Option<&PublicKey>) -> Option<Arc<ClientRule>> {
        if key.is_some_and(|key| self.is_of_mesh(key)) {
            return None;
        }
        let name = key.and_then(|key| self.client_name(key));
        let Some(name) = name else {
            return self.rules.get(ANY_CLIENT).cloned();
        };
        if let Some(own) = self.rules.get(name) {
            return Some(Arc::clone(own));
        }

        // Each name has its own share of the limits, and its own message ids.
        let any = ClientRule::clone(self.rules.get(ANY_CLIENT)?);
        Some(Arc::new(ClientRule {
            name: name.into(),
            ..any
        }))
    }

    pub(crate) fn has_rule(&self, name: &str) -> bool {
        self.rules.contains_key(name)
    }

    /// The permissions of a client at an endpoint, or on the client port. The endpoint's rule
    /// applies unless the client has proved a key that this node knows.
    pub(crate) fn rule_at(
        &self,
        key: Option<&PublicKey>,
        endpoint: Option<&Endpoint>,
    ) -> Option<Arc<ClientRule>> {
        let connects = endpoint.is_some_and(|it| it.role == Role::Connect);
        let is_known =
            key.is_some_and(|key| self.is_of_mesh(key) || self.client_name(key).is_some());
        match endpoint.and_then(|it| it.client.as_ref()) {
            // A reload can remove a rule before it removes the endpoint that uses the rule.
            Some(name) if connects || !is_known => {
                let rule = self.rules.get(name).cloned();
                rule.or_else(|| Some(Arc::new(ClientRule::nothing(name))))
            }
            None if connects => None,
            _ => self.rule(key),
        }
    }

    /// Whether a client at this address needs no encryption.
    pub(crate) fn takes_plain(&self, peer: IpAddr) -> bool {
        match self.settings.plain_clients {
            None => !self.is_closed(),
            Some(PlainClients::Refuse) => false,
            Some(PlainClients::Loopback) => peer.to_canonical().is_loopback(),
            Some(PlainClients::Allow) => true,
        }
    }

    /// The handshake policy for nodes that connect.
    pub fn for_nodes<'a>(&'a self, accepts: &'a dyn Fn(&PublicKey) -> bool) -> Policy<'a> {
        Policy {
            keys: &self.settings.keys,
            plain: self.takes_plain_nodes(),
            accepts,
        }
    }

    /// Whether the owner of a key is a node of this mesh.
    pub fn accepts_node(&self, key: &PublicKey) -> bool {
        self.is_of_mesh(key)
    }

    /// The handshake policy for a client at this address.
    pub(crate) fn for_clients<'a>(
        &'a self,
        peer: IpAddr,
        accepts: &'a dyn Fn(&PublicKey) -> bool,
    ) -> Policy<'a> {
        Policy {
            keys: &self.settings.keys,
            plain: self.takes_plain(peer),
            accepts,
        }
    }

    /// Whether other nodes need no key.
    pub fn takes_plain_nodes(&self) -> bool {
        !self.is_closed() || self.settings.plain_nodes
    }

    /// Whether an existing link may stay open. `key` is `None` for an unencrypted link.
    pub fn keeps_link(&self, key: Option<&PublicKey>) -> bool {
        match key {
            Some(key) => self.accepts_node(key),
            None => self.takes_plain_nodes(),
        }
    }

    /// The keys for the next attempt to connect to another node. While a mesh is being secured,
    /// some nodes have the key and others do not. So attempts with and without keys alternate, and
    /// `plain` says which is next.
    pub fn next_keys(&self, plain: &mut bool) -> Option<Keys> {
        let keys = if *plain { None } else { self.to_nodes() };
        *plain = keys.is_some() && self.takes_plain_nodes();
        keys
    }

    /// The keys with which this node connects to others.
    pub fn to_nodes(&self) -> Option<Keys> {
        self.settings.keys.first().map(|own| Keys {
            own: own.clone(),
            server: own.public,
        })
    }

    /// TLS for links, if the mesh has a key.
    pub(crate) fn link_tls(&self) -> Option<&LinkTls> {
        let create = || LinkTls::new(&self.settings.keys);
        self.link_tls.get_or_init(create).as_ref()
    }

    /// Encrypts a gossip packet with the first key.
    fn seal(&self, packet: Vec<u8>) -> Vec<u8> {
        let Some(key) = self.boxes.first() else {
            return packet;
        };
        let nonce: [u8; 24] = rand::random();
        let mut sealed = Vec::with_capacity(SEALED_BYTES + packet.len());
        sealed.push(SEALED);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(&[0; 16]);
        sealed.extend_from_slice(&packet);
        let (head, packet) = sealed.split_at_mut(SEALED_BYTES);
        head[25..].copy_from_slice(&key.encrypt_detached(&nonce, packet));
        sealed
    }

    /// Decrypts a gossip packet if necessary. Returns its content, and whether it was encrypted.
    pub fn open(&self, packet: &[u8]) -> Result<(Bytes, bool), Closed> {
        if packet.first() != Some(&SEALED) {
            return if self.takes_plain_nodes() {
                Ok((Bytes::copy_from_slice(packet), false))
            } else {
                Err(Closed::Plain)
            };
        }

        let (head, content) = packet
            .split_at_checked(SEALED_BYTES)
            .ok_or(Closed::OtherKey)?;
        let (nonce, tag) = head[1..]
            .split_first_chunk::<24>()
            .ok_or(Closed::OtherKey)?;
        let tag: &[u8; 16] = tag.try_into().map_err(|_| Closed::OtherKey)?;
        let mut content = content.to_vec();
        let mut keys = self.boxes.iter().zip(&self.settings.keys);
        // A failed decryption does not change the content.
        let opens = keys.find(|(key, _)| key.decrypt_detached(nonce, &mut content, tag).is_ok());
        let (_, key) = opens.ok_or(Closed::OtherKey)?;
        self.note_use(Some(&key.public));
        Ok((content.into(), true))
    }

    /// The passwords that the HTTP API accepts. This node uses the first one in requests to other
    /// nodes. The list is empty while nodes without the key are accepted, because those nodes would
    /// receive the password.
    pub fn http_tokens(&self) -> Vec<String> {
        match &self.settings.http_token {
            _ if self.takes_plain_nodes() => Vec::new(),
            Some(token) => vec![token.clone()],
            None => self.settings.keys.iter().map(http_token).collect(),
        }
    }
}

/// The password of the HTTP API that is derived from a key of the mesh.
pub fn http_token(key: &crate::keys::KeyPair) -> String {
    blake3::Hash::from_bytes(key.derive(FOR_HTTP))
        .to_hex()
        .to_string()
}

/// The read-only password that belongs to a password of the HTTP API.
pub fn read_only_password(password: &str) -> String {
    blake3::Hash::from_bytes(blake3::derive_key(FOR_READERS, password.as_bytes())).to_string()
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use rand::SeedableRng;
    use rand::rngs::StdRng;
    use rand::seq::{IndexedRandom, SliceRandom};

    use super::*;
    use crate::keys::KeyPair;
    use crate::zmtp::curve::{client, server};

    fn guard(keys: &[&KeyPair], plain_nodes: bool) -> Guard {
        Guard::new(Security {
            keys: keys.iter().map(|key| (*key).clone()).collect(),
            plain_nodes,
            ..Security::default()
        })
    }

    #[test]
    fn a_packet_is_read_by_nodes_that_have_its_key_at_any_position() {
        let [old, new] = [KeyPair::generate(), KeyPair::generate()];
        let packet = b"\x02packet".to_vec();
        let sealed = guard(&[&new, &old], false).seal(packet.clone());
        assert!(!sealed.windows(6).any(|part| part == b"packet"));
        for keys in [[&old, &new], [&new, &old]] {
            let opened = guard(&keys, false).open(&sealed);
            assert_eq!(opened, Ok((packet.clone().into(), true)));
        }
        assert_eq!(guard(&[&old], false).open(&sealed), Err(Closed::OtherKey));
        assert_eq!(guard(&[], false).open(&sealed), Err(Closed::OtherKey));
        assert_eq!(
            guard(&[&old], false).open(&sealed[..20]),
            Err(Closed::OtherKey)
        );
    }

    /// Whether a client or node with these keys completes the handshake with `node`, and can send
    /// it an encrypted frame.
    fn connects(node: &Guard, keys: Keys) -> bool {
        let own = keys.own.public;
        let Ok((greeted, hello)) = client::hello(keys.own, keys.server) else {
            return false;
        };
        let Ok((welcomed, welcome)) = server::welcome(&node.settings.keys, &hello) else {
            return false;
        };
        let (mut cipher, initiate) = greeted.initiate(&welcome, b"").unwrap();
        let mut known = welcomed.initiate(&initiate).unwrap();
        let mut frame = BytesMut::new();
        cipher.seal(0, 2, &mut frame, |out| out.extend_from_slice(b"hi"));
        known.client == own && known.cipher.open(&mut frame[2..]).is_ok()
    }

    /// In each step, a SIGHUP reaches the nodes one by one, in any order. Meanwhile, all nodes and
    /// clients must still be able to talk to each other.
    #[test]
    fn a_key_is_replaced_in_three_steps_without_an_interruption() {
        for seed in 0..20 {
            let mut rng = StdRng::seed_from_u64(seed);
            let [old, new] = [KeyPair::generate(), KeyPair::generate()];
            let mut nodes: Vec<Guard> = (0..5).map(|_| guard(&[&old], false)).collect();
            let client = KeyPair::generate();
            let steps = [&[&old, &new][..], &[&new, &old], &[&new]];
            for (step, keys) in steps.into_iter().enumerate() {
                // Clients get the new key between the second step and the third.
                let server = if step < 2 { old.public } else { new.public };
                let mut order: Vec<usize> = (0..nodes.len()).collect();
                order.shuffle(&mut rng);
                for at in order {
                    nodes[at] = guard(keys, false);
                    let (from, to) = (nodes.choose(&mut rng), nodes.choose(&mut rng));
                    let (from, to) = (from.unwrap(), to.unwrap());
                    assert!(connects(to, from.to_nodes().unwrap()), "seed {seed}");
                    assert!(to.accepts_node(&from.settings.keys[0].public));
                    assert!(to.open(&from.seal(vec![2])).is_ok(), "seed {seed}");
                    let own = client.clone();
                    assert!(connects(to, Keys { own, server }), "seed {seed}");
                }
            }
            let server = old.public;
            assert!(
                !connects(&nodes[0], Keys { own: old, server }),
                "it is over"
            );
        }
    }

    #[test]
    fn an_unencrypted_packet_is_accepted_only_where_that_is_allowed() {
        let (key, packet) = (KeyPair::generate(), b"\x02packet");
        let taken = Ok((Bytes::from_static(packet), false));
        assert_eq!(guard(&[], false).open(packet), taken);
        assert_eq!(guard(&[&key], true).open(packet), taken);
        assert_eq!(guard(&[&key], false).open(packet), Err(Closed::Plain));
    }

    #[test]
    fn without_encryption_only_the_clients_that_are_named_get_in() {
        let [near, far] = ["::ffff:127.0.0.1", "10.0.0.1"].map(|it| it.parse().unwrap());
        let takes = |plain_clients| {
            let guard = Guard::new(Security {
                keys: vec![KeyPair::generate()],
                plain_clients,
                ..Security::default()
            });
            [near, far].map(|peer| guard.takes_plain(peer))
        };
        assert_eq!(takes(None), [false, false]);
        assert_eq!(takes(Some(PlainClients::Refuse)), [false, false]);
        assert_eq!(takes(Some(PlainClients::Loopback)), [true, false]);
        assert_eq!(takes(Some(PlainClients::Allow)), [true, true]);
        assert!(Guard::default().takes_plain(far));
    }

    #[test]
    fn a_client_gets_its_own_rule_or_that_of_the_longest_prefix_with_its_name() {
        use crate::settings::Right;
        use crate::settings::RuleSubject::{Name, Prefix};
        let rules = [
            (Name("*"), "other.{name}"),
            (Prefix("shop"), "{name}."),
            (Prefix("shop-eu"), "eu/{name}/"),
            (Name("shop2"), "{name}"),
        ];
        let rules = rules.map(|(subject, prefix)| ClientRule {
            publish: Some(vec![prefix.into()]),
            ..ClientRule::nothing(&subject.rule_name())
        });
        for (name, expected) in [
            ("shop1", &["shop1."][..]),
            ("shop10", &["shop10."]),
            ("shop-eu1", &["eu/shop-eu1/"]),
            ("shop2", &["{name}"]),
            ("office", &["other.{name}"]),
            ("shop1.b", &[]),
        ] {
            let key = KeyPair::generate().public;
            let security = Security {
                rules: rules.to_vec(),
                clients: Some([(key, name.into())].into()),
                ..Security::default()
            };
            let rule = Guard::new(security).rule(Some(&key)).unwrap();
            assert_eq!(rule.name, name);
            assert_eq!(rule.prefixes(Right::Publish).unwrap(), expected);
        }
    }
}
