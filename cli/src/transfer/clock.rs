//! The one clock of a backup or a restore: the median of the wall clocks of the nodes and of this
//! host. Of two medians, it takes the one by which less time passes between backup and restore,
//! because a late task does less harm than an early one.

use std::time::{Duration, Instant, SystemTime};

use zmesh_node::report::current::BackupPlan;

/// A wall clock that advances with the monotonic one.
pub(crate) struct Clock {
    wall: Duration,
    read_at: Instant,
}

impl Clock {
    pub(crate) fn for_backup(plan: &BackupPlan) -> Self {
        let [_, upper] = medians(plan, own());
        Self::starting_at(upper)
    }

    pub(crate) fn for_restore(plan: &BackupPlan) -> Self {
        let [lower, _] = medians(plan, own());
        Self::starting_at(lower)
    }

    fn starting_at(wall: Duration) -> Self {
        let read_at = Instant::now();
        Self { wall, read_at }
    }

    /// The time since 1970.
    pub(crate) fn read(&self) -> Duration {
        self.wall + self.read_at.elapsed()
    }
}

fn own() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// The lower and the upper median.
fn medians(plan: &BackupPlan, own: Duration) -> [Duration; 2] {
    let mut all: Vec<_> = plan
        .nodes
        .iter()
        .filter_map(|it| it.wall_ms)
        .map(Duration::from_millis)
        .chain([own])
        .collect();
    all.sort_unstable();
    [all[(all.len() - 1) / 2], all[all.len() / 2]]
}

#[cfg(test)]
mod tests {
    use zmesh_node::report::current::BackupNode;

    use super::*;

    #[test]
    fn one_wrong_clock_counts_only_where_no_majority_contradicts_it() {
        let cases: [(&[Option<u64>], _, _); 5] = [
            (&[Some(1), Some(5), Some(5)], 5, [5, 5]),
            (&[Some(9), Some(5)], 5, [5, 5]),
            (&[Some(5), Some(5)], 1, [5, 5]),
            (&[Some(9)], 5, [5, 9]),
            (&[None, None], 5, [5, 5]),
        ];
        for (walls, own, expected) in cases {
            let mut plan = BackupPlan::default();
            for wall_ms in walls {
                let mut node = BackupNode::default();
                node.wall_ms = *wall_ms;
                plan.nodes.push(node);
            }
            let found = medians(&plan, Duration::from_millis(own));
            assert_eq!(found, expected.map(Duration::from_millis), "{walls:?}");
        }
    }
}
