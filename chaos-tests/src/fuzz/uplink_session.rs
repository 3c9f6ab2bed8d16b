//! A hub and an edge, whose line breaks and changes packets in both directions. Neither may panic
//! or loop. While no packet was changed, each task of the edge must enter the hub's queue once.
//! At both sides, clients send valid and invalid commands of every kind.

mod commands;

use bytes::Bytes;
use zmesh_core::core::{ClientKind, ClientMessages, Core, EdgeSettings, Input, Limits, Rules};
use zmesh_core::mesh::{ClientId, Instance, Time, Topology};
use zmesh_core::output::Output;
use zmesh_core::pubsub;
use zmesh_core::settings::{QueueConfig, TopicRule};
use zmesh_node::zmtp::frames::{Item, Span, WIDEST, item_at, message};

use super::router::{FRAMES, START, ring};
use super::script::Script;

const STEPS: usize = 40;
const STEP: Time = Time::from_millis(500);
const MOST_OUTPUTS: usize = 10_000;

const DEALER: ClientId = ClientId(1);
const SUBSCRIBER: ClientId = ClientId(2);
const PULLER: ClientId = ClientId(3);
/// This DEALER socket sends any command.
const ERRATIC: ClientId = ClientId(4);

/// The first one pushes the tasks that are counted.
const COMMANDS: [&str; 10] = [
    "push ID counted <task>",
    "push ID jobs task",
    "work jobs 2",
    "publish ID t message",
    "publish ID v value",
    "publish ID v ",
    "get v",
    "serve echo 1",
    "request ID echo question",
    "subscribe t group 2",
];

struct Side {
    core: Core,
    now: Time,
    uplink: ClientId,
    must_close: bool,
    /// The id of the last task or request for the erratic client.
    job: Vec<u8>,
}

/// Runs a script.
pub fn run(bytes: &[u8]) {
    zmesh_core::invariants::enable();

    let (mut script, mut sides) = (Script::new(bytes), [0, 1].map(Side::new));
    let (mut pushed, mut is_damaged) = (0, false);
    for id in 0..STEPS {
        if script.is_over() {
            break;
        }
        let (what, at) = (script.below(COMMANDS.len() + 7), script.below(2));
        match what.checked_sub(COMMANDS.len()) {
            None => {
                let command = format!("$zmesh.{}", COMMANDS[what].replace("ID", &id.to_string()));
                sides[at].send(
                    DEALER,
                    &Vec::from_iter(command.split(' ').map(str::as_bytes)),
                );
                pushed += usize::from(what == 0);
            }
            Some(0) => exchange(&mut sides),
            Some(1) => sides.iter_mut().for_each(Side::connect),
            Some(2) => _ = carry(&mut sides, at, &mut Script::new(&[])),
            Some(3) => is_damaged |= carry(&mut sides, at, &mut script),
            Some(4) => {
                let frames = commands::command(&mut script, id, &sides[at].job);
                is_damaged |= frames.iter().any(|frame| frame == b"counted");
                sides[at].send(ERRATIC, &Vec::from_iter(frames.iter().map(Vec::as_slice)));
                sides[at].read_jobs();
            }
            Some(5) => sides[at].subscribe(&commands::prefix(&mut script)),
            Some(_) => {
                let prefix = commands::prefix(&mut script);
                sides[at].handle(Input::Unsubscribe(SUBSCRIBER, &prefix));
            }
        }
    }
    (0..16).for_each(|_| exchange(&mut sides));
    let [hub, _] = &mut sides;
    hub.handle(Input::ClientOpened(
        PULLER,
        ClientKind::Puller("counted".into()),
    ));
    let tasks = hub.read(PULLER).concat();
    let entered = tasks.windows(6).filter(|it| it == b"<task>").count();
    assert!(is_damaged || entered == pushed, "{entered} of {pushed}");
}

/// Each command at each side, with a place for damage in its packets.
pub fn examples() -> Vec<Vec<u8>> {
    let count = COMMANDS.len() as u8;
    let script = |it: u8| {
        let (command, at) = (it / 2, it % 2);
        let start = [[count, 0].repeat(8), vec![2, 1 - at, 7, 1 - at, count, 0]].concat();
        [
            start,
            vec![command, at, count + 3, at, 2, 12, 1, count + 1, 0],
        ]
        .concat()
    };
    let resent = [
        [count, 0].repeat(8),
        vec![0, 1, count + 2, 1, count + 1, 0, 0, 1],
    ]
    .concat();
    let scripts = (0..2 * count).map(script).chain([resent]);
    scripts.chain(erratic_examples()).collect()
}

/// Each command and each subscription at each side, while the erratic client holds a task.
fn erratic_examples() -> Vec<Vec<u8>> {
    let count = COMMANDS.len() as u8;
    let wait = [count, 0].repeat(6);
    let mut examples = Vec::new();
    for at in 0..2 {
        let send = |template: usize| [count + 4, at, template as u8, 0, 0];
        let work = send(16);
        let start = [&wait[..], &work, &[1, 1 - at], &wait].concat();
        for template in 0..commands::TEMPLATES.len() {
            examples.push([&start[..], &send(template)].concat());
        }
        for prefix in 0..commands::PREFIXES.len() {
            examples.push([&start[..], &[count + 5, at, prefix as u8, 0]].concat());
        }
    }
    examples
}

fn exchange(sides: &mut [Side; 2]) {
    for from in [1, 0] {
        sides[from].now += STEP;
        sides[from].handle(Input::Timeout);
        for client in [DEALER, SUBSCRIBER] {
            sides[from].read(client);
        }
        sides[from].read_jobs();
        carry(sides, from, &mut Script::new(&[]));
    }
    if sides.iter().any(|it| it.must_close) {
        sides.iter_mut().for_each(Side::connect);
    }
}

/// Returns whether the script has changed a packet.
fn carry(sides: &mut [Side; 2], from: usize, script: &mut Script) -> bool {
    let (uplink, mut is_damaged) = (sides[from].uplink, false);
    for frame in sides[from].read(uplink) {
        let (mut packet, length) = (span(&frame).topic(&frame).to_vec(), script.below(8));
        is_damaged |= Script::new(script.bytes(length)).damage(&mut packet);
        sides[1 - from].send(uplink, &[&packet]);
    }
    is_damaged
}

fn span(chunk: &[u8]) -> Span {
    match item_at(chunk, 0, WIDEST) {
        Ok(Item::Message(span)) => span,
        other => panic!("not a whole message: {other:?}"),
    }
}

impl Side {
    /// The hub has the number 0, and the edge 1.
    fn new(number: u64) -> Self {
        let (queue, budget) = (QueueConfig::default(), 1 << 20);
        let router = pubsub::Limits {
            frames: FRAMES,
            connection_budget: budget,
            node_budget: budget,
            subscriptions: 30,
            queue,
            queue_budget: budget,
        };
        let limits = Limits {
            router,
            queues: Default::default(),
            services: Default::default(),
        };
        let mut core = Core::new(Instance(number + 1), limits, START);
        core.configure_edges(EdgeSettings {
            local: (number == 1).then(Default::default),
            name: "n".into(),
            version: "1".into(),
            limits: FRAMES,
            budget,
            refuses_overflow: false,
            compresses: Some(true),
        });
        let mut side = Self {
            core,
            now: START,
            uplink: ClientId(10),
            must_close: false,
            job: Vec::new(),
        };
        let topics = &[TopicRule {
            keep: 2,
            ..TopicRule::new("v")
        }];
        side.handle(Input::Rules(Rules {
            queue,
            queue_budget: budget,
            queue_rules: &[],
            topics,
            kept_size: budget,
            services: &[],
            queues: &[],
        }));
        side.handle(Input::Topology(Topology {
            record: Bytes::new(),
            peers: Vec::new(),
            dead: Default::default(),
            left: Default::default(),
            ring: ring(1 << number),
        }));
        side.handle(Input::Joined);
        side.handle(Input::ClientOpened(DEALER, ClientKind::Dealer));
        side.handle(Input::ClientOpened(ERRATIC, ClientKind::Dealer));
        side.handle(Input::ClientOpened(SUBSCRIBER, ClientKind::Subscriber));
        side.core.subscribe(SUBSCRIBER, b"t", START).unwrap();
        side.handle(Input::ClientOpened(side.uplink, ClientKind::Uplink));
        side
    }

    fn connect(&mut self) {
        self.handle(Input::ClientClosed(self.uplink));
        (self.uplink, self.must_close) = (ClientId(self.uplink.0 + 1), false);
        self.handle(Input::ClientOpened(self.uplink, ClientKind::Uplink));
    }

    fn handle(&mut self, input: Input<'_>) {
        self.core.handle(input, self.now);
        self.drain();
    }

    fn drain(&mut self) {
        for (count, output) in std::iter::from_fn(|| self.core.poll_output()).enumerate() {
            assert!(count < MOST_OUTPUTS, "it has too many outputs");
            self.must_close |= output == Output::CloseClient(self.uplink);
        }
    }

    fn send(&mut self, client: ClientId, frames: &[&[u8]]) {
        let chunk = &Bytes::from(message(frames));
        let messages = ClientMessages {
            identity: &client.0.to_le_bytes(),
            chunk,
            spans: &[span(chunk)],
        };
        self.handle(Input::ClientSent(client, messages));
    }

    fn subscribe(&mut self, prefix: &[u8]) {
        // A script can exceed the limit of subscriptions.
        _ = self.core.subscribe(SUBSCRIBER, prefix, self.now);
        self.drain();
    }

    fn read_jobs(&mut self) {
        let bytes = self.read(ERRATIC).concat();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let span = span(rest);
            if !span.topic(rest).starts_with(b"$zmesh.") {
                self.job = span.topic(rest).to_vec();
            }
            rest = &rest[span.end as usize..];
        }
    }

    fn read(&mut self, client: ClientId) -> Vec<Bytes> {
        let segments = std::iter::from_fn(|| self.core.take_segment(client, self.now));
        let all = segments.map(|it| it.bytes().clone()).collect();
        self.drain();
        all
    }
}
