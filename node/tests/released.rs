//! Programs that are written against the releases. They must keep compiling without a change.

/// These name every documented field, variant and function. If one fails to compile, undo the
/// change of the released type: CONTRIBUTING.md says where new fields belong.
#[allow(dead_code, clippy::type_complexity, reason = "it only has to compile")]
mod released {
    mod config;
    mod following;
    mod gossip;
    mod keys;
    mod new_types;
    mod node;
    mod partition;
    mod paths;
    mod report_mesh;
    mod report_node;
    mod report_patterns;
}

use std::io::{Read, Write};
use std::net::TcpStream;

use zmesh_gossip::NodeId;
use zmesh_node::config::TopicRule;
use zmesh_node::keys::{KeyPair, public_key};
use zmesh_node::{Config, Reload, report, start};
use zmesh_partition::{Member, Partition, Table};

/// A value of any type, for code that never runs.
fn any<T>() -> T {
    unreachable!("it only has to compile")
}

#[test]
fn a_program_starts_a_node_with_a_key() {
    let key = KeyPair::generate();
    assert_eq!(KeyPair::parse(&key.secret_file()).unwrap(), key);
    public_key(&key.public_file()).unwrap();
    let mut config = Config::named("embedded");
    config.port = 0;
    config.security.keys.push(key);
    config.topic_rules.push(TopicRule::new("STOCK."));
    let id = NodeId::new(&config.cluster, &config.name).0;
    let table = Table::new(&[Member { id, weight: 1 }]);
    assert_eq!(table.owner(Partition::of_topic(b"STOCK.A")), Some(id));

    let node = start(config, || 0).unwrap();
    assert!(node.wait_ready().unwrap());
    node.stop_handle().stop();
    node.wait().unwrap();
}

#[test]
fn a_program_reloads_a_node_and_reads_its_report() {
    let mut config = Box::new(Config::named("embedded"));
    config.port = 0;
    let node = start(*config.clone(), || 0).unwrap();
    assert!(node.wait_ready().unwrap());
    config.limits.kept_bytes = 1 << 20;
    let changes = "kept-size".into();
    node.reload_handle()
        .reload(Reload::Changed { config, changes });

    let mut stream = TcpStream::connect(node.client()).unwrap();
    let request = b"GET /api/v1/mesh HTTP/1.0\r\nHost: localhost\r\n\r\n";
    stream.write_all(request).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (_, json) = answer.split_once("\r\n\r\n").unwrap();
    let mesh: report::Mesh = serde_json::from_str(json).unwrap();
    let overview = mesh.nodes[0].overview.as_ref().unwrap();
    assert_eq!(overview.kept.limit_bytes, 1 << 20);

    node.stop_handle().stop();
    node.wait().unwrap();
}
