//! A value that was acked before another was first sent does not replace it, whatever waits on its
//! way and whatever the wall clocks say.

use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_gossip::{Role, Standby};

use super::{ALL, HERE, NOW, Nodes, Settings, Subscriber, TOPICS, state};
use crate::support::{member, topology, wide_limits};

const WRITER: ClientId = ClientId(7);
const HOUR: Time = Time::from_secs(3600);

impl Nodes {
    /// Three nodes, whose wall clocks show these hours.
    fn with_clocks(hours: [u32; 3]) -> Self {
        Self::with_writers(hours, 1)
    }

    fn with_writers(hours: [u32; 3], keep: u32) -> Self {
        let mut mesh = Self::apart(3, NOW, |me| Core::new(me, wide_limits(), NOW));
        for (node, hours) in ALL.into_iter().zip(hours) {
            mesh.input(node, Input::Clock(hours * HOUR));
            Settings::keeping(keep).apply(&mut mesh, node);
            mesh.open(node, WRITER, ClientKind::Dealer);
        }
        mesh.heal();
        mesh.run(1);
        ALL.iter().for_each(|it| mesh.input(*it, Input::Joined));
        mesh.run(8);
        mesh
    }

    /// Cuts the links between these sides, and lets each consider the others dead.
    fn divide(&mut self, sides: &[&[u64]]) {
        self.cuts.clear();
        for side in sides {
            let others = Vec::from_iter(ALL.into_iter().filter(|it| !side.contains(it)));
            for node in *side {
                self.cut_off(*node, &others, Time::MAX);
                self.view_of(*node, *side, *side);
            }
        }
        self.run(4);
    }

    /// Sends an attempt for each topic. Equal values have equal ids.
    fn attempt(&mut self, node: u64, value: &str) {
        for topic in 0..TOPICS {
            let (id, topic) = (format!("{value} {topic}"), format!("S.{topic}"));
            let frames = ["$zmesh.publish", &id, &topic, value];
            self.send_frames(node, WRITER, &frames.map(str::as_bytes));
        }
    }

    /// The number of new acks, and of errors with this code.
    fn answers(&mut self, node: u64, code: &str) -> [usize; 2] {
        let all = self.read(node, WRITER);
        let count =
            |at: usize, text: &str| all.iter().filter(|it| it[at] == text.as_bytes()).count();
        [count(0, "$zmesh.published"), count(1, code)]
    }

    #[track_caller]
    fn write(&mut self, node: u64, value: &str) {
        self.attempt(node, value);
        self.run(1);
        assert_eq!(self.answers(node, "busy"), [TOPICS, 0]);
    }

    #[track_caller]
    fn check_healed(&mut self, value: &str) {
        self.divide(&[&ALL]);
        assert_eq!(self.current(), state(0..TOPICS, value));
    }

    /// Puts the second node on standby for flapping, among these live nodes.
    fn flap(&mut self, live: &[u64]) {
        let mut record = member(2);
        record.set_role(Role::new(false, Some(Standby::Flapping), 0));

        let mut view = topology(2, &live.iter().copied().collect(), &[1].into());
        view.record = record.encode().into();
        view.dead = ALL
            .into_iter()
            .filter(|it| !live.contains(it))
            .map(Instance)
            .collect();
        self.input(2, Input::Topology(view));
    }

    /// The third node is cut off. The second one flaps, and still asks it before each ack.
    fn with_flapping_node() -> Self {
        let mut mesh = Self::with_clocks([1; 3]);
        ALL.iter().for_each(|it| mesh.view_of(*it, &ALL[..], &[1]));
        mesh.flap(&ALL);
        mesh.run(4);

        mesh.cut_off(3, &[1, 2], Time::MAX);
        mesh.view_of(3, &[3], &[3]);
        mesh.view_of(1, &[1, 2][..], &[1]);
        mesh.run(1);
        mesh
    }

    /// The first attempts wait at the second node, which has not noticed yet that it is cut off.
    /// The third node acks the resends alone, and the first one the next values.
    fn with_waiting_attempts() -> Self {
        let mut mesh = Self::with_clocks([1; 3]);
        mesh.divide(&[&[1, 2], &[3]]);
        mesh.cut_off(2, &[1], Time::MAX);
        mesh.attempt(2, "first");
        mesh.write(3, "first");
        mesh.view_of(1, &[1], &[1]);
        mesh.write(1, "second");
        mesh
    }
}

#[test]
fn an_attempt_that_has_waited_for_an_owner_keeps_its_stamp() {
    let mut mesh = Nodes::with_waiting_attempts();
    mesh.divide(&[&[1], &[2], &[3]]);
    assert_eq!(mesh.answers(2, "timeout"), [TOPICS, 0]);
    mesh.divide(&[&[1, 2], &[3]]);
    mesh.check_healed("second");
}

#[test]
fn a_late_attempt_fails_instead_of_replacing_a_later_value() {
    let mut mesh = Nodes::with_clocks([1; 3]);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    mesh.divide(&[&[1, 2], &[3]]);
    // The first node owns everything.
    mesh.view_of(2, &[1, 2][..], &[1]);
    mesh.view_of(1, &[1], &[1]);
    mesh.run(1);
    mesh.cut_off(2, &[1], mesh.now + Time::from_millis(2100));
    mesh.attempt(2, "first");
    mesh.write(3, "first");
    mesh.write(1, "second");
    mesh.view_of(1, &[1, 2][..], &[1]);
    subscriber.run(&mut mesh, 4);
    assert_eq!(mesh.answers(2, "timeout"), [0, TOPICS]);
    subscriber.check(&state(0..TOPICS, "second"));
    assert_eq!(subscriber.received.len(), TOPICS);
    mesh.check_healed("second");
    mesh.write(2, "third");
    mesh.check_healed("third");
}

#[test]
fn an_attempt_that_a_flapping_node_has_held_back_replaces_no_later_value() {
    let mut mesh = Nodes::with_flapping_node();
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    subscriber.run(&mut mesh, 1);

    mesh.attempt(2, "first");
    mesh.write(3, "first");
    mesh.write(1, "second");
    // A value without an ack is not held back, and must not raise the stamps of the others.
    mesh.publish(2, "S.other", "");
    assert_eq!(mesh.answers(2, "timeout"), [0, 0]);

    mesh.flap(&[1, 2]);
    subscriber.run(&mut mesh, 4);
    for topic in 0..TOPICS {
        assert_eq!(subscriber.history(&format!("S.{topic}")), ["second"]);
    }
    assert_eq!(mesh.answers(2, "timeout"), [0, TOPICS]);

    mesh.write(2, "third");
    mesh.check_healed("third");
}

#[test]
fn a_flapping_node_leaves_attempts_in_their_socket_only_beyond_a_limit() {
    let mut mesh = Nodes::with_flapping_node();
    let may_read = |mesh: &mut Nodes| mesh.at(2, |it, _| it.may_read(WRITER));

    let body = vec![1; 64 << 10];
    for id in 0..64 {
        assert!(may_read(&mut mesh), "after {id} messages");
        mesh.send_frames(2, WRITER, &[b"$zmesh.publish", &[id], b"S.a", &body]);
    }
    assert!(!may_read(&mut mesh));
    assert!(!mesh.nodes[&2].is_idle(WRITER));

    mesh.flap(&[1, 2]);
    mesh.run(2);
    // These nodes have a budget of only 1 MiB, and refuse what exceeds twice that.
    assert_eq!(mesh.answers(2, "busy"), [33, 31]);
    assert!(may_read(&mut mesh));
}

#[test]
fn an_attempt_that_has_waited_briefly_for_a_new_owner_replaces_no_later_value() {
    wait_briefly(Cut::Lasts);
}

#[test]
fn nor_does_it_between_the_end_of_a_cut_and_the_merge() {
    wait_briefly(Cut::HasEnded);
}

#[test]
fn nor_does_it_at_an_owner_that_has_never_met_the_other_side() {
    wait_briefly(Cut::IsUnknown);
}

/// The cut, as the new owner sees it.
#[derive(PartialEq)]
enum Cut {
    Lasts,
    HasEnded,
    IsUnknown,
}

fn wait_briefly(cut: Cut) {
    let mut mesh = Nodes::with_clocks([1; 3]);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    // The third node owns everything, and the second one is the last to notice its cut.
    ALL.iter().for_each(|it| mesh.view_of(*it, &ALL[..], &[3]));
    if cut == Cut::IsUnknown {
        mesh.cut_off(3, &[1], Time::MAX);
        mesh.run(1);
        mesh.input(1, Input::LinkDown(Instance(3)));
        mesh.input(1, Input::LinkClosed(Instance(3)));
        let view = topology(1, &[1, 2].into(), &[2].into());
        mesh.input(1, Input::Topology(view));
    }
    mesh.run(8);
    mesh.cut_off(3, &[1, 2], Time::MAX);
    mesh.view_of(3, &[3], &[3]);
    mesh.view_of(1, &[1, 2][..], &[1]);
    mesh.run(1);
    for (node, value) in [(2, "first"), (3, "first"), (1, "second")] {
        mesh.attempt(node, value);
        mesh.carry_all();
        mesh.now += Time::from_millis(20);
    }
    assert_eq!(mesh.nodes[&1].mesh().is_split(), cut != Cut::IsUnknown);
    if cut == Cut::HasEnded {
        mesh.cuts.clear();
        mesh.input(1, Input::LinkHeard(Instance(3)));
        mesh.view_of(1, &ALL[..], &[1]);
        mesh.cut_off(3, &[1, 2], Time::MAX);
    }
    mesh.view_of(2, &[1, 2][..], &[1]);
    subscriber.run(&mut mesh, 4);
    assert_eq!(mesh.answers(3, "timeout"), [TOPICS, 0]);
    subscriber.check(&state(0..TOPICS, "second"));
    assert_eq!(mesh.answers(2, "timeout"), [0, TOPICS]);
    mesh.check_healed("second");
}

#[test]
fn in_a_whole_mesh_the_order_of_the_owner_decides_and_nothing_fails() {
    let mut mesh = Nodes::with_clocks([1; 3]);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    ALL.iter()
        .for_each(|it| mesh.view_of(*it, &ALL[..], &[1, 3]));
    subscriber.run(&mut mesh, 2);
    mesh.cut_off(2, &[1, 3], mesh.now + Time::from_millis(750));
    mesh.attempt(2, "slow");
    mesh.step();
    mesh.write(3, "fast");
    subscriber.run(&mut mesh, 2);
    assert_eq!(mesh.answers(2, "timeout"), [TOPICS, 0]);
    assert_eq!(subscriber.history("S.0"), ["fast", "slow"]);
    mesh.check_healed("slow");
}

#[test]
fn a_node_refuses_the_acked_values_that_have_waited_during_its_pause() {
    let mut mesh = Nodes::with_clocks([1; 3]);
    mesh.now += Time::from_secs(3);
    mesh.attempt(HERE, "waited");
    mesh.send_frames(HERE, WRITER, &[b"$zmesh.publish", b"id", b"not kept", b"x"]);
    mesh.run(1);
    assert_eq!(mesh.answers(HERE, "busy"), [1, TOPICS]);
    mesh.write(HERE, "waited");
    mesh.check_healed("waited");
}

#[test]
fn nodes_that_have_met_order_their_values_whatever_their_wall_clocks_say() {
    for (earlier, later) in [(1, 2), (2, 1)] {
        let mut mesh = Nodes::with_clocks([1, 5, 9]);
        mesh.divide(&[&[1], &[2, 3]]);
        mesh.input(earlier, Input::Clock(100 * HOUR));
        mesh.write(earlier, "old");
        mesh.write(later, "new");
        mesh.check_healed("new");
    }
}

#[test]
fn a_new_node_takes_the_clock_of_its_mesh() {
    for hours in [1, 9] {
        let mut mesh = Nodes::with_clocks([5; 3]);
        let start = mesh.nodes[&HERE].values().clock_start();
        mesh.join();
        mesh.input(4, Input::Clock(hours * HOUR));
        Settings::keeping(1).apply(&mut mesh, 4);
        mesh.input(4, Input::Joined);
        mesh.run(3);
        for node in mesh.nodes.values() {
            let error = Time::from_nanos(node.values().clock_start().get().abs_diff(start.get()));
            assert!(error < Time::from_secs(1), "{error:?}");
        }
    }
}

#[test]
fn a_message_returns_to_its_history_when_a_merge_drops_the_resend_that_displaced_it() {
    let mut mesh = Nodes::with_writers([1; 3], 3);
    mesh.divide(&[&[1, 2], &[3]]);
    mesh.write(3, "0");
    for value in ["1", "0", "2", "3"] {
        mesh.write(1, value);
    }
    mesh.divide(&[&ALL]);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    subscriber.run(&mut mesh, 1);
    for topic in 0..TOPICS {
        assert_eq!(subscriber.history(&format!("S.{topic}")), ["1", "2", "3"]);
    }
}

#[test]
fn readers_wait_for_a_returned_node_that_offers_its_copies_late() {
    let (mut mesh, all) = (Nodes::with_clocks([1; 3]), [1, 2, 3, 4]);
    mesh.join();
    Settings::keeping(1).apply(&mut mesh, 4);
    mesh.input(4, Input::Joined);
    mesh.run(5);
    let side = |node: u64| if node < 3 { &all[..2] } else { &all[2..] };
    for node in all {
        mesh.cut_off(node, side(5 - node), Time::MAX);
        mesh.view_of(node, side(node), side(node));
    }
    mesh.run(4);
    mesh.write(3, "new");
    // The sides hear each other long before they have one ring.
    mesh.cuts.clear();
    all.iter()
        .for_each(|it| mesh.view_of(*it, &all[..], side(*it)));
    mesh.run(6);
    assert!(mesh.nodes[&HERE].values().readable().is_empty());
    mesh.update_views();
    mesh.run(4);
    assert!(!mesh.nodes[&HERE].values().readable().is_empty());
    assert_eq!(mesh.current(), state(0..TOPICS, "new"));
}

#[test]
fn subscribers_do_not_wait_for_the_numbers_of_an_origin_that_has_gone_long_ago() {
    let mut mesh = Nodes::with_clocks([1; 3]);
    mesh.write(3, "old");
    mesh.crash(3);
    let own = |mesh: &mut Nodes, live: &[u64], owner: u64| {
        for node in live {
            let view = topology(*node, &live.iter().copied().collect(), &[owner].into());
            mesh.input(*node, Input::Topology(view));
        }
    };
    own(&mut mesh, &[1, 2], 2);
    // The first node learns later that the origin has gone.
    mesh.view_of(1, &ALL[..], &[2]);
    mesh.run(100);
    own(&mut mesh, &[1, 2], 2);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    subscriber.run(&mut mesh, 540);
    mesh.cut_off(1, &[2], Time::MAX);
    own(&mut mesh, &[2], 2);
    mesh.run(25);
    mesh.write(2, "new");
    mesh.cuts.clear();
    own(&mut mesh, &[1, 2], 2);
    subscriber.run(&mut mesh, 6);
    subscriber.check(&state(0..TOPICS, "new"));
}

#[test]
fn a_new_replica_does_not_let_a_replaced_owner_publish_after_its_pause() {
    let (mut mesh, all) = (Nodes::with_clocks([1; 3]), [1, 2, 3, 4]);
    mesh.join();
    Settings::keeping(1).apply(&mut mesh, 4);
    mesh.input(4, Input::Joined);
    all.iter()
        .for_each(|it| mesh.view_of(*it, &all[..], &[2, 3]));
    mesh.run(8);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    subscriber.run(&mut mesh, 2);
    mesh.attempt(2, "first");
    let paused = mesh.nodes.remove(&2).expect("it lives");
    // The third node gets no copy from the new owners.
    for node in mesh.ids() {
        mesh.view_of(node, &[1, 3, 4][..], &[1, 4]);
    }
    mesh.pass(Time::from_secs(2));
    mesh.attempt(HERE, "second");
    mesh.pass(Time::from_secs(1));
    assert_eq!(mesh.answers(HERE, "busy"), [TOPICS, 0]);
    for node in mesh.ids() {
        mesh.view_of(node, &all[..], &[1, 4]);
    }
    mesh.nodes.insert(2, paused);
    mesh.pass(Time::from_millis(300));
    mesh.update_views();
    subscriber.run(&mut mesh, 8);
    for topic in 0..TOPICS {
        assert_eq!(subscriber.history(&format!("S.{topic}")), ["second"]);
    }
    assert_eq!(mesh.answers(2, "timeout").iter().sum::<usize>(), TOPICS);
}

#[test]
fn an_owner_that_was_not_replaced_publishes_once_after_its_pause() {
    let mut mesh = Nodes::with_clocks([1; 3]);
    let mut subscriber = Subscriber::new(&mut mesh, 2);
    ALL.iter()
        .for_each(|it| mesh.view_of(*it, &ALL[..], &[2, 3]));
    subscriber.run(&mut mesh, 2);
    mesh.attempt(2, "first");
    let paused = mesh.nodes.remove(&2).expect("it lives");
    mesh.pass(Time::from_millis(1500));
    mesh.nodes.insert(2, paused);
    subscriber.run(&mut mesh, 5);
    assert_eq!(mesh.answers(2, "timeout"), [TOPICS, 0]);
    subscriber.check(&state(0..TOPICS, "first"));
    assert_eq!(subscriber.received.len(), TOPICS);
}

#[test]
fn subscribers_get_the_value_that_a_resend_has_replaced_although_a_third_node_stays_away() {
    for (resent, owner) in [("first", 1), ("first", 2), ("", 2)] {
        let mut mesh = Nodes::with_clocks([1; 3]);
        let mut subscriber = Subscriber::new(&mut mesh, 2);
        mesh.divide(&[&[1], &[2], &[3]]);
        // The sessions end, so only the merge reveals the first attempt.
        mesh.run(21);
        mesh.write(2, resent);
        mesh.write(1, "second");
        mesh.write(1, resent);
        mesh.cuts.retain(|ends, _| ends.0 == 3 || ends.1 == 3);
        for node in [1, 2] {
            mesh.view_of(node, &[1, 2][..], &[owner]);
        }
        subscriber.run(&mut mesh, 8);
        assert_eq!(subscriber.history("S.0"), ["second", resent, "second"]);
        assert_eq!(subscriber.state, state(0..TOPICS, "second"));
    }
}
