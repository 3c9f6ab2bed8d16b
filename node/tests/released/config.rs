//! The module `config`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use zmesh_node::config::units::{parse_duration, parse_size, show_duration, show_size};
use zmesh_node::config::{
    ANY_CLIENT, ClientRule, Config, ConfigError, Endpoint, EndpointAddress, Limits,
    LinkCompression, MAX_DEADLINE, MAX_ENDPOINT_CREDIT, MAX_ENDPOINTS, MAX_KEEP, MAX_RULES,
    MAX_TASK_TIME, PlainClients, QueueConfig, QueuePolicy, QueueRule, Right, Role, RuleSubject,
    Security, ServiceRule, SocketType, Tls, TopicOrder, TopicRule, WorkQueueRule,
};
use zmesh_node::keys::{KeyPair, PublicKey};

use crate::any;

fn client_rule() {
    let _ = ClientRule {
        name: any::<String>(),
        publish: any::<Option<Vec<String>>>(),
        subscribe: any::<Option<Vec<String>>>(),
        request: any::<Option<Vec<String>>>(),
        serve: any::<Option<Vec<String>>>(),
        push: any::<Option<Vec<String>>>(),
        work: any::<Option<Vec<String>>>(),
    };
    let _: ClientRule = ClientRule::ANY;
    let _: fn(&str) -> ClientRule = ClientRule::nothing;
    let _: fn(&ClientRule, Right) -> Option<&[String]> = ClientRule::prefixes;
    let _: fn(&ClientRule, Right, &[u8]) -> bool = ClientRule::allows;
    let _: fn(&ClientRule, &[u8]) -> Vec<Vec<u8>> = ClientRule::narrowed;
    let _: fn(&ClientRule, &ClientRule) -> bool = ClientRule::differs_for_workers;
}

fn config() {
    let _ = Config {
        name: any::<String>(),
        cluster: any::<String>(),
        bind: any::<IpAddr>(),
        port: any::<u16>(),
        gossip_port: any::<Option<u16>>(),
        link_port: any::<Option<u16>>(),
        advertise: any::<Option<String>>(),
        advertise_ports: any::<Option<[u16; 3]>>(),
        http_hosts: any::<Vec<String>>(),
        seeds: any::<Vec<String>>(),
        join_timeout: any::<Duration>(),
        weight: any::<u8>(),
        zone: any::<String>(),
        data_dir: any::<Option<PathBuf>>(),
        limits: any::<Limits>(),
        memory_limit: any::<Option<usize>>(),
        queue: any::<QueueConfig>(),
        queue_rules: any::<Vec<QueueRule>>(),
        topic_rules: any::<Vec<TopicRule>>(),
        service_rules: any::<Vec<ServiceRule>>(),
        work_queue_rules: any::<Vec<WorkQueueRule>>(),
        endpoints: any::<Vec<Endpoint>>(),
        security: any::<Security>(),
        drain_timeout: any::<Duration>(),
        link_compression: any::<LinkCompression>(),
    };
    let _: fn(String) -> Config = Config::named;
    let _: fn(&Config) -> Result<(), ConfigError> = Config::check;
    let _: fn(&mut Config, usize) = Config::fit_to_memory;
    let _: fn(&Config, &ClientRule) -> bool = Config::is_endpoint_rule;
}

fn config_error() {
    let _ = ConfigError {
        setting: any::<&'static str>(),
        problem: any::<String>(),
    };
}

fn endpoint() {
    let _ = Endpoint {
        role: any::<Role>(),
        address: any::<EndpointAddress>(),
        socket: any::<Option<SocketType>>(),
        topic: any::<Option<String>>(),
        service: any::<Option<String>>(),
        queue: any::<Option<String>>(),
        prefixes: any::<Vec<String>>(),
        credit: any::<Option<u32>>(),
        errors: any::<bool>(),
        failover: any::<bool>(),
        mode: any::<Option<u32>>(),
        server_key: any::<Option<PublicKey>>(),
        key: any::<Option<KeyPair>>(),
        client: any::<Option<String>>(),
    };
    let _: fn(Role, EndpointAddress) -> Endpoint = Endpoint::new;
    let _: fn(&Endpoint) -> Option<&str> = Endpoint::name;
    let _: fn(&Endpoint) -> Option<String> = Endpoint::problem;
}

fn endpoint_address() {
    match any() {
        EndpointAddress::Tcp { host: _, port: _ } | EndpointAddress::Ipc(_) => {}
    }
    let _: fn(&EndpointAddress) -> bool = EndpointAddress::is_local;
}

fn limits() {
    let _ = Limits {
        max_message_bytes: any::<usize>(),
        max_frames: any::<usize>(),
        max_connections: any::<usize>(),
        max_subscriptions: any::<usize>(),
        handshake_timeout: any::<Duration>(),
        connection_budget_bytes: any::<usize>(),
        node_budget_bytes: any::<usize>(),
        queue_budget_bytes: any::<usize>(),
        kept_bytes: any::<usize>(),
        tasks_budget_bytes: any::<usize>(),
    };
}

fn link_compression() {
    match any() {
        LinkCompression::Auto | LinkCompression::On | LinkCompression::Off => {}
    }
    let _: [(&str, LinkCompression); 3] = LinkCompression::ALL;
}

fn plain_clients() {
    match any() {
        PlainClients::Refuse | PlainClients::Loopback | PlainClients::Allow => {}
    }
    let _: [(&str, PlainClients); 3] = PlainClients::ALL;
}

fn queue_config() {
    let _ = QueueConfig {
        bytes: any::<usize>(),
        policy: any::<QueuePolicy>(),
    };
}

fn queue_policy() {
    match any() {
        QueuePolicy::DropNewest
        | QueuePolicy::DropOldest
        | QueuePolicy::Disconnect
        | QueuePolicy::Block => {}
    }
    let _: [(&str, QueuePolicy); 4] = QueuePolicy::ALL;
    let _: fn(QueuePolicy) -> &'static str = QueuePolicy::name;
}

fn queue_rule() {
    let _ = QueueRule {
        prefix: any::<String>(),
        policy: any::<QueuePolicy>(),
        bytes: any::<Option<usize>>(),
    };
    let _: fn(&QueueRule) -> Option<String> = QueueRule::problem;
}

fn right() {
    match any() {
        Right::Publish
        | Right::Subscribe
        | Right::Request
        | Right::Serve
        | Right::Push
        | Right::Work => {}
    }
    let _: [Right; 6] = Right::ALL;
    let _: fn(Right) -> &'static str = Right::name;
    let _: fn(Right, &[u8]) -> String = Right::denial;
}

fn role() {
    match any() {
        Role::Bind | Role::Connect => {}
    }
    let _: fn(Role) -> &'static str = Role::name;
}

fn rule_subject() {
    match any() {
        RuleSubject::Name(_) | RuleSubject::Prefix(_) | RuleSubject::Group(_) => {}
    }
    let _: fn(&'static str) -> RuleSubject<'static> = RuleSubject::of;
    let _: fn(RuleSubject<'static>) -> String = RuleSubject::rule_name;
    let _: fn(RuleSubject<'static>) -> (&'static str, &'static str) = RuleSubject::setting;
    let _: fn(RuleSubject<'static>) -> Option<&'static str> = RuleSubject::problem;
}

fn security() {
    let _ = Security {
        keys: any::<Vec<KeyPair>>(),
        clients: any::<Option<BTreeMap<PublicKey, String>>>(),
        plain_clients: any::<Option<PlainClients>>(),
        plain_nodes: any::<bool>(),
        rules: any::<Vec<ClientRule>>(),
        http_token: any::<Option<String>>(),
        http_origins: any::<Vec<String>>(),
        tls: any::<Option<Tls>>(),
    };
}

fn service_rule() {
    let _ = ServiceRule {
        name: any::<String>(),
        deadline: any::<Duration>(),
        in_flight: any::<u32>(),
        idempotent: any::<bool>(),
        breaker: any::<u32>(),
        rep_port: any::<Option<u16>>(),
    };
    let _: fn(String) -> ServiceRule = ServiceRule::named;
    let _: fn(&ServiceRule) -> Option<String> = ServiceRule::problem;
}

fn socket_type() {
    match any() {
        SocketType::Pub
        | SocketType::XPub
        | SocketType::Sub
        | SocketType::XSub
        | SocketType::Req
        | SocketType::Dealer
        | SocketType::Rep
        | SocketType::Router
        | SocketType::Push
        | SocketType::Pull => {}
    }
    let _: [(&str, SocketType); 10] = SocketType::ALL;
    let _: fn(SocketType) -> &'static str = SocketType::name;
    let _: fn(&str) -> Option<SocketType> = SocketType::named;
}

fn tls() {
    let _: fn(&str, &str) -> Result<Tls, ConfigError> = Tls::from_pem;
    let _ = Tls::provider();
}

fn topic_order() {
    match any() {
        TopicOrder::Publisher | TopicOrder::Topic => {}
    }
    let _: [(&str, TopicOrder); 2] = TopicOrder::ALL;
    let _: fn(TopicOrder) -> &'static str = TopicOrder::name;
}

fn topic_rule() {
    let _ = TopicRule {
        prefix: any::<String>(),
        order: any::<TopicOrder>(),
        keep: any::<u32>(),
        keep_for: any::<Option<Duration>>(),
    };
    let _: fn(&str) -> TopicRule = TopicRule::new;
    let _: fn(&TopicRule) -> Option<String> = TopicRule::problem;
}

fn work_queue_rule() {
    let _ = WorkQueueRule {
        name: any::<String>(),
        time: any::<Duration>(),
        attempts: any::<u8>(),
        tasks: any::<Option<usize>>(),
        bytes: any::<Option<usize>>(),
        pull_port: any::<Option<u16>>(),
    };
    let _: fn(String) -> WorkQueueRule = WorkQueueRule::named;
    let _: fn(&WorkQueueRule) -> Option<String> = WorkQueueRule::problem;
}

fn others() {
    let _: &str = ANY_CLIENT;
    let _: Duration = MAX_DEADLINE;
    let _: usize = MAX_ENDPOINTS;
    let _: u32 = MAX_ENDPOINT_CREDIT;
    let _: u32 = MAX_KEEP;
    let _: usize = MAX_RULES;
    let _: Duration = MAX_TASK_TIME;
    let _: fn(&str) -> Result<u64, String> = parse_size;
    let _: fn(&str) -> Result<Duration, String> = parse_duration;
    let _: fn(u64) -> String = show_size;
    let _: fn(Duration) -> String = show_duration;
}
