//! What gets and unread replies cost their node.

use zmesh_partition::Partition;

use super::*;

const VALUE_BYTES: usize = 100_000;
const TOPICS: usize = 30;

const MEMORY: usize = 64 << 20;
const BUDGET: usize = MEMORY / 8;

impl Stored {
    /// Two small nodes with 3 MB of values.
    fn with_large_values() -> Self {
        let mut stored = Self::new(2);
        let topics = &[TopicRule {
            keep: 1,
            ..TopicRule::new("v")
        }];
        for node in [1, 2] {
            let rules = Rules {
                topics,
                kept_size: MEMORY,
                ..plain_rules(&wide_limits())
            };
            stored.mesh.input(node, Input::Rules(rules));
        }
        for topic in (0..TOPICS).map(|it| format!("v{it:02}")) {
            let value = "x".repeat(VALUE_BYTES);
            stored.send(1, &["$zmesh.publish", &topic, &topic, &value]);
        }
        stored.mesh.input(1, Input::Memory(Some(MEMORY)));
        stored
    }

    fn begin_get(&mut self, client: u32, prefix: &str) {
        self.mesh.open(1, ClientId(client), ClientKind::Dealer);
        let frames = ["$zmesh.get", prefix].map(str::as_bytes);
        self.mesh.send_frames(1, ClientId(client), &frames);
    }

    /// The first frames of the messages that wait for a client.
    fn verbs(&mut self, client: u32) -> Vec<String> {
        let messages = self.mesh.read(1, ClientId(client)).into_iter();
        let verbs = messages.map(|mut it| String::from_utf8(it.remove(0)).unwrap());
        verbs.collect()
    }

    /// Closes the clients that the node has given up, and returns their number.
    fn close_stalled(&mut self) -> usize {
        let closed = self.closed_clients();
        let outputs = &mut self.mesh.outputs;
        outputs.retain(|it| !matches!(it.1, Output::CloseClient(_)));
        for client in &closed {
            self.mesh.input(1, Input::ClientClosed(ClientId(*client)));
        }
        closed.len()
    }
}

#[test]
fn many_gets_at_once_stay_within_the_budget_and_all_end() {
    let mut stored = Stored::with_large_values();
    let clients = 2..102;
    clients.clone().for_each(|it| stored.begin_get(it, "v"));
    let mut verbs = Vec::new();
    for _ in 0..1000 {
        stored.pass_in_steps(1, Time::from_millis(10));
        let bytes = stored.table_bytes(1, "replies");
        assert!(bytes < BUDGET * 3 / 2, "{bytes}");
        verbs.extend(clients.clone().flat_map(|it| stored.verbs(it)));
    }
    let count = |verb: &str| verbs.iter().filter(|it| *it == verb).count();
    let counts = ["$zmesh.value", "$zmesh.end", "$zmesh.error"].map(count);
    assert_eq!(counts, [100 * TOPICS, 100, 0]);
    assert_eq!(stored.close_stalled(), 0);
    assert_eq!(stored.table_bytes(1, "replies"), 0);
}

#[test]
fn clients_that_do_not_read_are_disconnected_only_when_the_budget_is_full() {
    let mut stored = Stored::with_large_values();
    (2..10).for_each(|it| stored.begin_get(it, "v"));
    stored.pass(60);
    assert!(stored.table_bytes(1, "replies") > 0);
    assert_eq!(stored.close_stalled(), 0);

    (10..40).for_each(|it| stored.begin_get(it, "v"));
    stored.pass(1);
    assert!(stored.table_bytes(1, "replies") >= BUDGET);
    stored.begin_get(100, "v00");
    let mut closed = 0;
    for _ in 0..16 {
        stored.pass_in_steps(1, Time::from_millis(250));
        closed += stored.close_stalled();
    }
    assert!((1..38).contains(&closed), "{closed}");
    assert_eq!(stored.verbs(100), ["$zmesh.value", "$zmesh.end"]);
}

#[test]
fn slow_readers_that_fill_the_budget_stay_connected_and_get_everything() {
    let mut stored = Stored::with_large_values();
    let clients = 2..62;
    clients.clone().for_each(|it| stored.begin_get(it, "v"));
    let (mut read, mut most) = (BTreeMap::<u32, usize>::new(), 0);
    for _ in 0..400 {
        stored.pass_in_steps(1, Time::from_millis(250));
        most = most.max(stored.table_bytes(1, "replies"));
        for client in clients.clone() {
            let take = |node: &mut Core, now| node.take_segment(ClientId(client), now);
            let segment = stored.mesh.at(1, take);
            *read.entry(client).or_default() += segment.map_or(0, |it| it.bytes().len());
        }
    }
    assert!((BUDGET..2 * BUDGET).contains(&most), "{most}");
    assert_eq!(stored.close_stalled(), 0);
    assert!(
        read.values().all(|it| it / VALUE_BYTES == TOPICS),
        "{read:?}"
    );
}

#[test]
fn a_reply_counts_until_it_is_written() {
    let mut stored = Stored::with_large_values();
    stored.begin_get(2, "v00");
    stored.pass(1);
    let segments = stored.mesh.at(1, |node, now| {
        Vec::from_iter(std::iter::from_fn(|| node.take_segment(ClientId(2), now)))
    });
    assert_eq!(stored.table_bytes(1, "replies") / VALUE_BYTES, 1);
    drop(segments);
    assert_eq!(stored.table_bytes(1, "replies"), 0);
}

#[test]
fn gets_that_wait_for_a_hung_node_delay_no_get_of_other_values() {
    let mut stored = Stored::with_large_values();
    let view = stored.mesh.nodes[&1].mesh();
    let is_own = |it: &String| view.live_owner_of(Partition::of_topic(it.as_bytes())).0 == 1;
    let own = (0..TOPICS).map(|it| format!("v{it:02}")).find(is_own);
    stored.mesh.separated.insert((2, 1));
    (2..102).for_each(|it| stored.begin_get(it, "vacant"));
    stored.mesh.carry_all();

    stored.begin_get(200, &own.unwrap());
    stored.mesh.carry_all();
    assert_eq!(stored.verbs(200), ["$zmesh.value"]);
}

#[test]
fn gets_wait_for_their_turn_at_a_slow_owner_although_other_nodes_have_nothing() {
    let mut stored = Stored::with_large_values();
    let view = stored.mesh.nodes[&1].mesh();
    let is_remote = |it: &String| view.live_owner_of(Partition::of_topic(it.as_bytes())).0 == 2;
    let topic = (0..TOPICS).map(|it| format!("v{it:02}")).find(is_remote);
    let clients = 2..502;
    stored.mesh.separated.insert((2, 1));
    for client in clients.clone() {
        stored.begin_get(client, topic.as_ref().unwrap());
    }

    // The owner's pages arrive only four times a second, so the last get waits for over 10 s.
    let mut verbs = Vec::new();
    for _ in 0..400 {
        stored.pass_in_steps(1, Time::from_millis(250));
        stored.mesh.separated.clear();
        stored.mesh.carry(2, 1);
        stored.mesh.separated.insert((2, 1));
        verbs.extend(clients.clone().flat_map(|it| stored.verbs(it)));
    }
    let count = |verb: &str| verbs.iter().filter(|it| *it == verb).count();
    let counts = ["$zmesh.value", "$zmesh.end", "$zmesh.error"].map(count);
    assert_eq!(counts, [500, 500, 0]);
}
