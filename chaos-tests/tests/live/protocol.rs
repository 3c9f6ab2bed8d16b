//! Compares the examples of docs/design/protocol.md with the real messages of nodes, byte for byte.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use chaos_tests::live::raw::frame;
use chaos_tests::root;
use zmesh_core::mesh::Instance;
use zmesh_core::wire::pubsub::Message;
use zmesh_core::wire::{self, Batch, MessageSeq, PartitionId, StreamId};
use zmesh_gossip::{
    Body, Config, Gossip, Header, Me, NodeId, Output, PROTOCOL_VERSION, Packet, decode, encode,
};

#[test]
fn documented_messages_match_their_bytes() {
    let text = fs::read_to_string(root().join("docs/design/protocol.md")).unwrap();
    let (_, below) = text.split_once("## Byte by byte").expect("its heading");
    let (table, _) = below.split_once("\n#").expect("the next heading");
    let rows = table
        .lines()
        .filter(|line| line.starts_with("| ") && line.contains("`["));
    let rows: Vec<Vec<&str>> = rows.map(|row| row.split('`').collect()).collect();
    assert!(!rows.is_empty());
    for row in rows {
        let [.., message, _, bytes, _] = &row[..] else {
            panic!("a message and its bytes: {row:?}")
        };
        let frames: Vec<String> = serde_json::from_str(message).unwrap();
        let last = frames.len() - 1;
        let all = frames.iter().enumerate();
        let all = all.flat_map(|(at, it)| frame(it.as_bytes(), at < last));
        let right: Vec<String> = all.map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(*bytes, right.join(" "), "{message}");
    }
}

#[test]
fn the_deliver_in_the_document_is_the_one_on_the_wire() {
    let header = wire::Header {
        stream: StreamId::ordered(PartitionId::of_topic(b"STOCK.AAPL")),
        publisher: 4,
        first: MessageSeq::new(41),
        count: 2,
        messages: 1,
        length: 19,
    };
    let body = Bytes::from_static(b"\x01\x0aSTOCK.AAPL\x00\x05187.3");
    let batch = Batch::received(Instance(0x0123_4567_89ab_cdef), vec![header], body);
    let mut sent = Vec::new();
    wire::encode(&Message::Deliver(batch, Default::default()), |part| {
        sent.extend(part)
    });
    assert_eq!(hex(&sent), example("Example: a Deliver"));
}

#[test]
fn the_ping_in_the_document_is_the_one_on_the_wire() {
    let Packet {
        header, records, ..
    } = answer_of_a_node_alone();
    let ping = Packet {
        version: PROTOCOL_VERSION,
        header,
        body: Body::Ping {
            seq: 300,
            target: NodeId::new("zmesh", "b"),
            nonce: 251,
        },
        records,
    };
    assert_eq!(hex(&encode(&ping)), example("Example: a Ping"));
}

#[test]
fn the_document_is_about_the_versions_that_nodes_speak() {
    let document = fs::read_to_string(root().join("docs/design/protocol.md")).unwrap();
    let words: Vec<&str> = document.split_whitespace().collect();
    let links = wire::PROTOCOL;
    let versions =
        format!("version {PROTOCOL_VERSION} of gossip packets, version {links} of links.");
    assert!(words.join(" ").contains(&versions), "{versions}");
}

/// The answer of a single ready node `a` to the join of `b`. Its header and record have real
/// hashes.
fn answer_of_a_node_alone() -> Packet {
    let me = Me {
        cluster: "zmesh".into(),
        name: "a".into(),
        epoch: 1_700_000_000_000,
        nonce: 0x0123_4567_89ab_cdef,
        client: "127.0.0.1:5555".into(),
        gossip: "127.0.0.1:5556".into(),
        link: "127.0.0.1:5557".into(),
        zone: String::new(),
        weight: 1,
        versions: (wire::OLDEST, wire::PROTOCOL),
    };
    let mut gossip = Gossip::new(Config::local(), me, Vec::new(), 1, Duration::ZERO).unwrap();
    gossip.handle_timeout(Duration::ZERO);
    gossip.set_ready(Duration::ZERO);
    let mut now = Duration::ZERO;
    while gossip.view_hash() == 0 {
        now = gossip.next_deadline();
        gossip.handle_timeout(now);
    }
    gossip.handle_packet(&encode(&join_of_b()), now);
    let sent = std::iter::from_fn(|| gossip.poll_output()).find_map(|output| match output {
        Output::Send { packet, .. } => Some(packet),
        _ => None,
    });
    decode(&sent.unwrap()).unwrap()
}

fn join_of_b() -> Packet {
    Packet {
        version: PROTOCOL_VERSION,
        header: Header {
            cluster: 0,
            from: NodeId::new("zmesh", "b"),
            epoch: 0,
            nonce: 251,
            incarnation: 0,
            address: "127.0.0.1:5566".into(),
            digest: 0,
            view: 0,
        },
        body: Body::Join {
            via: "127.0.0.1:5556".into(),
            name: "b".into(),
            cluster: "zmesh".into(),
            partitions: 16384,
        },
        records: Vec::new(),
    }
}

/// The bytes of an example: the text before `;` in each line of the first block after its heading.
fn example(heading: &str) -> String {
    let document = fs::read_to_string(root().join("docs/design/protocol.md")).unwrap();
    let (_, below) = document.split_once(heading).unwrap();
    let block = below.split("```").nth(1).unwrap();
    let bytes = block.lines().filter_map(|line| line.split(';').next());
    bytes.flat_map(str::split_whitespace).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
