//! Owners that were paused or cut off, and return.

use zmesh_core::mesh::{Instance, LinkEvent, Time};
use zmesh_core::wire::values::{Contents, Fetch, FetchId, Message, Part};
use zmesh_core::wire::{OfferSeq, PartitionId, PartitionSet, Term};

use super::{ORIGIN, Owners, SECOND, owners, published_by};
use crate::mesh::Machine;

pub(super) const ALL: [u64; 3] = [1, 2, 3];

/// The origins of other messages than those of `ORIGIN`.
pub(super) const OTHER: Instance = Instance(101);

pub(super) fn others(node: u64) -> Vec<u64> {
    ALL.into_iter().filter(|it| *it != node).collect()
}

/// A node stops, and the others consider it dead.
pub(super) fn pause(mesh: &mut Owners, node: u64) {
    for other in others(node) {
        mesh.separated.extend([(node, other), (other, node)]);
        mesh.view(other, &others(node));
    }
    mesh.pass(SECOND);
}

/// It continues. All nodes know this soon after.
pub(super) fn resume(mesh: &mut Owners, node: u64) {
    mesh.separated.clear();
    ALL.iter().for_each(|it| mesh.view(*it, &ALL));
    assert!(others(node).len() == 2);
    mesh.pass(SECOND);
}

#[test]
fn many_late_messages_at_a_paused_owner_do_not_replace_newer_ones() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "old");
    pause(&mut mesh, owner);
    mesh.publish(next, ORIGIN, 2, "new");
    // These were in its sockets.
    (1..=9).for_each(|number| mesh.publish(owner, OTHER, number, "late"));
    resume(&mut mesh, owner);
    assert_eq!(mesh.value(owner).as_deref(), Some("new"));
}

#[test]
fn a_message_from_a_stalled_link_counts_only_when_its_origin_sends_it_again() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    let origin = Instance(next);
    let receive = |mesh: &mut Owners| {
        mesh.at(owner, |it, now| {
            it.handle_link(origin, LinkEvent::Received, now);
        });
    };
    receive(&mut mesh);
    (0..2).for_each(|_| mesh.pass(SECOND));
    mesh.publish(owner, OTHER, 1, "new");
    mesh.separated.insert((next, owner));
    receive(&mut mesh);
    // Another owner may have acked it before "new". The link also holds a resend.
    (0..2).for_each(|_| mesh.publish(owner, origin, 1, "late"));
    assert_eq!(mesh.value(owner).as_deref(), Some("new"));
    mesh.separated.clear();
    mesh.carry_all();
    mesh.publish(owner, origin, 1, "late");
    mesh.publish(owner, origin, 2, "next");
    assert_eq!(mesh.values(owner), ["late", "next"]);
}

#[test]
fn a_restarted_node_can_become_the_owner_before_a_paused_one_returns() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "old");
    // Each time, the owner gets a higher term.
    for _ in 0..3 {
        pause(&mut mesh, owner);
        resume(&mut mesh, owner);
    }
    mesh.start(next);
    ALL.iter().for_each(|it| mesh.view(*it, &ALL));
    mesh.at(next, |it, now| it.handle_joined(now));
    mesh.pass(SECOND);
    pause(&mut mesh, owner);
    mesh.publish(next, ORIGIN, 2, "new");
    resume(&mut mesh, owner);
    assert_eq!(mesh.value(owner).as_deref(), Some("new"));
}

#[test]
fn a_refused_message_is_published_before_the_next_ones_however_late_they_are() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    let origin = others(owner).into_iter().find(|it| *it != next);
    let origin = Instance(origin.expect("there are three nodes"));
    mesh.publish(next, origin, 1, "1");
    pause(&mut mesh, owner);
    mesh.pass(SECOND);
    mesh.pass(SECOND);
    mesh.publish(next, origin, 2, "2");
    assert_eq!(mesh.published(), []);
    mesh.publish(next, origin, 1, "1");
    mesh.publish(next, origin, 2, "2");
    assert_eq!(mesh.published(), published_by(next, &["1", "2"]));
}

#[test]
fn an_origin_continues_after_some_of_its_messages_were_lost_with_an_owner() {
    let mut mesh = Owners::new(3);
    let [owner, _] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.published();
    // The owner asks for earlier messages first. The origin has none that are not done.
    mesh.publish(owner, ORIGIN, 5, "5");
    assert_eq!(mesh.published(), []);
    mesh.publish(owner, ORIGIN, 5, "5");
    assert_eq!(mesh.published(), published_by(owner, &["5"]));
}

#[test]
fn an_owner_waits_for_its_only_peer_rather_than_publish_alone() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    mesh.nodes.remove(&owner);
    let cut = others(owner).into_iter().find(|it| *it != next);
    let cut = cut.expect("there are three nodes");
    mesh.separated.extend([(next, cut), (cut, next)]);
    mesh.view(next, &others(owner));
    mesh.publish(next, ORIGIN, 1, "1");
    assert_eq!(mesh.published(), [], "the other node could be the owner");
    (0..31).for_each(|_| mesh.pass(SECOND));
    assert_eq!((mesh.published(), mesh.value(next)), (Vec::new(), None));
    // The connection is back, so the other node gets the replica.
    mesh.separated.clear();
    mesh.carry_all();
    assert_eq!(mesh.published(), published_by(next, &["1"]));
    mesh.publish(next, ORIGIN, 2, "2");
    mesh.nodes.remove(&next);
    mesh.view(cut, &[cut]);
    mesh.pass(SECOND);
    assert_eq!(mesh.values(cut), ["1", "2"]);
}

#[test]
fn a_claim_is_repeated_less_and_less_often_while_copies_arrive() {
    let mut mesh = Owners::new(2);
    mesh.start(3);
    mesh.separated.extend([(3, 1), (3, 2)]);
    mesh.view(3, &ALL);
    mesh.at(3, |it, now| it.handle_joined(now));
    let claims = |mesh: &mut Owners| {
        let kept = mesh.nodes.get_mut(&3).expect("it lives");
        let sent = std::iter::from_fn(|| kept.take_message(Instance(1)));
        sent.filter(|it| matches!(it, Message::Claim { .. }))
            .count()
    };
    assert!(claims(&mut mesh) > 0);
    for part in 0..20 {
        mesh.now += Time::from_millis(900);
        let piece = Part {
            partition: PartitionId::new(0),
            index: part,
            offer: Some(OfferSeq::ZERO),
            contents: Contents::default(),
            unfinished: Vec::new(),
            end: None,
        };
        let now = mesh.now;
        let kept = mesh.nodes.get_mut(&3).expect("it lives");
        kept.handle_message(Instance(1), Message::Merge(piece), now);
        kept.handle_timeout(now);
        let expected = usize::from([5, 17].contains(&part));
        assert_eq!(claims(&mut mesh), expected, "part {part}");
    }
    mesh.now += Time::from_secs(1);
    mesh.at(3, Machine::handle_timeout);
    assert_eq!(claims(&mut mesh), 1);
}

#[test]
fn acks_of_a_replica_do_not_wait_behind_values() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "1");
    mesh.separated.insert((replica, owner));
    mesh.publish(owner, ORIGIN, 2, "2");
    let now = mesh.now;
    let kept = mesh.nodes.get_mut(&replica).expect("it lives");
    let partition = PartitionId::of_topic(b"a");
    let partitions: PartitionSet = [partition].into_iter().collect();
    let claim = Message::Claim {
        term: Term::new(99),
        partitions,
    };
    kept.handle_message(Instance(owner), claim, now);
    let mut sent = std::iter::from_fn(|| kept.take_message(Instance(owner)));
    assert!(matches!(sent.next(), Some(Message::Replicated { .. })));
    assert!(matches!(sent.next(), Some(Message::Merge(_))));
    assert_eq!(mesh.published(), published_by(owner, &["1"]));
}

#[test]
fn a_paused_owner_answers_readers_when_it_knows_the_newest_value() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    mesh.publish(owner, ORIGIN, 1, "old");
    let paused = mesh.nodes.remove(&owner).expect("it lives");
    others(owner)
        .iter()
        .for_each(|it| mesh.view(*it, &others(owner)));
    mesh.pass(SECOND);
    mesh.pass(SECOND);
    mesh.publish(next, ORIGIN, 2, "new");
    mesh.nodes.insert(owner, paused);
    let fetch = Fetch {
        id: FetchId::new(1),
        prefix: Vec::new(),
        partitions: [PartitionId::of_topic(b"a")].into_iter().collect(),
    };
    let fetch = Message::Fetch(fetch);
    mesh.at(owner, |it, now| it.handle_message(ORIGIN, fetch, now));
    mesh.carry_all();
    assert_eq!(mesh.pages(), []);
    ALL.iter().for_each(|it| mesh.view(*it, &ALL));
    (0..3).for_each(|_| mesh.pass(SECOND));
    let [page] = &mesh.pages()[..] else {
        panic!("not one page: {:?}", mesh.pages())
    };
    assert!(page.batch.body.concat().ends_with(b"new"), "{page:?}");
}

#[test]
fn a_returning_owner_renews_its_replica_before_others_forget_their_copies() {
    let mut mesh = Owners::new(4);
    let all = [1, 2, 3, 4];
    let [owner, next] = owners(&all);
    let rest = Vec::from_iter(all.into_iter().filter(|it| *it != owner));
    let [_, holder] = owners(&rest);
    let replica = 10 - owner - next - holder;
    let pair = [owner, replica];
    all.iter().for_each(|it| mesh.know(*it, &all, &pair));
    mesh.pass(SECOND);
    mesh.publish(owner, ORIGIN, 1, "value");
    // While the owner is paused, two nodes join. Its replica is handed off to them, and forgotten.
    for other in &rest {
        mesh.separated.extend([(owner, *other), (*other, owner)]);
        mesh.view(*other, &rest);
    }
    mesh.pass(3 * SECOND);
    mesh.nodes.remove(&next);
    mesh.separated.clear();
    let live = [owner, replica, holder];
    live.iter()
        .for_each(|it| mesh.view_of(*it, &live[..], &pair[..]));
    mesh.pass(3 * SECOND);
    mesh.nodes.remove(&owner);
    for node in [replica, holder] {
        mesh.know(node, &[replica, holder], &[replica]);
    }
    mesh.pass(3 * SECOND);
    assert_eq!(mesh.value(replica).as_deref(), Some("value"));
}

#[test]
fn repeated_reminders_are_short_and_replace_a_lost_one() {
    let mut mesh = Owners::new(3);
    let owned = mesh.nodes[&1].owned().len();
    pause(&mut mesh, 2);
    let taken = mesh.nodes[&1].owned().len() - owned;
    ALL.iter().for_each(|it| mesh.view(*it, &ALL));
    mesh.pass(2 * SECOND);
    let kept = mesh.nodes.get_mut(&1).expect("it lives");
    let lost = std::iter::from_fn(|| kept.take_message(Instance(2)));
    let named = lost.map(|it| match it {
        Message::Superseded(partitions) => partitions.len(),
        _ => 0,
    });
    assert!((taken..2 * taken).contains(&named.sum()));
    mesh.separated.clear();
    mesh.pass(SECOND);
    assert_eq!(mesh.nodes[&1].owned().len(), owned);
}

#[test]
fn a_refused_claim_does_not_wait_for_the_copies_of_another_peer() {
    let mut mesh = Owners::new(3);
    let [owner, next] = owners(&ALL);
    let busy = others(owner).into_iter().find(|it| *it != next).unwrap();
    mesh.publish(owner, ORIGIN, 1, "old");
    for node in ALL {
        mesh.know(node, &ALL, &others(owner));
    }
    mesh.pass(SECOND);

    // One peer never gets to the end of its answer, and the other learns late of the new ring.
    mesh.intercept = |_, (from, _), message| {
        if let Message::Claimed { term, .. } = message
            && !owners(&ALL).contains(&from)
        {
            let granted = PartitionSet::from_iter([PartitionId::of_topic(b"a")]);
            *message = Message::Granted(*term, granted);
        }
    };
    for node in [busy, owner] {
        mesh.know(node, &ALL, &ALL);
    }
    mesh.carry_all();
    mesh.know(next, &ALL, &ALL);
    mesh.publish(owner, ORIGIN, 2, "new");
    mesh.published();
    mesh.pass(Time::from_millis(200));
    assert_eq!(mesh.published().pop(), Some((owner, "new".into())));
}
