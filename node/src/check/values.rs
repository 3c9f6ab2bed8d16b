//! Nodes that lack room for their last values, or would after the loss of another node.

use super::findings::overviews;
use super::words::bytes;
use super::{Finding, Level};
use crate::report::current::{Mesh, Overview};

pub(super) fn problems_of(mesh: &Mesh) -> Vec<Finding> {
    let owners = mesh.members.iter().filter(|it| it.in_view).count();
    let sizes = Vec::from_iter(overviews(mesh).map(|it| it.kept.bytes));
    let findings = overviews(mesh).enumerate().filter_map(|(index, it)| {
        let (level, text) = problem_of(it, after_a_loss(&sizes, index, owners))?;
        Some(Finding::new("copies", level, &it.node.name, text))
    });
    findings.collect()
}

/// About what a node would store if the fullest other one went. Of two, each has everything.
fn after_a_loss(sizes: &[u64], index: usize, owners: usize) -> u64 {
    let others = sizes
        .iter()
        .enumerate()
        .filter(|it| owners > 2 && it.0 != index);
    let lost = others.map(|it| *it.1).max().unwrap_or(0);
    let all: u64 = sizes.iter().sum();
    (sizes[index] as f64 * (all as f64 / (all - lost).max(1) as f64)) as u64
}

fn problem_of(node: &Overview, after_a_loss: u64) -> Option<(Level, String)> {
    let (name, limit) = (&node.node.name, node.kept.limit_bytes);
    if node.kept_skipped_bytes > 0 {
        let text = format!(
            "{name} lacks the memory for {} of last values, which have no replica or cannot be \
             read: give it more, or add a node",
            bytes(node.kept_skipped_bytes)
        );
        return Some((Level::Critical, text));
    }
    let state = if node.kept.bytes > limit {
        format!("{name} has {}", bytes(node.kept.bytes))
    } else if after_a_loss > limit {
        format!(
            "after the loss of a node, {name} would have {}",
            bytes(after_a_loss)
        )
    } else {
        return None;
    };
    let limit = bytes(limit);
    let text = format!("{state} of last values: raise kept-size ({limit}), or add a node");
    Some((Level::Warning, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_named_if_its_values_do_not_fit_now_or_after_a_loss() {
        let level = |sizes: &[u64], kept_skipped_bytes| {
            let mut node = Overview {
                kept_skipped_bytes,
                ..Overview::default()
            };
            (node.kept.bytes, node.kept.limit_bytes) = (sizes[0], 100);
            problem_of(&node, after_a_loss(sizes, 0, sizes.len())).map(|it| it.0)
        };
        for sizes in [&[0; 3][..], &[60; 3], &[100; 2], &[80; 6]] {
            assert_eq!(level(sizes, 0), None);
        }
        assert_eq!(
            [level(&[80; 3], 0), level(&[101], 0)],
            [Some(Level::Warning); 2]
        );
        assert_eq!(level(&[10; 3], 1), Some(Level::Critical));
    }
}
