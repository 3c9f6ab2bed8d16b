//! Messages with hostile values.

use std::cell::RefCell;

use zmesh_core::mesh::Instance;
use zmesh_core::wire::values::Message;
use zmesh_core::wire::{Carried, decode, encode_carried};

use super::returning::{ALL, OTHER, others};
use super::{ORIGIN, Owners, SECOND, owners};
use crate::support;

thread_local! {
    static SENT: RefCell<Vec<(u64, u64, Message)>> = const { RefCell::new(Vec::new()) };
}

#[test]
fn no_number_in_a_message_makes_a_node_panic() {
    let mut mesh = Owners::new(3);
    let [owner, replica] = owners(&ALL);
    mesh.intercept = |_, (from, to), message| {
        let is_new = matches!(
            message,
            Message::Append(_) | Message::Merge(_) | Message::Merged(_)
        );
        SENT.with_borrow_mut(|it| it.extend(is_new.then(|| (from, to, message.clone()))));
    };
    (1..=3).for_each(|number| mesh.publish(owner, ORIGIN, number, "x"));
    mesh.publish(owner, OTHER, 1, "");
    (ALL.iter()).for_each(|it| mesh.know(*it, &ALL, &others(replica)));
    mesh.pass(SECOND);
    mesh.intercept = |_, _, _| {};
    let mut count = 0;
    for (from, to, message) in SENT.take() {
        let mut bytes = Vec::new();
        encode_carried(&Carried::Values(message), |it| bytes.extend_from_slice(&it));
        let span = support::span(&bytes.clone().into());
        let head = span.topic_start as usize..span.topic_end as usize - 7;
        for (at, byte) in head.flat_map(|at| [(at, 0), (at, 0xff)]) {
            let mut wrong = bytes.clone();
            wrong[at..at + 8].fill(byte);
            if let Ok(Carried::Values(wrong)) = decode(&wrong.into(), &span) {
                mesh.at(to, |it, now| it.handle_message(Instance(from), wrong, now));
                count += 1;
            }
        }
        mesh.pass(SECOND / 4);
    }
    assert!(count > 100, "only {count} messages were decoded");
    mesh.kill(owner);
}
