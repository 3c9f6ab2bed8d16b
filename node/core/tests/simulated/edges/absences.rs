//! An edge returns while the hub's values may be missing.

use zmesh_core::core::Input;

use super::{A, HUB, NOTHING, World, split};
use crate::disks::Table;

fn values(prefix: &str, value: &str) -> Vec<String> {
    Vec::from_iter((10..40).map(|it| format!("{prefix}{it} {value}")))
}

fn write_all(world: &mut World, node: u64, values: &[String]) {
    values.iter().for_each(|it| world.publish(node, it));
    world.pass(2);
}

/// The values that the hub returns before its error.
fn partial_get(world: &mut World, prefix: &str) -> Vec<String> {
    let mut all = world.ask(HUB, &format!("$zmesh.get {prefix}"));
    assert!(all.pop().is_some_and(|it| it.starts_with("$zmesh.error")));
    let mut all = Vec::from_iter(all.iter().map(|it| split(it).1.to_owned()));
    all.sort();
    all
}

/// The hub has overwritten the offline writes in `va`, but not those in `vb` and `h`. Then two of
/// its three nodes have crashed. Returns their disks.
fn after_two_crashes() -> (World, [Table; 2]) {
    let mut world = World::new(&[3, 1]);
    world.cut(A);
    for prefix in ["va", "vb", "h"] {
        write_all(&mut world, A, &values(prefix, "edge"));
    }
    write_all(&mut world, HUB, &values("va", "hub"));
    let disks = [HUB + 1, HUB + 2].map(|it| world.kill(it));
    world.pass(3);
    (world, disks)
}

#[test]
fn an_offline_write_waits_for_the_nodes_that_may_have_a_later_value() {
    let (mut world, disks) = after_two_crashes();
    world.connect(A, HUB);
    world.pass(8);
    let meanwhile = partial_get(&mut world, "va");
    assert!(meanwhile.len() < 30 && meanwhile.iter().all(|it| it.ends_with("hub")));
    for disk in disks {
        world.sites[0].start(disk);
    }
    world.pass(8);
    // These nodes have no names, so the hub does not recognise their return.
    world.mesh(HUB).at(HUB, |it, now| it.accept_loss(now));
    world.pass(4);
    let expected = [values("va", "hub"), values("vb", "edge")].concat();
    assert_eq!([HUB, A].map(|it| world.get(it, "v")), [&expected[..]; 2]);
}

#[test]
fn later_writes_and_those_of_topics_with_a_history_do_not_wait() {
    let (mut world, _) = after_two_crashes();
    write_all(&mut world, A, &values("vc", "edge"));
    world.connect(A, HUB);
    world.pass(4);
    for prefix in ["vc", "h"] {
        assert_eq!(partial_get(&mut world, prefix), values(prefix, "edge"));
    }
}

#[test]
fn an_offline_write_enters_once_the_nodes_count_as_lost() {
    let (mut world, _) = after_two_crashes();
    world.connect(A, HUB);
    (0..1300).for_each(|_| world.step(4 * super::STEP));
    assert_eq!(world.get(HUB, "vb"), values("vb", "edge"));
}

#[test]
fn waiting_writes_delay_no_other_write_or_get_and_hide_no_value() {
    let mut world = World::new(&[3, 1]);
    let subscriber = world.subscriber(A, &["v3999"]);
    world.pass(1);
    world.cut(A);
    let many = Vec::from_iter((1000..4000).map(|it| format!("v{it} edge")));
    write_all(&mut world, A, &many);
    write_all(&mut world, HUB, &values("h", "hub"));
    _ = [HUB + 1, HUB + 2].map(|it| world.kill(it));
    world.pass(3);
    world.connect(A, HUB);
    world.pass(6);
    write_all(&mut world, A, &values("vc", "edge"));
    assert_eq!(partial_get(&mut world, "vc"), values("vc", "edge"));

    let client = world.dealer(A, "$zmesh.get h");
    world.pass(4);
    assert_eq!(
        world.read(client).len(),
        1 + partial_get(&mut world, "h").len()
    );

    world.publish(HUB, "v3999 hub");
    world.pass(4);
    assert_eq!(world.read(subscriber), ["v3999 edge", "v3999 hub"]);

    let before = world.bytes[0];
    world.pass(10);
    assert!(
        world.bytes[0] - before < 30_000,
        "{}",
        world.bytes[0] - before
    );

    world.mesh(HUB).at(HUB, |it, now| it.accept_loss(now));
    world.pass(8);
    assert_eq!(world.get(HUB, "v").len(), many.len() + 30);
}

#[test]
fn a_get_succeeds_only_with_the_writes_that_have_waited() {
    let (mut world, _) = after_two_crashes();
    world.connect(A, HUB);
    world.pass(6);
    world.mesh(HUB).at(HUB, |it, now| it.accept_loss(now));
    let early = world.ask(A, "$zmesh.get v");
    assert!(
        early.len() == 1 && early[0].contains("earlier writes"),
        "{early:?}"
    );
    world.pass(2);
    assert_eq!(world.get(A, "v").len(), 60);
}

#[test]
fn a_waiting_write_is_not_acked_by_the_successor_of_its_owner() {
    let mut world = World::new(&[5, 1]);
    world.cut(A);
    write_all(&mut world, A, &values("v", "edge"));
    _ = [HUB + 3, HUB + 4].map(|it| world.kill(it));
    world.pass(5);
    world.connect(A, HUB);
    // The origin misses the failures, and asks the next owner.
    world.mesh(HUB).separated.insert((HUB + 1, HUB));
    world.pass(2);
    world.kill(HUB + 1);
    world.pass(5);
    let outbox = world.core(A).queues().queue(b"$zmesh.uplink values");
    assert_eq!(outbox.unwrap().ready, 30);
}

#[test]
fn the_writes_of_an_edge_do_not_wait_if_it_drains_or_has_no_disk() {
    for has_disk in [true, false] {
        let mut world = World::apart(&[3, 0]);
        world.sites[1].opens_disks.set(has_disk);
        world.sites[1].start(Default::default());
        world.pass(4);
        world.connect(A, HUB);
        world.pass(3);
        world.cut(A);
        write_all(&mut world, A, &values("v", "edge"));
        _ = [HUB + 1, HUB + 2].map(|it| world.kill(it));
        world.pass(3);
        world.connect(A, HUB);
        world.pass(3);
        if has_disk {
            assert_eq!(partial_get(&mut world, "v"), NOTHING);
            world.mesh(A).input(A, Input::Leaving);
            world.pass(3);
        }
        assert_eq!(partial_get(&mut world, "v"), values("v", "edge"));
    }
}
