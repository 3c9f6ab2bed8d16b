//! The configuration of a node: every setting, its default, and the trade-off behind it.
//!
//! The node and the program `zmesh` use these types. They can gain fields and variants, except for
//! the types that the module `config` re-exports, which users may match exhaustively.

mod checks;
mod client_rules;
mod endpoints;
mod limits;
mod links;
mod origins;
pub(crate) mod route;
mod security;
mod tls;
mod trust;
mod tunnels;
mod uplink;

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

pub use zmesh_core::settings::SHOWN_BYTES;
pub use zmesh_core::settings::{
    ANY_CLIENT, ClientRule, JobRule, MAX_DEADLINE, MAX_KEEP, MAX_RULES, MAX_TASK_TIME,
    MIN_DEADLINE, QueueConfig, QueuePolicy, QueueRule, Right, RuleSubject, ServiceRule, TopicOrder,
    TopicRule, WorkQueueRule, units,
};

pub(crate) use self::checks::bracketed;
use self::checks::{NAME_RULE, check_table, is_advertisable, is_host_and_port, is_name, require};
pub use self::client_rules::{EVERYTHING, NAME_PLACEHOLDER, client_prefix, is_plain_name};
use self::endpoints::check_endpoints;
pub use self::endpoints::{
    ENDPOINT_CREDIT, Endpoint, EndpointAddress, IPC_MODE, MAX_ENDPOINT_CREDIT, MAX_ENDPOINTS,
    Password, Role, SocketType,
};
pub use self::limits::Limits;
pub(crate) use self::limits::TASKS_DIVISOR;
pub use self::links::LinkCompression;
pub use self::origins::{IncompleteRule, KeyOrigins, RuleOrigins};
pub use self::security::{PlainClients, Security, is_password};
pub use self::tls::Tls;
pub use self::trust::{Certificates, TlsStream, Trust};
pub(crate) use self::uplink::EDGE_WARN_AFTER;
pub use self::uplink::{HubUrl, ProxyUrl, Uplink};

/// All settings of a node. [`NodeConfig::named`] gives the defaults.
///
/// Later versions add fields. To set rules, endpoints or security, fill in a `Config` and convert
/// it with [`From`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The name of this node, 1 to 64 bytes. It must be unique in the cluster, and identifies the
    /// node across restarts.
    pub name: String,
    /// The name of the cluster, 1 to 64 bytes. Nodes of different clusters refuse each other.
    pub cluster: String,
    /// The address that the three listeners bind to. The default is loopback, so that a new node
    /// cannot be reached from other hosts.
    pub bind: IpAddr,
    /// Port of the client address (ZMTP and HTTP). 0 takes a free one.
    pub port: u16,
    /// Port of the gossip socket; `port + 1` if unset (a free one if `port` is 0).
    pub gossip_port: Option<u16>,
    /// Port for links from other nodes; `port + 2` if unset (a free one if `port` is 0).
    pub link_port: Option<u16>,
    /// The host that other nodes connect to; the bound address if unset. If that is a wildcard,
    /// the node chooses an address at which its peers reach it.
    pub advertise: Option<String>,
    /// The ports for clients, gossip and links that others connect to, if a port mapping makes them
    /// differ from the bound ports.
    pub advertise_ports: Option<[u16; 3]>,
    /// Further host names of this node, besides `name` and `advertise`. A web page that reaches the
    /// node under any other name may only read, and needs the password.
    pub http_hosts: Vec<String>,
    /// Gossip addresses `host:port` of nodes to join through. The node keeps trying them.
    pub seeds: Vec<String>,
    /// How long the node waits for its seeds before it starts alone. A node that is alone serves
    /// clients, but their messages do not reach the mesh.
    pub join_timeout: Duration,
    /// The weight on the ring, 0 to 16: this node's share of the topics relative to other members.
    /// With 0, the node is neither owner nor replica as long as another node can be.
    pub weight: u8,
    /// A label for nodes that can fail together. Replicas go to another zone.
    pub zone: String,
    /// The folder for tasks and last values. Without one, they are only in memory.
    pub data_dir: Option<PathBuf>,
    /// Limits of the client address.
    pub limits: Limits,
    /// The memory that the process may use. [`NodeConfig::fit_to_memory`] sets it.
    pub memory_limit: Option<usize>,
    /// The limit and policy of subscribers' queues.
    pub queue: QueueConfig,
    /// Queue rules. Each gives some topics a separate part of every subscriber's queue, with its
    /// own limit and policy.
    #[doc(hidden)]
    pub queue_rules: Vec<QueueRule>,
    /// Rules for single topics.
    #[doc(hidden)]
    pub topic_rules: Vec<TopicRule>,
    /// Rules for single services.
    #[doc(hidden)]
    pub service_rules: Vec<ServiceRule>,
    /// Rules for single work queues.
    #[doc(hidden)]
    pub work_queue_rules: Vec<WorkQueueRule>,
    /// Further addresses that the node binds or connects to, for programs that know nothing of
    /// zmesh.
    #[doc(hidden)]
    pub endpoints: Vec<Endpoint>,
    /// Who may connect, and with which keys.
    #[doc(hidden)]
    pub security: Security,
    /// How long a node may drain before it stops. With a longer time, slow subscribers lose less,
    /// but stopping can take longer. A service manager must wait longer than this before it kills
    /// the process.
    pub drain_timeout: Duration,
    /// When the node compresses what it sends to other nodes.
    pub link_compression: LinkCompression,
    /// The hub of this mesh, if it is an edge. A change needs a restart.
    #[doc(hidden)]
    pub uplink: Uplink,
    /// After this time without contact, an offline edge is a finding. A shorter time reveals a
    /// missing edge sooner, but also raises alerts for restarts and short outages.
    pub edge_warn_after: Duration,
    /// How many nodes must have a task or last value before its ack: 1 or 2. With 1, a node that is
    /// alone keeps working, but its death can lose acked data. With 2, its acks wait for another
    /// node. The owner's setting decides, so all nodes need the same value.
    pub min_copies: u8,
    /// The findings that raise no alert, each as `FINDING` or `FINDING:SUBJECT`.
    #[doc(hidden)]
    pub mutes: Vec<String>,
    /// The edition in which the settings were written. The other fields already reflect the
    /// edition, so the node only compares it with the editions of other members.
    #[doc(hidden)]
    pub edition: u8,
    /// Where the values in `service_rules` and `work_queue_rules` come from.
    #[doc(hidden)]
    pub rule_origins: RuleOrigins,
    /// If set, and `min_copies` is 2, a node that starts alone acks no message until it has met a
    /// member, even if its disk remembers the mesh.
    #[doc(hidden)]
    pub doubts_disk: bool,
}

impl NodeConfig {
    /// The defaults, for a node of this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            cluster: "zmesh".into(),
            bind: IpAddr::V4(Ipv4Addr::LOCALHOST),
            port: 5555,
            gossip_port: None,
            link_port: None,
            advertise: None,
            advertise_ports: None,
            http_hosts: Vec::new(),
            seeds: Vec::new(),
            join_timeout: Duration::from_secs(2),
            weight: 1,
            zone: String::new(),
            data_dir: None,
            limits: Limits::default(),
            memory_limit: None,
            queue: QueueConfig::default(),
            queue_rules: Vec::new(),
            topic_rules: Vec::new(),
            service_rules: Vec::new(),
            work_queue_rules: Vec::new(),
            endpoints: Vec::new(),
            security: Security::default(),
            drain_timeout: Duration::from_secs(30),
            link_compression: LinkCompression::default(),
            uplink: Uplink::default(),
            edge_warn_after: EDGE_WARN_AFTER,
            min_copies: 1,
            mutes: Vec::new(),
            edition: 1,
            rule_origins: RuleOrigins::default(),
            doubts_disk: false,
        }
    }
}

impl NodeConfig {
    /// A hash of the settings that should be equal on all nodes of a mesh. It leaves out the drain
    /// timeout and the compression, which may differ between hosts, and the budgets that are
    /// derived from the host's memory.
    #[doc(hidden)]
    pub fn digest(&self) -> u64 {
        let Self { limits, queue, .. } = self.without_memory_limit();
        let queues = (queue, &self.queue_rules, &self.topic_rules);
        let mut services = self.service_rules.clone();
        let mut work_queues = self.work_queue_rules.clone();
        // Ignore ports, which can differ between hosts. Rules that only set a port are removed
        // below.
        for rule in &mut services {
            rule.rep_port = None;
            rule.sets_in_flight = false;
        }

        for rule in &mut work_queues {
            rule.pull_port = None;
            rule.jobs.has_attempts = false;
        }

        // Remove rules that have only default values. If there is a rule for a prefix, they must
        // stay, because they restore the defaults for their names.
        let is_prefix = |name: &str| matches!(RuleSubject::of(name), RuleSubject::Prefix(_));
        if !services.iter().any(|rule| is_prefix(&rule.name)) {
            services.retain(|rule| *rule != ServiceRule::named(&rule.name));
        }
        if !work_queues.iter().any(|rule| is_prefix(&rule.name)) {
            work_queues.retain(|rule| *rule != WorkQueueRule::named(&rule.name));
        }

        let rules = (services, work_queues);
        let common = (&self.cluster, limits, queues, rules);
        // Earlier releases lack these fields, so leave out their default values to get the same
        // hash.
        let mut text = format!("{common:?}")
            .replace(", absence: None", "")
            .replace(", absence_without_acks: None", "")
            .replace(", sets_in_flight: false", "")
            .replace(", max_deadline: None", "")
            .replace(&format!(", jobs: {:?}", JobRule::default()), "")
            .replace(", warn_after: None", "")
            .replace(", max_age: None", "")
            .replace(", notifies_expiry: false", "")
            .replace(", is_feed: false", "")
            .replace(", is_removed: false", "")
            .replace(", is_protected: false", "");
        if self.min_copies > 1 {
            text += &format!(", min_copies: {}", self.min_copies);
        }

        if !self.mutes.is_empty() {
            let mutes = std::collections::BTreeSet::from_iter(&self.mutes);
            text += &format!(", mutes: {mutes:?}");
        }

        let hash = blake3::hash(text.as_bytes());
        let mut first = [0; 8];
        first.copy_from_slice(&hash.as_bytes()[..8]);
        u64::from_be_bytes(first)
    }
}

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {problem}")]
pub struct ConfigError {
    /// Name of the setting, as in the configuration file.
    pub setting: &'static str,
    /// The error, and the valid values.
    pub problem: String,
}

impl NodeConfig {
    /// Checks the values that the types allow but a node does not.
    pub fn check(&self) -> Result<(), ConfigError> {
        require("name", is_name(&self.name), NAME_RULE)?;
        require("cluster", is_name(&self.cluster), NAME_RULE)?;
        require("weight", self.weight <= 16, "0 to 16")?;

        let zone = self.zone.len() <= 64 && !self.zone.contains(char::is_control);
        require("zone", zone, "at most 64 bytes, without control characters")?;
        let seeds = self.seeds.iter().all(|seed| is_host_and_port(seed));
        require("seed", seeds, "HOST:PORT of another node's gossip address")?;

        let seeds = zmesh_gossip::Config::local().check_seeds(&self.seeds);
        require(
            "seed",
            seeds.is_ok(),
            "at most 64 addresses, each as HOST:PORT",
        )?;

        let advertise = self.advertise.as_deref().is_none_or(is_advertisable);
        require(
            "advertise",
            advertise,
            "a host name or address, without a port",
        )?;
        require("min-copies", matches!(self.min_copies, 1 | 2), "1 or 2")?;
        self.check_limits()?;
        self.check_rules()?;
        self.uplink.check()?;
        self.security.check(self)?;
        check_endpoints(self)?;
        tunnels::check_tunnels(self)?;

        let has_explicit_ports = self.gossip_port.is_some() && self.link_port.is_some();
        require(
            "port",
            has_explicit_ports || self.port <= u16::MAX - 2,
            "at most 65533: two more follow it",
        )
    }

    /// Fails for the first limit or budget that is outside its allowed range.
    fn check_limits(&self) -> Result<(), ConfigError> {
        let limits = &self.limits;
        let message = (64..=1 << 30).contains(&limits.max_message_bytes);
        require("max-message", message, "64 bytes to 1 GiB")?;
        require(
            "max-frames",
            (1..=1 << 20).contains(&limits.max_frames),
            "1 to 1048576",
        )?;
        require("max-connections", limits.max_connections > 0, "at least 1")?;
        require(
            "max-subscriptions",
            limits.max_subscriptions > 0,
            "at least 1",
        )?;

        let timeout = !limits.handshake_timeout.is_zero();
        require("handshake-timeout", timeout, "longer than 0")?;
        require(
            "connection-budget",
            limits.connection_budget_bytes > 0,
            "at least 1 byte",
        )?;
        require(
            "node-budget",
            limits.node_budget_bytes > 0,
            "at least 1 byte",
        )?;
        require(
            "tasks-budget",
            limits.tasks_budget_bytes > 0,
            "at least 1 byte",
        )?;
        require("queue-size", self.queue.bytes > 0, "at least 1 byte")?;
        let budget = self.limits.queue_budget_bytes;
        require("queue-budget", budget > 0, "at least 1 byte")
    }

    fn check_rules(&self) -> Result<(), ConfigError> {
        let queues = self
            .queue_rules
            .iter()
            .map(|rule| (&rule.prefix, rule.problem()));
        check_table("queue", queues.collect())?;
        let topics = self
            .topic_rules
            .iter()
            .map(|rule| (&rule.prefix, rule.problem()));
        check_table("topic", topics.collect())?;
        let services = self
            .service_rules
            .iter()
            .map(|rule| (&rule.name, rule.problem()));
        check_table("service", services.collect())?;
        let queues = self
            .work_queue_rules
            .iter()
            .map(|rule| (&rule.name, rule.problem()));
        check_table("work-queue", queues.collect())
    }

    /// The client port plus an offset, or `None` if the client port is 0, which picks a free port.
    #[doc(hidden)]
    pub fn port_after(&self, offset: u16) -> Option<u16> {
        (self.port != 0).then(|| self.port.saturating_add(offset))
    }

    /// The host that others connect to at first, with IPv6 addresses in brackets.
    #[doc(hidden)]
    pub fn advertised_host(&self) -> Result<String, ConfigError> {
        if let Some(host) = &self.advertise {
            return Ok(bracketed(host));
        }
        if !self.bind.is_unspecified() {
            return Ok(bracketed(&self.bind.to_string()));
        }

        let to_seed = || {
            self.seeds
                .iter()
                .filter_map(|it| it.to_socket_addrs().ok())
                .flatten()
                .filter_map(|it| route::source_address(self.bind, Some(it)))
                .find(|ip| !ip.is_loopback())
        };

        let address = route::source_address(self.bind, None).or_else(to_seed);
        let address = address.ok_or_else(|| ConfigError {
            setting: "advertise",
            problem: format!(
                "binding to {} does not give an address that others can reach: name the host",
                self.bind
            ),
        })?;
        Ok(bracketed(&address.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_specific_port_does_not_change_the_digest() {
        let with = |change: fn(&mut ServiceRule)| {
            let mut rule = ServiceRule::named("upper");
            change(&mut rule);
            let service_rules = vec![rule];
            NodeConfig {
                service_rules,
                ..NodeConfig::named("n1")
            }
        };
        let port = with(|rule| rule.rep_port = Some(5600));
        assert_eq!(port.digest(), NodeConfig::named("n1").digest());
        let breaker = with(|rule| rule.breaker = 1);
        assert_ne!(breaker.digest(), NodeConfig::named("n1").digest());
    }

    #[test]
    fn the_digest_covers_the_muted_findings_but_not_their_order() {
        let with = |mutes: [&str; 2]| NodeConfig {
            mutes: mutes.map(String::from).into(),
            ..NodeConfig::named("n1")
        };
        assert_eq!(with(["a", "b"]).digest(), with(["b", "a"]).digest());
        assert_ne!(with(["a", "b"]).digest(), with(["a", "c"]).digest());
    }

    #[test]
    fn min_copies_is_1_or_2_and_changes_the_digest() {
        let with = |min_copies| NodeConfig {
            min_copies,
            ..NodeConfig::named("n1")
        };
        assert_ne!(with(1).digest(), with(2).digest());
        let is_valid = [0, 1, 2, 3].map(|it| with(it).check().is_ok());
        assert_eq!(is_valid, [false, true, true, false]);
    }
}
