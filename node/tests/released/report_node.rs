//! The reports about one node.

use std::collections::BTreeMap;

use zmesh_node::report::{
    Amount, BackupNode, BackupPage, BackupPlan, Connection, Connections, Disk, Drain, DrainClient,
    DrainNode, Endpoint, Endpoints, Link, Links, Member, Members, Node, Owner, QueuePart, Ring,
    RingShare, Subscription, Subscriptions,
};

use crate::any;

fn amount() {
    let _ = Amount {
        messages: any::<u64>(),
        bytes: any::<u64>(),
    };
    let _: fn(&mut Amount, u64, usize) = Amount::add;
    let _: Amount = Amount::sum(any::<&[Amount]>());
}

fn backup_node() {
    let _: String = any::<BackupNode>().name;
    let _: u64 = any::<BackupNode>().size;
    let _: String = any::<BackupNode>().members_hash;
    let _: Vec<String> = any::<BackupNode>().missing;
    let _: Vec<String> = any::<BackupNode>().not_returned;
}

fn backup_page() {
    let _: String = any::<BackupPage>().rows;
    let _: Option<String> = any::<BackupPage>().next;
}

fn backup_plan() {
    let _: Vec<BackupNode> = any::<BackupPlan>().nodes;
}

fn connection() {
    let _ = Connection {
        id: any::<u64>(),
        peer: any::<String>(),
        socket_type: any::<String>(),
        endpoint: any::<Option<String>>(),
        zmtp: any::<String>(),
        protocol: any::<String>(),
        age_seconds: any::<f64>(),
        client: any::<Option<String>>(),
        encrypted: any::<bool>(),
        denied: any::<BTreeMap<String, u64>>(),
        denied_names: any::<BTreeMap<String, Vec<String>>>(),
        name: any::<Option<String>>(),
        delivers: any::<bool>(),
        subscriptions: any::<u32>(),
        taken_messages: any::<u64>(),
        delivered_messages: any::<u64>(),
        dropped_messages: any::<u64>(),
        dropped_bytes: any::<u64>(),
        dropped_by_reason: any::<BTreeMap<String, u64>>(),
        seconds_since_drop: any::<Option<f64>>(),
        queue_messages: any::<u64>(),
        queue_bytes: any::<u64>(),
        queue_policy: any::<String>(),
        full_for_seconds: any::<Option<f64>>(),
        queue: any::<Vec<QueuePart>>(),
        unwritten_messages: any::<u64>(),
        unwritten_bytes: any::<u64>(),
        undone_bytes: any::<u64>(),
        paused: any::<bool>(),
    };
}

fn connections() {
    let _ = Connections {
        connections: any::<Vec<Connection>>(),
        endpoints: any::<Vec<Endpoint>>(),
    };
}

fn disk() {
    let _: u64 = any::<Disk>().file_bytes;
    let _: Option<u64> = any::<Disk>().free_bytes;
    let _: f64 = any::<Disk>().syncing_for_seconds;
    let _: Option<String> = any::<Disk>().error;
    let _: u64 = any::<Disk>().failures_total;
    let _: u64 = any::<Disk>().set_aside_files;
}

fn drain() {
    let _ = Drain {
        node: any::<String>(),
        state: any::<String>(),
        waits_for: any::<String>(),
        seconds: any::<f64>(),
        timeout_seconds: any::<f64>(),
        dropped_messages: any::<BTreeMap<String, u64>>(),
        undone: any::<Amount>(),
        unacked: any::<Amount>(),
        queued: any::<Amount>(),
        requests: any::<u64>(),
        tasks: any::<u64>(),
        topics: any::<u64>(),
        unsynced: any::<bool>(),
        nodes: any::<Vec<DrainNode>>(),
        clients: any::<Vec<DrainClient>>(),
    };
}

fn drain_client() {
    let _ = DrainClient {
        peer: any::<String>(),
        socket_type: any::<String>(),
        queued: any::<Amount>(),
    };
}

fn drain_node() {
    let _ = DrainNode {
        name: any::<String>(),
        undone: any::<Amount>(),
        unacked: any::<Amount>(),
    };
}

fn endpoint() {
    let _ = Endpoint {
        role: any::<String>(),
        address: any::<String>(),
        socket: any::<Option<String>>(),
        name: any::<Option<String>>(),
        prefixes: any::<Vec<String>>(),
        failover: any::<bool>(),
        state: any::<String>(),
        state_seconds: any::<f64>(),
        connections: any::<u32>(),
        last_error: any::<Option<String>>(),
        last_error_seconds: any::<Option<f64>>(),
    };
    let _: [&str; 4] = Endpoint::STATES;
    let _: fn(&Endpoint) -> bool = Endpoint::is_down;
}

fn endpoints() {
    let _ = Endpoints {
        endpoints: any::<Vec<Endpoint>>(),
    };
}

fn link() {
    let _ = Link {
        peer: any::<String>(),
        state: any::<String>(),
        messages: any::<u64>(),
        bytes: any::<u64>(),
        pending_bytes: any::<u64>(),
        prefixes: any::<u32>(),
        sessions: any::<u64>(),
        rtt_us: any::<Option<u64>>(),
    };
}

fn links() {
    let _ = Links {
        links: any::<Vec<Link>>(),
    };
}

fn member() {
    let _ = Member {
        name: any::<String>(),
        state: any::<String>(),
        in_view: any::<bool>(),
        me: any::<bool>(),
        id: any::<String>(),
        epoch: any::<u64>(),
        incarnation: any::<u64>(),
        client: any::<String>(),
        gossip: any::<String>(),
        link: any::<String>(),
        zone: any::<String>(),
        weight: any::<u8>(),
        rtt_us: any::<Option<u64>>(),
        lag_ms: any::<u64>(),
        partitions: any::<u32>(),
    };
}

fn members() {
    let _ = Members {
        members: any::<Vec<Member>>(),
        view_hash: any::<String>(),
    };
}

fn node() {
    let _ = Node {
        name: any::<String>(),
        cluster: any::<String>(),
        version: any::<String>(),
        state: any::<String>(),
        encryption: any::<String>(),
        uptime_seconds: any::<f64>(),
        client: any::<String>(),
        gossip: any::<String>(),
        link: any::<String>(),
        view_hash: any::<String>(),
        view_size: any::<u32>(),
        partitions: any::<u32>(),
        connections: any::<u32>(),
        subscriptions: any::<u32>(),
        taken_messages: any::<u64>(),
        taken_bytes: any::<u64>(),
        forwarded_messages: any::<u64>(),
        delivered_messages: any::<u64>(),
        delivered_bytes: any::<u64>(),
        dropped_messages: any::<BTreeMap<String, u64>>(),
        closed_connections: any::<BTreeMap<String, u64>>(),
        undone_bytes: any::<u64>(),
        silent_seeds: any::<Vec<String>>(),
    };
}

fn owner() {
    let _ = Owner {
        topic: any::<String>(),
        partition: any::<u16>(),
        owner: any::<String>(),
        successors: any::<Vec<String>>(),
    };
}

fn queue_part() {
    let _ = QueuePart {
        prefix: any::<String>(),
        policy: any::<String>(),
        limit_bytes: any::<u64>(),
        messages: any::<u64>(),
        bytes: any::<u64>(),
        dropped_messages: any::<u64>(),
        dropped_bytes: any::<u64>(),
        seconds_since_drop: any::<Option<f64>>(),
        full_for_seconds: any::<Option<f64>>(),
    };
}

fn ring() {
    let _ = Ring {
        partitions: any::<u32>(),
        view_hash: any::<String>(),
        owners: any::<Vec<RingShare>>(),
    };
}

fn ring_share() {
    let _ = RingShare {
        name: any::<String>(),
        partitions: any::<u32>(),
        share: any::<f64>(),
        weight: any::<u8>(),
    };
}

fn subscription() {
    let _ = Subscription {
        prefix: any::<String>(),
        connections: any::<u32>(),
        ready: any::<bool>(),
    };
}

fn subscriptions() {
    let _ = Subscriptions {
        subscriptions: any::<Vec<Subscription>>(),
    };
}
