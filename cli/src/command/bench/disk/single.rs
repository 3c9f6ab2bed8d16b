//! One acked push at a time, as a web application sends them.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::{Plan, Pusher};
use crate::command::bench::spread::Spread;
use crate::output::thousands;

/// A single push takes about as long as this many in a stream, so a run has that many times fewer.
const SLOWDOWN: u64 = 100;

/// A run on a slow disk ends after this time.
const LONGEST_RUN: Duration = Duration::from_secs(5);

/// The figures of each run of one system.
#[derive(Default)]
pub(super) struct Single(Vec<Run>);

struct Run {
    rate: f64,
    p50_us: f64,
    p99_us: f64,
}

/// Returns the time from each push to its ack, for at least one push.
pub(super) fn measure_ack_times(
    plan: &Plan,
    pusher: &mut dyn Pusher,
    body: &[u8],
) -> Result<Vec<Duration>> {
    let start = Instant::now();
    let mut times = Vec::new();
    for number in 0..plan.count.div_ceil(SLOWDOWN) {
        let pushed_at = Instant::now();
        pusher.push(number, body)?;
        pusher.acks()?;
        times.push(pushed_at.elapsed());
        if start.elapsed() >= LONGEST_RUN {
            break;
        }
    }
    Ok(times)
}

impl Single {
    /// Adds the result of [`measure_ack_times`].
    pub(super) fn add_run(&mut self, mut times: Vec<Duration>) {
        times.sort_unstable();
        let percentile = |it: usize| times[times.len() * it / 100].as_secs_f64() * 1e6;
        self.0.push(Run {
            rate: times.len() as f64 / times.iter().sum::<Duration>().as_secs_f64(),
            p50_us: percentile(50),
            p99_us: percentile(99),
        });
    }

    pub(super) fn text(&self) -> String {
        let [rate, p50, p99] = self.figures().map(|it| thousands(it.median.round() as u64));
        format!("{rate:>9}/s   p50 {p50:>6} µs   p99 {p99:>6} µs")
    }

    pub(super) fn json(&self) -> Value {
        let [rate, p50, p99] = self.figures().map(Spread::json);
        json!({"acks_per_second": rate, "p50_us": p50, "p99_us": p99})
    }

    fn figures(&self) -> [Spread; 3] {
        let figures: [fn(&Run) -> f64; 3] = [|it| it.rate, |it| it.p50_us, |it| it.p99_us];
        figures.map(|figure| Spread::of(self.0.iter().map(figure)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_figures_are_the_medians_of_the_runs() {
        let mut single = Single::default();
        single.add_run(vec![Duration::from_micros(1)]);
        single.add_run((0..1000).rev().map(Duration::from_micros).collect());
        single.add_run(vec![Duration::from_secs(1)]);
        assert_eq!(single.text(), "    2,002/s   p50    500 µs   p99    990 µs");
    }
}
