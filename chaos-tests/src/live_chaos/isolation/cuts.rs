//! Cuts between nodes that a third node still reaches.

use super::HEALTHY;
use super::run::{LONG, POLL, Phase, ROUND, Run};
use crate::live::wait::TIMEOUT;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Operations that begin this long after a cut must succeed.
const GRACE: Duration = Duration::from_secs(5);

/// Packets from the first host to the second are dropped.
type Cut = (usize, usize);

pub(super) fn control(run: &mut Run) {
    let began = Instant::now();
    run.load.flow(ROUND);
    let summary = run.check("without a fault", began, Duration::ZERO);
    run.record(Phase {
        evidence: "–".into(),
        detected: None,
        summary,
        whole: None,
    });
}

/// Cuts a pair, and then kills its relay.
pub(super) fn pair(run: &mut Run, cuts: &[Cut]) {
    cut(run, cuts);
    if let Some(&relay) = observe(run, "after the cut", cuts, ROUND).first() {
        run.load.abandon(relay);
        run.site.kill(relay);
        observe(run, "after the kill", cuts, ROUND);
    }
}

/// Cuts all pairs without the last host.
pub(super) fn star(run: &mut Run) {
    let leaves = || 0..HEALTHY - 1;
    let pairs = leaves().flat_map(|from| leaves().map(move |to| (from, to)));
    let cuts = Vec::from_iter(pairs.filter(|(from, to)| from != to));
    cut(run, &cuts);
    observe(run, "after the cut", &cuts, LONG);
}

fn cut(run: &mut Run, cuts: &[Cut]) {
    run.site.network.cut_each(cuts);
    run.site.log_event("the cut begins");
}

/// Records the effect of a fault that has just begun. Returns the relays at the end.
fn observe(run: &mut Run, when: &str, cuts: &[Cut], operations: usize) -> BTreeSet<usize> {
    let fault = Instant::now();
    let mut detected = None;
    while detected.is_none() && fault.elapsed() < TIMEOUT {
        run.site.hold(POLL);
        detected = relays(run, cuts).map(|_| fault.elapsed());
    }
    let grace = if run.is_timed() {
        GRACE
    } else {
        GRACE.max(fault.elapsed())
    };
    run.site.hold(grace.saturating_sub(fault.elapsed()));
    run.load.flow(operations);
    let summary = run.check(when, fault, grace);
    let relays = relays(run, cuts).unwrap_or_default();
    if relays.is_empty() {
        run.complain(format!("{when}, a link has no relay"));
    }
    let evidence = Vec::from_iter(relays.iter().map(|it| format!("n{}", it + 1))).join(", ");
    run.record(Phase {
        evidence,
        detected,
        summary,
        whole: None,
    });
    relays
}

/// The relays, if every broken link is up through a running one. TCP needs both directions, so a
/// one-way cut breaks the links of both nodes.
fn relays(run: &Run, cuts: &[Cut]) -> Option<BTreeSet<usize>> {
    let links = BTreeSet::from_iter(cuts.iter().flat_map(|&(from, to)| [(from, to), (to, from)]));
    let relay = |(from, to)| {
        let link = run
            .entry(from, "links", "peer", to)
            .filter(|it| it["state"] == "up")?;
        let mut running = run.site.up().into_iter();
        running.find(|host| link["relay"] == run.site.nodes[*host].options.name)
    };
    links.into_iter().map(relay).collect()
}
