//! The catalogue of all settings of a node: names, help texts, and functions to parse and show the
//! values.

mod limits;
mod links;
mod mute;
mod programs;
mod security;
mod storage;
mod uplink;

use std::time::Duration;

use zmesh_node::settings::{ServiceRule, WorkQueueRule};

use super::given::{Given, Refusal};
use super::named::{Named, Written};
use super::{LogFormat, Settings, editions, named, rules, topics, units};

/// A setting. Its name is its flag, its key in the file and, in capitals, its variable.
pub(crate) struct Setting {
    /// Such as `connection-budget`.
    pub(crate) name: &'static str,
    /// The placeholder of the value in the help text.
    pub(crate) value_name: &'static str,
    /// The help text, one line.
    pub(crate) help: &'static str,
    /// Further sentences for docs/configuration.md, in Markdown. For a list of tables, they replace
    /// the help text there.
    pub(crate) details: &'static str,
    /// The heading of its section in the help text.
    pub(crate) heading: &'static str,
    /// Whether the flag may be repeated.
    pub(crate) repeated: bool,
    /// Parses a value, and stores it in the settings.
    pub(crate) apply: fn(&mut Settings, &Given) -> Result<(), Refusal>,
    /// The current value; `None` if it is derived from other settings.
    pub(crate) show: fn(&Settings) -> Option<Shown>,
}

/// A value to be printed as TOML.
pub(crate) enum Shown {
    /// Printed between quotes.
    Text(String),
    /// Printed bare.
    Number(u64),
    /// Printed as a list of strings.
    List(Vec<String>),
    /// Printed as a list of tables, each one's keys with their values.
    Tables(Vec<Vec<(&'static str, Shown)>>),
}

impl Setting {
    /// The environment variable of the setting, such as `ZMESH_CONNECTION_BUDGET`.
    pub(crate) fn variable(&self) -> String {
        variable(self.name)
    }
}

/// The environment variable of a flag.
pub(crate) fn variable(name: &str) -> String {
    format!("ZMESH_{}", name.replace('-', "_").to_uppercase())
}

/// The setting of the data folder.
pub(crate) const DATA_DIR: &str = "data-dir";

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const IDENTITY: &str = "Identity";
const ADDRESSES: &str = "Addresses";
const LIMITS: &str = "Limits";
const LOGGING: &str = "Logging";

/// Every setting, in the order of the help text and of `--print-config`.
pub(crate) const SETTINGS: [Setting; 59] = [
    Setting {
        name: "edition",
        value_name: "1|2",
        help: "With 2, queue and service rules inherit, and some defaults are safer",
        details: "Give all nodes the same [edition](editions.md).",
        heading: IDENTITY,
        repeated: false,
        apply: |s, given| {
            given
                .number(1..=editions::LATEST.into())
                .map(|edition| s.node.edition = edition as u8)
        },
        show: |s| number(s.node.edition),
    },
    Setting {
        name: "name",
        value_name: "NAME",
        help: "Name of this node, unique in its cluster (default: the host name)",
        details: "The name must stay the same after a restart.",
        heading: IDENTITY,
        repeated: false,
        apply: |s, given| given.word(1..=64).map(|name| s.node.name = name),
        show: |s| text(&s.node.name),
    },
    Setting {
        name: "cluster",
        value_name: "NAME",
        help: "Name of the mesh; nodes with different cluster names refuse each other",
        details: "",
        heading: IDENTITY,
        repeated: false,
        apply: |s, given| given.word(1..=64).map(|name| s.node.cluster = name),
        show: |s| text(&s.node.cluster),
    },
    Setting {
        name: "seed",
        value_name: "HOST:GOSSIPPORT",
        help: "Gossip address of another node, to join its mesh; repeatable",
        details: "The address can begin with `tcp://`. After a reload, the node contacts new seeds \
                  at once. A node that you remove from this list stays a member of the mesh.",
        heading: IDENTITY,
        repeated: true,
        apply: |s, given| given.addresses().map(|seeds| s.node.seeds = seeds),
        show: |s| Some(Shown::List(s.node.seeds.clone())),
    },
    Setting {
        name: "join-timeout",
        value_name: "DURATION",
        help: "How long to wait for a seed before the node starts alone",
        details: "While the node waits, it reports that it is not ready.",
        heading: IDENTITY,
        repeated: false,
        apply: |s, given| {
            given
                .duration(Duration::from_millis(100)..=Duration::from_secs(366 * 24 * 3600))
                .map(|duration| s.node.join_timeout = duration)
        },
        show: |s| text(&units::show_duration(s.node.join_timeout)),
    },
    Setting {
        name: "weight",
        value_name: "0..16",
        help: "Relative share of the services, work queues and ordered topics that this node owns",
        details: "With 0, the node is on standby: it becomes an owner or a replica only if no \
                  other node can take that role.",
        heading: IDENTITY,
        repeated: false,
        apply: |s, given| {
            given
                .number(0..=16)
                .map(|weight| s.node.weight = weight as u8)
        },
        show: |s| number(s.node.weight),
    },
    Setting {
        name: "zone",
        value_name: "LABEL",
        help: "Label for nodes that can fail together: replicas go to another zone",
        details: "For example, use the name of the node's rack.",
        heading: IDENTITY,
        repeated: false,
        apply: |s, given| given.word(0..=64).map(|zone| s.node.zone = zone),
        show: |s| text(&s.node.zone),
    },
    storage::FOLDER,
    storage::MIN_COPIES,
    Setting {
        name: "bind",
        value_name: "IP",
        help: "Address to listen on; 0.0.0.0 opens the node to the network",
        details: "The IPv6 address `::` has the same effect.",
        heading: ADDRESSES,
        repeated: false,
        apply: |s, given| given.ip().map(|ip| s.node.bind = ip),
        show: |s| text(&s.node.bind.to_string()),
    },
    Setting {
        name: "port",
        value_name: "PORT",
        help: "Port for clients and HTTP; with 0, the node chooses free ports",
        details: "",
        heading: ADDRESSES,
        repeated: false,
        apply: |s, given| given.port().map(|port| s.node.port = port),
        show: |s| number(s.node.port),
    },
    Setting {
        name: "gossip-port",
        value_name: "PORT",
        help: "Port for gossip between nodes (default: port + 1)",
        details: "",
        heading: ADDRESSES,
        repeated: false,
        apply: |s, given| given.port().map(|port| s.node.gossip_port = Some(port)),
        show: |s| s.node.gossip_port.and_then(number),
    },
    Setting {
        name: "link-port",
        value_name: "PORT",
        help: "Port for data between nodes (default: port + 2)",
        details: "",
        heading: ADDRESSES,
        repeated: false,
        apply: |s, given| given.port().map(|port| s.node.link_port = Some(port)),
        show: |s| s.node.link_port.and_then(number),
    },
    Setting {
        name: "advertise",
        value_name: "HOST[:PORT]",
        help: "Address at which others reach this node, for example behind NAT (default: as bound)",
        details: "The forms are `HOST`, `HOST:PORT` and `HOST:PORT,GOSSIPPORT,LINKPORT`. With \
                  `HOST:PORT`, the gossip port is PORT + 1, and the link port is PORT + 2. If \
                  `advertise` is unset and `bind` is `0.0.0.0` or `::`, the node chooses an \
                  address.",
        heading: ADDRESSES,
        repeated: false,
        apply: |s, given| {
            let (host, ports) = given.advertised()?;
            s.node.advertise = Some(host);
            s.node.advertise_ports = ports;
            Ok(())
        },
        show: |s| match (s.node.advertise.as_deref()?, s.node.advertise_ports) {
            (host, None) => text(host),
            (host, Some([a, b, c])) if host.contains(':') => text(&format!("[{host}]:{a},{b},{c}")),
            (host, Some([a, b, c])) => text(&format!("{host}:{a},{b},{c}")),
        },
    },
    Setting {
        name: "http-host",
        value_name: "HOST",
        help: "Additional host name that web pages may use for this node; repeatable",
        details: "For example, the name of a proxy. The node checks the host name only in requests \
                  from [browsers](browsers.md).",
        heading: ADDRESSES,
        repeated: true,
        apply: |s, given| given.hosts().map(|hosts| s.node.http_hosts = hosts),
        show: |s| Some(Shown::List(s.node.http_hosts.clone())),
    },
    programs::ENDPOINT,
    programs::TUNNEL,
    uplink::UPLINK,
    uplink::KEY,
    uplink::SERVER_KEY,
    uplink::PROXY,
    uplink::PROXY_PASSWORD,
    uplink::CA,
    uplink::PING,
    uplink::LOCAL,
    uplink::OVERFLOW,
    uplink::WARN_AFTER,
    security::KEY,
    security::CLIENTS,
    security::CLIENT,
    security::UNLISTED_RIGHTS,
    security::PLAIN_CLIENTS,
    security::PLAIN_NODES,
    security::HTTP_TOKEN,
    security::HTTP_ORIGIN,
    security::TLS_CERT,
    security::TLS_KEY,
    limits::MEMORY_LIMIT,
    limits::MAX_MESSAGE,
    limits::MAX_FRAMES,
    limits::MAX_CONNECTIONS,
    limits::MAX_SUBSCRIPTIONS,
    limits::HANDSHAKE_TIMEOUT,
    limits::CONNECTION_BUDGET,
    limits::NODE_BUDGET,
    limits::TASKS_BUDGET,
    limits::QUEUE_SIZE,
    limits::QUEUE_BUDGET,
    limits::QUEUE_POLICY,
    Setting {
        name: rules::NAME,
        value_name: "PREFIX=POLICY[:SIZE]",
        help: "Policy and size for topics with this prefix; repeatable",
        details: "A node holds the unread messages of each subscriber in a \
                  [buffer](publish-subscribe.md), which the settings call a queue. A `[[queue]]` \
                  rule gives the topics with its `prefix` their own space in each buffer. These \
                  topics can fill only that space, so they cannot crowd out others. The rule's \
                  `policy` decides what happens when this space is full. If several rules match a \
                  topic, the rule with the longest prefix applies. These rules do not affect \
                  tasks, which wait in [work queues](#work-queues).",
        heading: LIMITS,
        repeated: true,
        apply: |s, given| rules::read(given).map(|rules| s.node.queue_rules = rules),
        show: |s| tables(rules::show(&s.node.queue_rules)),
    },
    Setting {
        name: topics::NAME,
        value_name: "PREFIX=ORDER|keep=N",
        help: "Topics with one order for all publishers, or with messages kept for new subscribers",
        details: "A `[[topic]]` rule configures all topics that begin with a given prefix. The \
                  setting `order` can make all subscribers receive a topic's messages in the same \
                  order. The setting `keep` makes the mesh store last values. Each rule must set \
                  `order`, `keep` or both. If several rules match a topic, the rule with the \
                  longest prefix applies. Give all nodes the same rules. While their rules differ, \
                  all nodes follow the rule that keeps more data.",
        heading: LIMITS,
        repeated: true,
        apply: |s, given| topics::read(given).map(|rules| s.node.topic_rules = rules),
        show: |s| tables(topics::show(&s.node.topic_rules)),
    },
    Setting {
        name: "kept-size",
        value_name: "SIZE",
        help: "Memory for last values, which are kept for new subscribers",
        details: "This includes the copies of [last values](last-values.md) that the node holds \
                  for other nodes.",
        heading: LIMITS,
        repeated: false,
        apply: |s, given| {
            given
                .size(MIB..=1024 * GIB)
                .map(|bytes| s.node.limits.kept_bytes = bytes)
        },
        show: |s| size(s.node.limits.kept_bytes),
    },
    Setting {
        name: ServiceRule::NAME,
        value_name: "NAME:KEY=VALUE…",
        help: "Deadline, max-deadline, in-flight, idempotent, breaker or rep-port of a service, \
               or of prefix=PREFIX; repeatable",
        details: "A `[[service]]` rule changes the default settings of a \
                  [service](request-reply.md). A rule matches either one exact name, or all names \
                  that begin with a prefix. The most specific rule applies, and \
                  [inherits](failing-jobs.md#rules-for-one-queue) the keys that it leaves out. \
                  Give all nodes the same rules, so that a service behaves the same whichever \
                  node handles a request.",
        heading: LIMITS,
        repeated: true,
        apply: |s, given| named::read(given).map(|rules| s.written.services = rules),
        show: |s| inheriting(s, &s.written.services, &s.node.service_rules),
    },
    Setting {
        name: WorkQueueRule::NAME,
        value_name: "NAME:KEY=VALUE…",
        help: "Time, time-limit, attempts, retry-delay, outage, max-age, warn-after, tasks, size \
               or pull-port of a work queue, or of prefix=PREFIX or group=GROUP; repeatable",
        details: "A `[[work-queue]]` rule changes the default settings of a \
                  [work queue or group](work-queues.md). A rule matches either one exact name, or \
                  all names that begin with a prefix. The most specific rule applies, and \
                  [inherits](failing-jobs.md#rules-for-one-queue) the keys that it leaves out. \
                  Give all nodes the same rules, because a queue uses the rules of whichever node \
                  currently owns it.",
        heading: LIMITS,
        repeated: true,
        apply: |s, given| named::read(given).map(|rules| s.written.work_queues = rules),
        show: |s| inheriting(s, &s.written.work_queues, &s.node.work_queue_rules),
    },
    links::COMPRESSION,
    Setting {
        name: "drain-timeout",
        value_name: "DURATION",
        help: "Maximum time to hand over messages and tasks before the node stops",
        details: "",
        heading: LIMITS,
        repeated: false,
        apply: |s, given| {
            given
                .duration(Duration::ZERO..=Duration::from_secs(3600))
                .map(|duration| s.node.drain_timeout = duration)
        },
        show: |s| text(&units::show_duration(s.node.drain_timeout)),
    },
    mute::MUTE,
    Setting {
        name: "log",
        value_name: "LEVEL",
        help: "Log level: off, error, warn, info, debug, trace or MODULE=LEVEL,…",
        details: "For example, `info,zmesh_node=debug`. The node never waits for its log: if \
                  stderr is not read in time, the node drops lines and counts them.",
        heading: LOGGING,
        repeated: false,
        apply: |s, given| given.log_filter().map(|filter| s.log = filter),
        show: |s| text(&s.log),
    },
    Setting {
        name: "log-format",
        value_name: "FORMAT",
        help: "Format of the log: text for people, json for machines",
        details: "",
        heading: LOGGING,
        repeated: false,
        apply: |s, given| {
            given
                .choice(&LogFormat::ALL)
                .map(|format| s.log_format = format)
        },
        show: |s| {
            LogFormat::ALL
                .iter()
                .find(|(_, format)| *format == s.log_format)
                .and_then(|(name, _)| text(name))
        },
    },
];

fn text(value: &str) -> Option<Shown> {
    Some(Shown::Text(value.to_string()))
}

/// Tables whose values are all text.
fn tables(all: Vec<Vec<(&'static str, String)>>) -> Option<Shown> {
    let pair = |(key, value)| (key, Shown::Text(value));
    let table = |keys: Vec<_>| keys.into_iter().map(pair).collect();
    Some(Shown::Tables(all.into_iter().map(table).collect()))
}

/// In the latest edition, a printed default would hide the value of a wider rule.
fn inheriting<R: Named>(s: &Settings, written: &[Written<R>], resolved: &[R]) -> Option<Shown> {
    tables(match s.node.edition {
        editions::LATEST => named::show_written(written),
        _ => named::show(resolved),
    })
}

fn number(value: impl Into<u64>) -> Option<Shown> {
    Some(Shown::Number(value.into()))
}

fn count(value: usize) -> Option<Shown> {
    number(value as u64)
}

fn size(bytes: usize) -> Option<Shown> {
    text(&units::show_size(bytes as u64))
}
