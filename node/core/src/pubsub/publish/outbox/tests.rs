//! Tests how an origin numbers records, exempts them from budgets, and redirects them to a new
//! owner.

use super::*;
use crate::wire::{MessageSeq, StreamId};

const A: Instance = Instance(1);
const B: Instance = Instance(2);

fn open(owner: Instance) -> Desired {
    let is_held = false;
    Desired { owner, is_held }
}

fn add(outbox: &mut Outbox, owner: Instance) -> Assigned {
    let new = New {
        stream: StreamId::new(9),
        client: ClientId(1),
        count: 2,
        body: Bytes::from_static(b"xx"),
        taken_at: Time::ZERO,
        acked_on: None,
    };
    outbox.add(new, 1, || open(owner))
}

fn revise(
    outbox: &mut Outbox,
    desired: Instance,
    version: u64,
    gone: bool,
) -> Option<(Instance, Vec<Undone>)> {
    let mut waited = Times::default();
    outbox.redirect(
        StreamId::new(9),
        open(desired),
        version,
        |_| gone,
        Time::ZERO,
        &mut waited,
    )
}

fn firsts(moved: Option<(Instance, Vec<Undone>)>) -> (Instance, Vec<u64>) {
    let (target, records) = moved.unwrap();
    let firsts = records.iter().map(|record| record.header.first.get());
    (target, firsts.collect())
}

#[test]
fn records_are_numbered_without_gaps() {
    let mut outbox = Outbox::default();
    assert_eq!(add(&mut outbox, A).header.first, MessageSeq::FIRST);
    let assigned = add(&mut outbox, A);
    assert_eq!(
        (assigned.header.first, assigned.header.last(), assigned.to),
        (MessageSeq::new(3), MessageSeq::new(4), Some(A))
    );
}

#[test]
fn records_are_exempt_as_long_as_there_is_room() {
    let mut outbox = Outbox::default();
    let later = Time::from_secs(1);
    let cost = RECORD_BYTES + 2;
    for _ in 0..3 {
        add(&mut outbox, A);
    }
    assert_eq!(
        outbox.exempt(later, 2 * cost, |_, _| true),
        [(ClientId(1), 2); 2]
    );
    assert_eq!(outbox.exempt(later, 2 * cost, |_, _| true), []);
    let (done, _) = outbox.remove_done(StreamId::new(9), MessageSeq::new(2));
    assert!(done.is_some_and(|record| record.exempt));
    assert_eq!(
        outbox.exempt(later, 2 * cost, |_, _| true),
        [(ClientId(1), 2)]
    );
}

#[test]
fn a_stream_moves_only_when_the_old_owner_has_finished() {
    let mut outbox = Outbox::default();
    add(&mut outbox, A);
    assert!(revise(&mut outbox, B, 2, false).is_none());
    assert_eq!(add(&mut outbox, B).to, None);
    let (freed, free) = outbox.remove_done(StreamId::new(9), MessageSeq::new(2));
    assert_eq!((freed.is_some(), free), (true, true));
    assert_eq!(firsts(revise(&mut outbox, B, 2, false)), (B, vec![3]));
    assert_eq!(add(&mut outbox, B).to, Some(B));
}

#[test]
fn a_stream_that_moves_reports_how_long_it_waited() {
    let (mut outbox, mut waited) = (Outbox::default(), Times::default());
    let at = Time::from_secs;
    add(&mut outbox, A);
    outbox.redirect(StreamId::new(9), open(B), 2, |_| false, at(1), &mut waited);
    add(&mut outbox, B);
    outbox.redirect(StreamId::new(9), open(B), 3, |_| false, at(2), &mut waited);
    assert_eq!(waited, Times::default(), "it waits still");
    outbox.remove_done(StreamId::new(9), MessageSeq::new(2));
    outbox.redirect(StreamId::new(9), open(B), 3, |_| false, at(4), &mut waited);
    assert_eq!(waited.sum(), at(3));
    assert_eq!(waited.counts().iter().sum::<u64>(), 1);
    // Finish the last record, and change the owner again. With no records left, the change is
    // immediate, and must add nothing to the waiting time.
    outbox.remove_done(StreamId::new(9), MessageSeq::new(4));
    outbox.redirect(StreamId::new(9), open(A), 4, |_| false, at(9), &mut waited);
    assert_eq!(waited.sum(), at(3));
}

#[test]
fn held_records_go_first_when_the_move_is_cancelled() {
    let mut outbox = Outbox::default();
    add(&mut outbox, A);
    revise(&mut outbox, B, 2, false);
    add(&mut outbox, B);
    assert_eq!(firsts(revise(&mut outbox, A, 3, false)), (A, vec![3]));
    assert_eq!(add(&mut outbox, A).header.first, MessageSeq::new(5));
}

#[test]
fn unfinished_records_go_to_the_successor_of_a_dead_owner_in_order() {
    let mut outbox = Outbox::default();
    add(&mut outbox, A);
    add(&mut outbox, A);
    outbox.remove_done(StreamId::new(9), MessageSeq::new(2));
    assert_eq!(firsts(revise(&mut outbox, B, 2, true)), (B, vec![3]));
    assert_eq!(outbox.assigned_to(A).len(), 0);
    assert_eq!(outbox.assigned_to(B).len(), 1);
}
