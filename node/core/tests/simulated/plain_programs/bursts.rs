//! Publishers that are faster than the commits of a group.

use zmesh_core::core::{ClientKind, Input, Limits};
use zmesh_core::queues::DropReason;
use zmesh_core::settings::QueuePolicy;

use super::{At, World};
use crate::endpoints::{joined_with, seconds};
use crate::support::wide_limits;

/// These messages need several times the budget.
const BUDGET: usize = 100_000;
const COUNT: usize = 5000;

struct Burst {
    world: World,
    member: At,
    publisher: At,
    sent: usize,
}

impl Burst {
    fn new(change: impl FnOnce(&mut Limits)) -> Self {
        let mut limits = wide_limits();
        limits.queues.uncommitted_bytes = BUDGET;
        change(&mut limits);
        let mut world = World::of(joined_with(0, 4, limits));
        let member = world.member(&["a"]);
        let publisher = world.open(world.near, ClientKind::Publisher);
        // A node tells the others its policies with the first report of its load.
        world.mesh.input(member.0, Input::Busy(false));
        world.mesh.pass(seconds(1));
        Self {
            world,
            member,
            publisher,
            sent: 0,
        }
    }

    fn of_pub_socket(policy: QueuePolicy) -> Self {
        let mut burst = Self::new(|it| it.router.queue.policy = policy);
        let (node, client) = burst.publisher;
        burst.world.mesh.input(node, Input::ClientLossy(client));
        burst
    }

    /// Publishes while no link moves. Returns whether the publisher is slowed before `end`.
    fn is_slowed_before(&mut self, end: usize) -> bool {
        let ((node, client), mesh) = (self.publisher, &mut self.world.mesh);
        while self.sent < end && mesh.at(node, |it, _| it.may_read(client)) {
            mesh.send_frames(node, client, &[b"a", self.sent.to_string().as_bytes()]);
            self.sent += 1;
        }
        self.sent < end
    }

    fn dropped(&self) -> usize {
        let mesh = &self.world.mesh;
        let queues = mesh.nodes[&self.publisher.0].queues();
        let drops = queues.drops(DropReason::GroupBehind, mesh.now);
        drops.iter().map(|it| it.1 as usize).sum()
    }

    fn read(&mut self) -> Vec<usize> {
        self.world.read_numbers_for(self.member, seconds(1))
    }
}

#[test]
fn a_publisher_that_can_wait_is_slowed_and_loses_nothing() {
    for mut burst in [Burst::new(|_| {}), Burst::of_pub_socket(QueuePolicy::Block)] {
        assert!(!burst.is_slowed_before(500), "the budget comes first");
        assert!(burst.is_slowed_before(COUNT));
        for _ in 0..10 {
            burst.world.mesh.pass(seconds(1));
            burst.is_slowed_before(COUNT);
        }
        assert_eq!(burst.read(), Vec::from_iter(0..COUNT));
    }
}

#[test]
fn a_pub_socket_is_not_slowed_and_the_drops_are_reported() {
    let mut burst = Burst::of_pub_socket(QueuePolicy::DropNewest);
    assert!(!burst.is_slowed_before(COUNT));
    let dropped = burst.dropped();
    assert!((1..COUNT - 1000).contains(&dropped), "{dropped}");
    assert_eq!(burst.read(), Vec::from_iter(0..COUNT - dropped));
}

#[test]
fn a_group_can_use_the_whole_budget() {
    let mut burst = Burst::new(|it| it.queues.uncommitted_bytes = 256 << 20);
    assert!(!burst.is_slowed_before(120_000));
    assert_eq!(burst.dropped(), 0);
}

#[test]
fn a_full_group_slows_nobody() {
    let mut burst = Burst::new(|it| it.queues.queue_tasks = 200);
    assert!(!burst.is_slowed_before(500));
    burst.world.mesh.pass(seconds(1));
    assert!(!burst.is_slowed_before(COUNT));
    assert!(burst.dropped() > 0);
}

#[test]
fn a_stalled_group_slows_nobody() {
    let mut burst = Burst::new(|_| {});
    assert!(burst.is_slowed_before(COUNT));
    let mesh = &mut burst.world.mesh;
    mesh.separated = mesh.pairs().into_iter().collect();
    mesh.pass(seconds(6));
    assert!(!burst.is_slowed_before(COUNT));
    assert!(burst.dropped() > 0);
}
