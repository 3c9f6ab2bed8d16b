//! What the nodes tell an operator about a group: whether it collects, and for how long.

use zmesh_core::pubsub::GroupState;

use super::{ALL, GROUP, Jobs, SOME};

fn queue() -> Vec<u8> {
    format!("$group.{GROUP} {SOME}").into_bytes()
}

impl Jobs {
    /// Asserts that all nodes report this state, and that it tells what happens to new messages.
    fn expect_state(&mut self, expected: GroupState) {
        for node in self.mesh.nodes.values() {
            assert_eq!(node.router().group_state(&queue()), expected);
        }
        let [_, collected] = self.collected();
        assert_eq!(collected > 0, expected.is_collecting(), "{expected:?}");
    }

    /// The rest of the absence at a node, rounded to tens of seconds.
    fn absence_left(&self, node: u64) -> Option<u64> {
        let left = self.mesh.nodes[&node].router().absence_left(&queue())?;
        Some((left.as_secs() + 5) / 10 * 10)
    }
}

#[test]
fn the_state_of_a_group_tells_whether_it_collects() {
    let mut jobs = Jobs::with_absence(50);
    jobs.expect_state(GroupState::Unknown);
    let member = jobs.member(1, SOME, true);
    jobs.expect_state(GroupState::Attended);
    jobs.close(member);
    jobs.pass(20);
    jobs.expect_state(GroupState::Absent);
    jobs.pass(32);
    jobs.expect_state(GroupState::Expired);
    jobs.member(2, SOME, true);
    jobs.expect_state(GroupState::Attended);
}

#[test]
fn a_prefix_that_has_ended_can_be_covered_by_a_shorter_one() {
    let mut jobs = Jobs::with_absence(50);
    let member = jobs.member(1, SOME, true);
    jobs.close(member);
    jobs.member(2, ALL, true);
    jobs.pass(52);
    jobs.expect_state(GroupState::Covered);
}

#[test]
fn each_node_counts_down_the_absence_of_its_own_member() {
    let mut jobs = Jobs::with_absence(100);
    let members = [1, 2].map(|node| jobs.member(node, SOME, true));
    for member in members {
        jobs.close(member);
        jobs.pass(20);
    }
    let left = |jobs: &Jobs| [1, 2, 3].map(|node| jobs.absence_left(node));
    assert_eq!(left(&jobs), [Some(60), Some(80), None]);

    jobs.pass(70);
    assert_eq!(left(&jobs), [None, Some(10), None]);
    jobs.expect_state(GroupState::Absent);
    jobs.pass(11);
    assert_eq!(left(&jobs), [None; 3]);
    jobs.expect_state(GroupState::Expired);
}
