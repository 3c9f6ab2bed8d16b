//! The settings of a node, for programs that embed one.
//!
//! Programs may name every field and variant of these types, so adding any would break them. A node
//! converts a [`Config`] to a [`NodeConfig`], which can grow.

mod endpoints;
mod rules;
mod security;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

pub use self::endpoints::Endpoint;
pub use self::rules::{QueueRule, ServiceRule, TopicRule, WorkQueueRule};
pub use self::security::{ClientRule, Security};
#[doc(inline)]
pub use crate::settings::{
    ANY_CLIENT, ConfigError, EndpointAddress, Limits, LinkCompression, MAX_DEADLINE,
    MAX_ENDPOINT_CREDIT, MAX_ENDPOINTS, MAX_KEEP, MAX_RULES, MAX_TASK_TIME, NodeConfig,
    PlainClients, QueueConfig, QueuePolicy, Right, Role, RuleSubject, SocketType, Tls, TopicOrder,
    units,
};

/// The settings of version 0.1. [`Config::named`] gives the defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The node's identity across restarts. The name is unique in its cluster, and has 1 to 64
    /// bytes.
    pub name: String,
    /// The name of the cluster, 1 to 64 bytes. Nodes of different clusters refuse each other.
    pub cluster: String,
    /// The address that the three listeners bind to. The default is loopback, so that a new node
    /// cannot be reached from other hosts.
    pub bind: IpAddr,
    /// Port of the client address (ZMTP and HTTP). 0 picks a free port.
    pub port: u16,
    /// Port of the gossip socket; `port + 1` if unset, or a free port if `port` is 0.
    pub gossip_port: Option<u16>,
    /// Port for links from other nodes; `port + 2` if unset, or a free port if `port` is 0.
    pub link_port: Option<u16>,
    /// The host that other nodes connect to; the bound address if unset.
    pub advertise: Option<String>,
    /// The client, gossip and link ports that others connect to, if a port mapping makes them
    /// differ from the bound ports.
    pub advertise_ports: Option<[u16; 3]>,
    /// Further host names of this node, besides `name` and `advertise`. Web pages that use any
    /// other name may only read, and only with the password.
    pub http_hosts: Vec<String>,
    /// Gossip addresses `host:port` of nodes to join through. The node keeps trying them.
    pub seeds: Vec<String>,
    /// How long the node waits for its seeds before it starts alone. A node that is alone serves
    /// clients, but their messages do not reach the mesh.
    pub join_timeout: Duration,
    /// The weight on the ring, 0 to 16: this node's share of the topics relative to other members.
    /// With 0, the node becomes owner or replica only if no other node can.
    pub weight: u8,
    /// A label for nodes that can fail together. Replicas go to another zone.
    pub zone: String,
    /// The folder for tasks and last values. Without one, they are only in memory.
    pub data_dir: Option<PathBuf>,
    /// Limits of the client address.
    pub limits: Limits,
    /// The memory that the process may use. [`Config::fit_to_memory`] sets it.
    pub memory_limit: Option<usize>,
    /// The limit and policy of subscribers' queues.
    pub queue: QueueConfig,
    /// Queue rules: topics with their own part of each queue, which has its own limit and policy.
    pub queue_rules: Vec<QueueRule>,
    /// Rules for single topics.
    pub topic_rules: Vec<TopicRule>,
    /// Rules for single services.
    pub service_rules: Vec<ServiceRule>,
    /// Rules for single work queues.
    pub work_queue_rules: Vec<WorkQueueRule>,
    /// Further addresses that the node binds or connects to, for programs that know nothing of
    /// zmesh.
    pub endpoints: Vec<Endpoint>,
    /// Who may connect, and with which keys.
    pub security: Security,
    /// How long a node may drain before it stops. With a longer time, slow subscribers lose less,
    /// but stopping can take longer. A service manager must wait longer than this before it kills
    /// the process.
    pub drain_timeout: Duration,
    /// When the node compresses what it sends to other nodes.
    pub link_compression: LinkCompression,
}

impl Config {
    /// The defaults, for a node of this name.
    pub fn named(name: impl Into<String>) -> Self {
        let defaults = NodeConfig::named(name);
        Self {
            name: defaults.name,
            cluster: defaults.cluster,
            bind: defaults.bind,
            port: defaults.port,
            gossip_port: defaults.gossip_port,
            link_port: defaults.link_port,
            advertise: defaults.advertise,
            advertise_ports: defaults.advertise_ports,
            http_hosts: defaults.http_hosts,
            seeds: defaults.seeds,
            join_timeout: defaults.join_timeout,
            weight: defaults.weight,
            zone: defaults.zone,
            data_dir: defaults.data_dir,
            limits: defaults.limits,
            memory_limit: defaults.memory_limit,
            queue: defaults.queue,
            queue_rules: Vec::new(),
            topic_rules: Vec::new(),
            service_rules: Vec::new(),
            work_queue_rules: Vec::new(),
            endpoints: Vec::new(),
            security: Security::default(),
            drain_timeout: defaults.drain_timeout,
            link_compression: defaults.link_compression,
        }
    }

    /// Rejects values that fit their types, but are not valid for a node.
    pub fn check(&self) -> Result<(), ConfigError> {
        NodeConfig::from(self.clone()).check()
    }

    /// Sets the memory that the node may use, and lowers the budgets that do not fit into it.
    pub fn fit_to_memory(&mut self, bytes: usize) {
        let mut fitted = NodeConfig::from(self.clone());
        fitted.fit_to_memory(bytes);
        self.memory_limit = fitted.memory_limit;
        self.limits = fitted.limits;
        self.queue = fitted.queue;
    }

    /// Whether an endpoint names this rule, so that the rule has an effect even without keys. The
    /// rule for all clients does not count, because it also restricts the client port.
    pub fn is_endpoint_rule(&self, rule: &ClientRule) -> bool {
        NodeConfig::from(self.clone()).is_endpoint_rule(&rule.clone().into())
    }
}

impl From<Config> for NodeConfig {
    fn from(config: Config) -> Self {
        let mut node = Self::named(config.name);
        node.cluster = config.cluster;
        node.bind = config.bind;
        node.port = config.port;
        node.gossip_port = config.gossip_port;
        node.link_port = config.link_port;
        node.advertise = config.advertise;
        node.advertise_ports = config.advertise_ports;
        node.http_hosts = config.http_hosts;
        node.seeds = config.seeds;
        node.join_timeout = config.join_timeout;
        node.weight = config.weight;
        node.zone = config.zone;
        node.data_dir = config.data_dir;
        node.limits = config.limits;
        node.memory_limit = config.memory_limit;
        node.queue = config.queue;
        node.queue_rules = converted(config.queue_rules);
        node.topic_rules = converted(config.topic_rules);
        node.service_rules = converted(config.service_rules);
        node.work_queue_rules = converted(config.work_queue_rules);
        node.endpoints = converted(config.endpoints);
        node.security = config.security.into();
        node.drain_timeout = config.drain_timeout;
        node.link_compression = config.link_compression;
        node
    }
}

fn converted<T>(all: Vec<impl Into<T>>) -> Vec<T> {
    all.into_iter().map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_types_have_the_same_defaults_and_budgets() {
        let (mut released, mut current) = (Config::named("n1"), NodeConfig::named("n1"));
        assert_eq!(NodeConfig::from(released.clone()), current);
        released.fit_to_memory(512 << 20);
        current.fit_to_memory(512 << 20);
        assert_eq!(NodeConfig::from(released), current);
    }

    /// If the digest changed, a mesh would report differing settings during an upgrade.
    #[test]
    fn released_settings_keep_their_digest() {
        let config = Config {
            queue_rules: vec![QueueRule {
                prefix: "A".into(),
                policy: QueuePolicy::Block,
                bytes: None,
            }],
            topic_rules: vec![TopicRule {
                order: TopicOrder::Topic,
                ..TopicRule::new("B")
            }],
            service_rules: vec![ServiceRule {
                breaker: 1,
                ..ServiceRule::named("c")
            }],
            work_queue_rules: vec![WorkQueueRule::named(RuleSubject::Prefix("d").rule_name())],
            ..Config::named("n1")
        };
        assert_eq!(NodeConfig::from(config).digest() >> 16, 51_708_676_845_972);
    }
}
