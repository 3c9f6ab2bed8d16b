//! Time limits, for a machine without other work.

use crate::live::site::ONE_VIEW;
use crate::live::site::outcome::Outcome;

/// The name of the longest pause of a stream, without pauses that the fault causes directly.
pub const PAUSE: &str = "longest pause";

/// The name of the time until all other nodes report a node as dead.
pub const REPORTED_DEAD: &str = "all report it as dead";

/// The maximum of a measured time.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    figure: &'static str,
    milliseconds: u64,
}

const fn limit(figure: &'static str, milliseconds: u64) -> Limit {
    Limit {
        figure,
        milliseconds,
    }
}

const ONE_VIEW_SOON: Limit = limit(ONE_VIEW, 3000);

/// No limits.
pub const ANY_TIME: &[Limit] = &[];

/// Limits for a fault that delays all clients while it lasts.
pub const HEAL: &[Limit] = &[ONE_VIEW_SOON];

/// Limits for nodes that leave gracefully.
pub const ORDERLY: &[Limit] = &[limit(PAUSE, 1500)];

/// Limits for a killed process whose host still responds.
pub const KILLED: &[Limit] = &[limit(PAUSE, 1500), ONE_VIEW_SOON];

/// Limits for nodes that do not respond at all.
pub const SILENT: &[Limit] = &[limit(PAUSE, 3500), ONE_VIEW_SOON];

/// Limits for two nodes that cannot reach each other for 3 s. Messages between them wait until the
/// end of the fault, and then as long as after the loss of a host.
pub const PAIR_3: &[Limit] = &[limit(PAUSE, 3000 + 3500), ONE_VIEW_SOON];

/// Limits for two nodes that cannot reach each other for 15 s.
pub const PAIR_15: &[Limit] = &[limit(PAUSE, 15_000 + 3500), ONE_VIEW_SOON];

/// Limit for the detection of a killed process.
pub const FOUND: &[Limit] = &[limit(REPORTED_DEAD, 1200)];

/// Limit for the detection of a lost host.
pub const FOUND_SILENT: &[Limit] = &[limit(REPORTED_DEAD, 3000)];

/// Describes the times that exceeded their limit or were not measured.
pub fn exceeded(limits: &[Limit], outcome: &Outcome) -> Vec<String> {
    let mut complaints = Vec::new();
    for Limit {
        figure,
        milliseconds,
    } in limits
    {
        let longest = if *figure == PAUSE {
            outcome.pause()
        } else {
            let times = outcome.measured.get(*figure).into_iter().flatten();
            times.copied().max()
        };
        let Some(longest) = longest else {
            complaints.push(format!("{figure}: not measured"));
            continue;
        };
        if longest > *milliseconds {
            complaints.push(format!(
                "{figure}: {longest} ms, and at most {milliseconds} ms are allowed"
            ));
        }
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::history::{Findings, Pause};
    use std::time::Duration;

    fn outcome(pause: u64, one_view: &[u64]) -> Outcome {
        let pause = Pause {
            length: Duration::from_millis(pause),
            ..Pause::default()
        };
        let total = Findings {
            pause,
            ..Findings::default()
        };
        Outcome {
            total: Some(total),
            measured: [(ONE_VIEW.into(), one_view.to_vec())].into(),
            ..Outcome::default()
        }
    }

    #[test]
    fn exceeded_limits_are_reported() {
        let reported = exceeded(KILLED, &outcome(1501, &[100, 3001]));
        let pause = "longest pause: 1501 ms, and at most 1500 ms are allowed";
        let one_view = "one view again: 3001 ms, and at most 3000 ms are allowed";
        assert_eq!(reported, [pause, one_view]);
    }

    #[test]
    fn missing_measurements_are_reported() {
        let reported = exceeded(SILENT, &Outcome::default());
        assert_eq!(
            reported,
            [
                "longest pause: not measured",
                "one view again: not measured"
            ]
        );
    }

    #[test]
    fn times_within_their_limit_are_not_reported() {
        let nothing: [String; 0] = [];
        assert_eq!(exceeded(KILLED, &outcome(1500, &[3000])), nothing);
        assert_eq!(exceeded(ANY_TIME, &outcome(9999, &[9999])), nothing);
        assert_eq!(exceeded(ORDERLY, &outcome(0, &[])), nothing);
    }
}
