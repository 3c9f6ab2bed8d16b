//! The permissions of clients.

use crate::names::{
    CASUAL_TOPIC, CURRENT_TOPIC, DENIED_TOPIC, DROPPED_TOPIC, READY_TOPIC, TERM_TOPIC, asks_for,
    is_name, is_reserved,
};

/// When a client is denied a topic, service or queue, errors and reports show at most this many
/// bytes of its name.
pub const SHOWN_BYTES: usize = 100;

/// The name of the rule for all clients without a rule of their own.
pub const ANY_CLIENT: &str = "*";

/// The system topics that concern only a subscriber itself, and so need no permission.
const ALWAYS_ALLOWED: [&[u8]; 5] = [
    TERM_TOPIC,
    CURRENT_TOPIC,
    CASUAL_TOPIC,
    DROPPED_TOPIC,
    READY_TOPIC,
];

/// The permissions of one client. Each list has the prefixes of the topics, services or queues that
/// the client may use. An unset list allows all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRule {
    /// The client's name: `NAME` if its public key is in the file `NAME.key` of the `clients`
    /// folder. `*` stands for all clients without a rule of their own.
    pub name: String,
    /// The topics that the client may publish on.
    pub publish: Option<Vec<String>>,
    /// The topics that the client may subscribe to, also as a member of a group.
    pub subscribe: Option<Vec<String>>,
    /// The services that the client may send requests to.
    pub request: Option<Vec<String>>,
    /// The services that the client may be a worker for.
    pub serve: Option<Vec<String>>,
    /// The work queues that the client may push tasks to.
    pub push: Option<Vec<String>>,
    /// The work queues that the client may be a worker for.
    pub work: Option<Vec<String>>,
    /// A namespace for idempotency keys. Clients with the same value share their keys, so their
    /// messages are deduplicated against each other. If unset, each client has its own namespace.
    pub idempotency_scope: Option<String>,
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
    /// All kinds of permission.
    pub const ALL: [Self; 6] = [
        Self::Publish,
        Self::Subscribe,
        Self::Request,
        Self::Serve,
        Self::Push,
        Self::Work,
    ];

    /// The name of this permission in a `[[client]]` rule, such as `publish`.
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

    /// The error text for a client that lacks this permission for the topic, service or queue
    /// `name`.
    pub fn denial(self, name: &[u8]) -> String {
        let name = crate::text::of(&name[..name.len().min(SHOWN_BYTES)]);
        let right = self.name();
        format!("this client may not {right} {name}: its node has a rule for it ([[client]])")
    }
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
        idempotency_scope: None,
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
            idempotency_scope: None,
        }
    }

    /// The prefixes of the topics, services or queues for which the client has `right`; `None` if
    /// it has the right for all of them.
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

    /// Whether the client has `right` for the topic, service or queue `name`.
    pub fn allows(&self, right: Right, name: &[u8]) -> bool {
        let prefixes = self.prefixes(right);
        prefixes.is_none_or(|all| all.iter().any(|it| name.starts_with(it.as_bytes())))
    }

    /// Whether the client has `right` for at least one topic, service or queue.
    pub(crate) fn allows_some(&self, right: Right) -> bool {
        self.prefixes(right).is_none_or(|all| !all.is_empty())
    }

    /// Narrows a subscription to the prefix `asked` down to the prefixes that this rule permits. An
    /// empty `asked` does not include the system topics (`$zmesh.…`). Every client may subscribe to
    /// the system topics about its own subscriptions, such as `$zmesh.dropped`.
    pub fn narrowed(&self, asked: &[u8]) -> Vec<Vec<u8>> {
        if self.allows(Right::Subscribe, asked) || ALWAYS_ALLOWED.contains(&asked) {
            return vec![asked.to_vec()];
        }

        let narrower = self
            .prefixes(Right::Subscribe)
            .unwrap_or_default()
            .iter()
            .map(String::as_bytes)
            .filter(|it| it.starts_with(asked))
            .filter(|it| !is_reserved(it) || !asked.is_empty());
        // Leave out permitted prefixes like `$zmesh.client.NAME`. Subscribing to one would make the
        // subscriber the named client `NAME`, which it has not asked for.
        let mut narrower: Vec<Vec<u8>> = narrower
            .filter(|it| !is_name(it))
            .map(<[u8]>::to_vec)
            .collect();
        if asks_for(DENIED_TOPIC, asked) {
            narrower.push(DENIED_TOPIC.to_vec());
        }
        narrower.sort_unstable();

        // Drop each prefix that a shorter one covers. In sorted order, the shorter one comes first.
        narrower.dedup_by(|later, earlier| later.starts_with(earlier));
        narrower
    }

    /// Whether a subscriber still works although this rule denies all or part of its subscription
    /// to the prefix `asked`. That is so if some topics with the prefix are permitted.
    pub fn serves_subscriber(&self, asked: &[u8]) -> bool {
        self.narrowed(asked).iter().any(|it| it != DENIED_TOPIC)
    }

    /// Whether the permissions of workers and group members differ between two rules.
    pub fn differs_for_workers(&self, other: &Self) -> bool {
        let rights = [Right::Serve, Right::Work, Right::Subscribe];
        rights
            .iter()
            .any(|it| self.prefixes(*it) != other.prefixes(*it))
    }
}
