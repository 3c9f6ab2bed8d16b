//! The data of a mesh of any size, for tests of the console.

use zmesh_node::report::current as report;

/// The data of a mesh with this number of nodes, in the format that a node sends.
pub(crate) fn made_up(count: u32) -> report::Mesh {
    let members = (0..count).map(|number| report::Member {
        name: name(number),
        id: format!("{number:032x}"),
        state: if number == 60 { "suspect" } else { "alive" }.into(),
        in_view: true,
        zone: format!("z{}", number % 2),
        me: number == 0,
        partitions: 16384 / count,
        rtt_us: (number > 0).then_some(300 + 7 * u64::from(number)),
        ..report::Member::default()
    });
    let nodes = (0..count).map(|number| report::MeshNode {
        name: name(number),
        error: (number == 60).then(|| "no answer within 2 s".into()),
        overview: (number != 60).then(|| report::Overview {
            node: report::Node {
                name: name(number),
                state: "ready".into(),
                view_hash: if number == 7 { "bad0" } else { "900d" }.repeat(4),
                ..report::Node::default()
            },
            links_up: count.saturating_sub(2),
            links_down: vec![name(60)],
            links_slow: vec![name(1)],
            endpoints: vec![endpoint(number == 1)],
            ..report::Overview::default()
        }),
    });
    let event = |number: u32| report::Event {
        event: "member.suspected".into(),
        node: name(number),
        seq: 1,
        at_ms: 1_700_000_000_000 + u64::from(number),
        subject: name(60),
        ..report::Event::default()
    };
    let services = (0..count).map(|number| report::Service {
        name: format!("service{number}"),
        owner: name(number),
        staff: staff(20.min(number)),
        failed_per_second: f64::from(number % 10),
        ..report::Service::default()
    });
    let queues = (0..count).map(|number| report::Queue {
        name: format!("queue{number}"),
        owner: name(number),
        staff: staff(20.min(number)),
        ready: number.into(),
        dead: number.into(),
        copy: Some(name(0)),
        uncopied_for_seconds: Some(number.into()),
        ..report::Queue::default()
    });
    report::Mesh {
        findings: None,
        mutes: Vec::new(),
        node: name(0),
        cluster: "large".into(),
        at_ms: 1_700_000_000_000,
        members: members.collect(),
        nodes: nodes.collect(),
        services: services.collect(),
        queues: queues.collect(),
        events: [1, 2, 3].map(event).into(),
        differences: Vec::new(),
        edges: Default::default(),
    }
}

fn name(number: u32) -> String {
    format!("node{number:03}")
}

fn staff(workers: u32) -> report::WorkerTotals {
    report::WorkerTotals {
        workers: workers.into(),
        at: (0..workers).map(|number| (name(number), 1)).collect(),
        ..report::WorkerTotals::default()
    }
}

fn endpoint(is_down: bool) -> report::Endpoint {
    report::Endpoint {
        role: "connect".into(),
        address: "tcp://feed:1".into(),
        socket: Some("PUB".into()),
        state: if is_down { "down" } else { "standby" }.into(),
        last_error: is_down.then(|| "connection refused".into()),
        last_error_seconds: is_down.then_some(2.0),
        ..report::Endpoint::default()
    }
}
