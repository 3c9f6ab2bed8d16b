//! Checks that the memory use of a node is constant after the warm-up.

/// Shorter runs, in samples, consist only of the warm-up. In its first minutes, a node still grows
/// by up to 6 MiB, so they permit additional growth, in MiB.
const LONG_RUN: usize = 600;
const NOISE: f64 = 8.0;

/// Maximum change of a node's memory use after the warm-up, in percent.
const MOST_CHANGE: f64 = 10.0;

/// Returns whether the samples, in bytes, are constant, and their summary.
///
/// The first half of a run is the warm-up, in which the queues of hung subscribers fill up. The
/// memory use after the warm-up is compared with the last third of the run.
pub(super) fn check(samples: &[u64]) -> (bool, String) {
    let noise = if samples.len() < LONG_RUN { NOISE } else { 0.0 };
    let [before, after] = [(3, 4), (4, 6)].map(|(from, to)| {
        let mut part = samples[samples.len() * from / 6..samples.len() * to / 6].to_vec();
        part.sort_unstable();
        part
    });
    let figures = [before[before.len() / 2], after[0], after[after.len() - 1]];
    let [before, least, most] = figures.map(|bytes| bytes as f64 / 1_048_576.0);
    let change = (most - before).max(before - least) - noise;
    let summary = format!("{before:.1} MiB, then {least:.1} to {most:.1}");
    (change <= before * MOST_CHANGE / 100.0, summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_growth_is_found() {
        let mut samples = [100 << 20; LONG_RUN];
        assert!(check(&samples).0);
        samples[LONG_RUN - 1] += 11 << 20;
        assert!(!check(&samples).0);
    }
}
