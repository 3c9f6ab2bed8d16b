//! Functions for messages, frames and rings.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_core::mesh::{Instance, Peer, Ring, Topology};
use zmesh_core::settings::{QueueConfig, QueuePolicy};
use zmesh_core::wire::{self, Carried, PROTOCOL};
use zmesh_core::{core, pubsub, queues, services};
use zmesh_partition::{Member, Table};
use zmesh_zmtp::frames::{self, FrameLimits, Item, Span, frames, item_at};

pub(crate) const FRAMES: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 16,
};

thread_local! {
    /// A cache of rings, because computing one takes longer than everything else in a run.
    static RINGS: RefCell<HashMap<BTreeSet<u64>, Arc<Ring>>> = RefCell::default();
}

/// Maximum number of cached rings.
const MOST_RINGS: usize = 1000;

/// The ring of these nodes, from the cache.
pub(crate) fn ring(nodes: &BTreeSet<u64>) -> Arc<Ring> {
    RINGS.with_borrow_mut(|rings| {
        if rings.len() >= MOST_RINGS {
            rings.clear();
        }
        let known = rings.entry(nodes.clone());
        Arc::clone(known.or_insert_with(|| new_ring(nodes)))
    })
}

/// The ring of these nodes, as a new value each time.
pub(crate) fn new_ring(nodes: &BTreeSet<u64>) -> Arc<Ring> {
    let id = |node: u64| {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&node.to_le_bytes());
        id
    };
    let members: Vec<Member> = nodes
        .iter()
        .map(|node| Member {
            id: id(*node),
            weight: 1,
        })
        .collect();
    let instances: HashMap<_, _> = nodes.iter().map(|it| (id(*it), Instance(*it))).collect();
    Arc::new(Ring::new(Table::new(&members), instances))
}

/// The view of a node in which these nodes are alive, and these the members of the ring.
pub(crate) fn topology(me: u64, here: &BTreeSet<u64>, members: &BTreeSet<u64>) -> Topology {
    let record = |node: u64| Bytes::copy_from_slice(&node.to_le_bytes());
    let peers = here.iter().filter(|it| **it != me).map(|it| Peer {
        instance: Instance(*it),
        record: record(*it),
    });
    Topology {
        record: record(me),
        peers: peers.collect(),
        dead: HashSet::new(),
        left: HashSet::new(),
        ring: ring(members),
    }
}

/// A message of these frames.
pub(crate) fn message(parts: &[&[u8]]) -> Bytes {
    frames::message(parts).into()
}

/// The positions of all messages in a buffer.
pub(crate) fn spans(bytes: &[u8]) -> Vec<Span> {
    let (mut all, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        let Ok(Item::Message(span)) = item_at(bytes, at, FRAMES) else {
            panic!("not whole messages: {bytes:?}");
        };
        at = span.end as usize;
        all.push(span);
    }
    all
}

/// The frames of all messages in a buffer.
pub(crate) fn messages(bytes: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let bodies = |span: &Span| frames(bytes, span.range()).map(|(_, body)| bytes[body].to_vec());
    spans(bytes).iter().map(|it| bodies(it).collect()).collect()
}

/// The frames of a message that contains only text.
pub(crate) fn texts<'a>(bytes: &'a [u8], span: &Span) -> Vec<&'a str> {
    let text = |body| std::str::from_utf8(&bytes[body]).expect("sent as text");
    frames(bytes, span.range())
        .map(|(_, body)| text(body))
        .collect()
}

/// Whether this is a request for kept messages.
pub(crate) fn is_fetch(message: &Carried) -> bool {
    matches!(message, Carried::Values(wire::values::Message::Fetch(_)))
}

/// A message without effect. It replaces a dropped one, so that the session has no gap.
pub(crate) fn nothing() -> Carried {
    let records = Vec::new();
    Carried::PubSub(wire::pubsub::Message::Done { records })
}

/// Limits of a core that no test reaches.
pub(crate) fn wide_limits() -> core::Limits {
    let router = pubsub::Limits {
        frames: FRAMES,
        connection_budget: 1 << 20,
        node_budget: 1 << 20,
        subscriptions: 100,
        queue: QueueConfig {
            bytes: 1 << 20,
            policy: QueuePolicy::DropNewest,
        },
        queue_budget: 1 << 20,
    };
    core::Limits {
        router,
        queues: queues::Limits::default(),
        services: services::Limits::default(),
    }
}

/// Rules that keep these limits, and change nothing.
pub(crate) fn plain_rules(limits: &core::Limits) -> core::Rules<'static> {
    core::Rules {
        queue: limits.router.queue,
        queue_budget: limits.router.queue_budget,
        queue_rules: &[],
        topics: &[],
        kept_size: 1 << 20,
        services: &[],
        queues: &[],
    }
}

/// The position of the only message in a buffer.
pub(crate) fn span(chunk: &Bytes) -> Span {
    match item_at(chunk, 0, FRAMES) {
        Ok(Item::Message(span)) => span,
        other => panic!("not a whole message: {other:?}"),
    }
}

/// The record of a node that is ready.
pub(crate) fn member(node: u64) -> zmesh_gossip::Member {
    let address = format!("host:{node}");
    zmesh_gossip::Member {
        id: zmesh_gossip::NodeId([node as u8; 16]),
        name: format!("n{node}"),
        epoch: 1,
        nonce: node,
        incarnation: 0,
        state: zmesh_gossip::State::Alive,
        client: address.clone(),
        gossip: address.clone(),
        link: address,
        zone: String::new(),
        weight: 1,
        ready: true,
        leaving: false,
        accusers: BTreeSet::new(),
        age: std::time::Duration::ZERO,
        versions: (wire::OLDEST, PROTOCOL),
        fields: std::collections::BTreeMap::new(),
    }
}
