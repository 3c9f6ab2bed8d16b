//! Random, overlapping cuts, kills and drains among nodes with disks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::{Run, nodes};
use crate::oracle::Effect;
use crate::seed::seed;
use crate::sim::dice::Dice;

pub(super) const NAME: &str = "random-with-disks";
pub(super) const HOSTS: usize = 5;

const TIME: Duration = Duration::from_secs(15 * 60);

/// A round is shorter than one pass of the load over its topics, so that no write hides a loss.
const FAULTS_IN_A_ROUND: usize = 7;
const LONGEST_GAP: Duration = Duration::from_secs(6);

pub(super) fn run(run: &mut Run) {
    let (mut dice, start) = (Dice::new(seed()), Instant::now());
    for round in (1..).take_while(|_| start.elapsed() < TIME) {
        let mut draining = BTreeSet::new();
        for _ in 0..FAULTS_IN_A_ROUND {
            inject(run, &mut dice, &mut draining);
            run.state.publish_at(&nodes(&run.site, &run.site.up()));
            run.site.hold(dice.time(Duration::ZERO, LONGEST_GAP));
        }
        run.heal();
        for host in draining {
            run.site.wait_left(host);
        }
        let up = run.site.up();
        for host in (0..HOSTS).filter(|it| !up.contains(it)) {
            run.site.spawn_again(host);
        }
        run.site.settle();
        run.check(&format!("after round {round}"));
        run.state.flow();
    }
}

/// The first host has the pushers and workers, so its node stays.
fn inject(run: &mut Run, dice: &mut Dice, draining: &mut BTreeSet<usize>) {
    let host = 1 + dice.below(HOSTS - 1);
    let other = (host + 1 + dice.below(HOSTS - 1)) % HOSTS;
    match dice.below(6) {
        _ if !run.site.up().contains(&host) => run.site.spawn_again(host),
        0 if !draining.contains(&host) => run.site.kill(host),
        // A node that is still starting has no handler for the signal.
        1 if run.site.nodes[host].page("/livez").is_ok() && draining.insert(host) => {
            run.site.begin_leaving(host);
        }
        2 => run.isolate(&[host], Duration::ZERO),
        3 => run.isolate(&[host, other], Duration::ZERO),
        4 => {
            run.site
                .log_event(format!("n{} and n{} are cut", host + 1, other + 1));
            run.site.note_fault(Effect::Cut);
            run.site.network.cut(host, other);
        }
        _ => run.heal(),
    }
}
