//! What followers of large messages cost their node.

use std::sync::Arc;

use zmesh_core::settings::ClientRule;

use super::*;

const PAGE_BYTES: usize = 100_000;

/// With this memory limit, the second unread page exceeds the budget.
const SMALL_MEMORY: usize = 32 * 150_000;

impl Stored {
    pub(super) fn table_bytes(&self, node: u64, table: &str) -> usize {
        let tables = self.mesh.nodes[&node].tables();
        tables.iter().find(|it| it.table == table).unwrap().bytes
    }

    fn publish_large(&mut self, topic: &str) {
        self.send(
            1,
            &["$zmesh.publish", topic, topic, &"x".repeat(PAGE_BYTES)],
        );
    }

    fn ask(&mut self, node: u64, client: u32, topic: &str, cursor: &str) {
        let frames = ["$zmesh.read", "id", topic, cursor].map(str::as_bytes);
        self.mesh.send_frames(node, ClientId(client), &frames);
    }

    fn add_follower(&mut self, node: u64, client: u32, topic: &str, cursor: &str) {
        self.mesh.open(node, ClientId(client), ClientKind::Dealer);
        self.ask(node, client, topic, cursor);
    }

    fn has_page(&mut self, node: u64, client: u32) -> bool {
        let answers = self.mesh.read(node, ClientId(client));
        answers.concat().iter().any(|it| it.len() == PAGE_BYTES)
    }

    fn end_cursor(&mut self) -> String {
        let answer = self.send(1, &["$zmesh.read", "id", "v", "now"]).remove(0);
        answer.split(' ').nth(3).unwrap().into()
    }

    pub(super) fn closed_clients(&self) -> Vec<u32> {
        let closed = self.mesh.outputs.iter().filter_map(|it| match it.1 {
            Output::CloseClient(client) => Some(client.0),
            _ => None,
        });
        closed.collect()
    }

    /// One small node, at which each of these clients reads a large message of its own.
    fn with_followers(clients: &[u32]) -> Self {
        let mut stored = Self::new(1);
        for client in clients {
            stored.publish_large(&format!("v{client}"));
        }
        stored.mesh.input(1, Input::Memory(Some(SMALL_MEMORY)));
        for client in clients {
            stored.add_follower(1, *client, &format!("v{client}"), "");
        }
        stored
    }
}

#[test]
fn followers_at_one_cursor_share_one_page() {
    let mut stored = Stored::new(2);
    let cursor = stored.end_cursor();
    let followers = Vec::from_iter((2..50).flat_map(|it| [(1, it), (2, it)]));
    for (node, client) in &followers {
        stored.add_follower(*node, *client, "v", &cursor);
    }
    stored.mesh.carry_all();
    stored.publish_large("v");
    let pages = |stored: &Stored| [1, 2].map(|it| stored.table_bytes(it, "pages") / PAGE_BYTES);
    assert_eq!(pages(&stored), [1, 1]);

    assert!(followers.iter().all(|it| stored.has_page(it.0, it.1)));
    stored.pass(1);
    assert_eq!(pages(&stored), [0, 0]);
}

#[test]
fn reads_wait_until_others_have_read_their_pages() {
    let mut stored = Stored::with_followers(&[2, 3, 4, 5, 6, 7, 8, 9]);
    // While there is room, four pages are fetched before their sizes are known.
    for turn in [&[2, 3][..], &[4, 5, 6, 7, 8], &[9]] {
        assert_eq!(stored.table_bytes(1, "pages") / PAGE_BYTES, turn.len());
        assert!(turn.iter().all(|it| stored.has_page(1, *it)));
        stored.pass_in_steps(1, Time::from_millis(250));
    }
    assert!(stored.closed_clients().is_empty());
}

#[test]
fn a_follower_that_does_not_read_is_disconnected_only_if_others_wait() {
    let mut stored = Stored::with_followers(&[2, 3]);
    stored.pass(60);
    assert!(stored.closed_clients().is_empty());

    stored.add_follower(1, 4, "v2", "");
    stored.pass(1);
    assert_eq!(stored.closed_clients(), [2, 3]);
    assert!(stored.has_page(1, 4));
}

#[test]
fn the_clients_of_a_rule_leave_room_for_the_reads_of_others() {
    let mut stored = Stored::new(1);
    let cursor = stored.end_cursor();
    let rule = Arc::new(ClientRule::default());
    let mut refused = 0;
    for client in 2..12 {
        let allowed = Input::ClientAllowed(ClientId(client), Some(Arc::clone(&rule)));
        stored.mesh.input(1, allowed);
        stored.mesh.open(1, ClientId(client), ClientKind::Dealer);
        (0..1000).for_each(|_| stored.ask(1, client, "v", &cursor));
        refused += stored.mesh.read(1, ClientId(client)).len();
    }
    assert_eq!(refused, 5000);
    assert_eq!(stored.end_cursor(), cursor);
}

#[test]
fn a_lone_follower_gets_each_page_as_soon_as_it_has_read_the_last() {
    let mut stored = Stored::with_followers(&[2]);
    for _ in 0..5 {
        assert!(stored.has_page(1, 2));
        stored.ask(1, 2, "v2", "");
    }
}
