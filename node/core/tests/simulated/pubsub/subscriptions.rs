//! How a node announces many subscriptions to the others.

use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::names::groups::name;
use zmesh_core::wire::Carried;
use zmesh_core::wire::pubsub::Message;

use super::linked::{CLIENT, Node, linked};

/// The announcements that the link sends now: the number of prefixes in each message, and the
/// resulting version.
fn carried(node: &mut Node) -> Vec<(usize, u64)> {
    while node.take_resend().is_some() {}
    let messages = std::iter::from_fn(|| node.take_message());
    let prefixes = messages.filter_map(|message| match &*message {
        Carried::PubSub(Message::Greeting {
            prefixes, version, ..
        }) => Some((prefixes.len(), *version)),
        Carried::PubSub(Message::Interest { changes, version }) => Some((changes.len(), *version)),
        _ => None,
    });
    prefixes.collect()
}

#[test]
fn each_subscription_is_announced_once() {
    let mut node = linked();
    assert_eq!(carried(&mut node), [(0, 0)]);
    let mut announced = 0;
    for round in 1..=5 {
        for number in 0..11_000 {
            let prefix = format!("{round}.{number}");
            let taken = node
                .router
                .handle_subscribe(CLIENT, prefix.as_bytes(), Time::ZERO);
            taken.expect("there is room");
        }
        for (prefixes, version) in carried(&mut node) {
            announced += prefixes;
            assert_eq!(version, announced as u64, "each prefix is a version");
        }
        assert_eq!(announced, round * 11_000);
    }
}

#[test]
fn a_group_stays_while_its_members_node_drains() {
    let mut node = linked();
    node.router.handle_joined(Time::ZERO);
    for member in [ClientId(2), ClientId(3)] {
        node.router.handle_client_opened(member);
        let joined =
            node.router
                .handle_group_joined(member, &name(b"bills", b"a"), false, Time::ZERO);
        joined.expect("there is room");
    }
    // One member is disconnected for a moment when the node starts to drain.
    node.router.handle_client_closed(ClientId(2), Time::ZERO);
    carried(&mut node);
    node.router.handle_withdrawal();
    node.router.handle_client_closed(ClientId(3), Time::ZERO);
    let sent = Vec::from_iter(std::iter::from_fn(|| node.take_message()));
    let removes = |it: &Carried| match it {
        Carried::PubSub(Message::Interest { changes, .. }) => changes.iter().any(|it| !it.0),
        _ => false,
    };
    assert!(
        !sent.iter().any(|it| removes(it)),
        "the group still wants messages"
    );
}

#[test]
fn repeated_changes_need_no_more_memory_than_the_subscriptions() {
    let mut node = linked();
    carried(&mut node);
    for _ in 0..10_000 {
        let taken = node.router.handle_subscribe(CLIENT, b"a", Time::ZERO);
        taken.expect("there is room");
        node.router.handle_unsubscribe(CLIENT, b"a");
    }
    assert_eq!(carried(&mut node), [(0, 20_000)]);
}
