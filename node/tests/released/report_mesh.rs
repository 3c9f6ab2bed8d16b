//! The reports about the whole mesh.

use std::collections::BTreeMap;

use zmesh_node::report::{
    Asked, Connection, Difference, Differences, Disk, Endpoint, Event, Events, Explain,
    ExplainNode, Hop, Kept, LastDrop, Latency, Member, Mesh, MeshNode, Node, Overview, Queue,
    Reach, ReachAttempt, RequestStep, RequestTrace, Requests, Service, SettingValue, Tasks, Topic,
    Topics, Trace,
};

use crate::any;

fn difference() {
    let _: String = any::<Difference>().setting;
    let _: Option<String> = any::<Difference>().prefix;
    let _: Option<String> = any::<Difference>().queue;
    let _: Vec<SettingValue> = any::<Difference>().values;
    let _: Option<String> = any::<Difference>().applies;
    let _: Option<u64> = any::<Difference>().ends_in_seconds;
    let _: String = any::<Difference>().text;
}

fn differences() {
    let _ = Differences {
        differences: any::<Vec<Difference>>(),
    };
}

fn event() {
    let _ = Event {
        event: any::<String>(),
        node: any::<String>(),
        seq: any::<u64>(),
        at_ms: any::<u64>(),
        subject: any::<String>(),
        text: any::<String>(),
        fields: any::<BTreeMap<String, String>>(),
    };
}

fn events() {
    let _ = Events {
        events: any::<Vec<Event>>(),
    };
}

fn explain() {
    let _ = Explain {
        topic: any::<String>(),
        key: any::<String>(),
        partition: any::<u16>(),
        owner: any::<String>(),
        why: any::<String>(),
        successors: any::<Vec<String>>(),
        view_hash: any::<String>(),
        nodes: any::<Vec<ExplainNode>>(),
    };
}

fn explain_node() {
    let _ = ExplainNode {
        name: any::<String>(),
        error: any::<Option<String>>(),
        owner: any::<String>(),
        order: any::<String>(),
        sends_to: any::<String>(),
        prefixes: any::<Vec<String>>(),
        subscribers: any::<u32>(),
        clients: any::<Vec<String>>(),
        queue_policy: any::<String>(),
        moving: any::<bool>(),
        undone_messages: any::<u64>(),
        last_drop: any::<Option<LastDrop>>(),
    };
}

fn hop() {
    let _ = Hop {
        node: any::<String>(),
        what: any::<String>(),
        at_us: any::<u64>(),
        to: any::<Vec<String>>(),
        clients: any::<u32>(),
    };
}

fn last_drop() {
    let _ = LastDrop {
        reason: any::<String>(),
        seconds_ago: any::<f64>(),
    };
}

fn latency() {
    let _ = Latency {
        bounds_us: any::<Vec<u64>>(),
        counts: any::<Vec<u64>>(),
    };
    let _: fn(&Latency, &Latency, f64) -> Option<u64> = Latency::quantile_us;
}

fn mesh() {
    let _ = Mesh {
        node: any::<String>(),
        cluster: any::<String>(),
        at_ms: any::<u64>(),
        members: any::<Vec<Member>>(),
        nodes: any::<Vec<MeshNode>>(),
        services: any::<Vec<Service>>(),
        queues: any::<Vec<Queue>>(),
        events: any::<Vec<Event>>(),
    };
}

fn mesh_node() {
    let _ = MeshNode {
        name: any::<String>(),
        error: any::<Option<String>>(),
        overview: any::<Option<Overview>>(),
    };
}

fn overview() {
    let _ = Overview {
        node: any::<Node>(),
        links_up: any::<u32>(),
        links_down: any::<Vec<String>>(),
        link_pending_bytes: any::<u64>(),
        queued_bytes: any::<u64>(),
        publishers_throttled: any::<u32>(),
        slow: any::<Vec<Connection>>(),
        topics: any::<Vec<Topic>>(),
        done: any::<Latency>(),
        requests: any::<Requests>(),
        tasks: any::<Tasks>(),
        kept: any::<Kept>(),
        disk: any::<Option<Disk>>(),
        endpoints: any::<Vec<Endpoint>>(),
        unlisted_endpoints: any::<u32>(),
        services: any::<Vec<Service>>(),
        asked: any::<Vec<Asked>>(),
        queues: any::<Vec<Queue>>(),
        events: any::<Vec<Event>>(),
    };
}

fn reach() {
    let _ = Reach {
        node: any::<String>(),
        attempts: any::<Vec<ReachAttempt>>(),
    };
}

fn reach_attempt() {
    let _ = ReachAttempt {
        peer: any::<String>(),
        port: any::<String>(),
        address: any::<String>(),
        error: any::<Option<String>>(),
        ms: any::<u64>(),
    };
}

fn request_step() {
    let _ = RequestStep {
        node: any::<String>(),
        what: any::<String>(),
        at_us: any::<u64>(),
        attempt: any::<u8>(),
        to: any::<String>(),
    };
}

fn request_trace() {
    let _ = RequestTrace {
        id: any::<String>(),
        steps: any::<Vec<RequestStep>>(),
        errors: any::<BTreeMap<String, String>>(),
    };
}

fn setting_value() {
    let _: String = any::<SettingValue>().value;
    let _: Vec<String> = any::<SettingValue>().nodes;
    let _: bool = any::<SettingValue>().absent;
}

fn topic() {
    let _ = Topic {
        topic: any::<String>(),
        partition: any::<u16>(),
        messages_per_second: any::<f64>(),
        bytes_per_second: any::<f64>(),
    };
}

fn topics() {
    let _ = Topics {
        topics: any::<Vec<Topic>>(),
    };
}

fn trace() {
    let _ = Trace {
        topic: any::<String>(),
        partition: any::<u16>(),
        id: any::<String>(),
        done: any::<bool>(),
        done_us: any::<Option<u64>>(),
        hops: any::<Vec<Hop>>(),
        errors: any::<BTreeMap<String, String>>(),
    };
}
