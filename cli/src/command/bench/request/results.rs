//! The runs of `zmesh bench request`, as text and as JSON.

use serde_json::{Value, json};

use super::super::spread::Spread;
use super::super::systems::Systems;
use super::owners::Place;
use super::{Plan, Run};
use crate::output::thousands;

/// The paths whose ratios are shown.
const COMPARED: [[&str; 2]; 4] = [
    ["mesh", "NATS"],
    ["Rust", "mesh"],
    ["Rust", "NATS"],
    ["bare", "NATS"],
];

pub(super) struct Results {
    /// There is one `None` if the owners are unknown.
    places: Vec<Option<Place>>,
    series: Vec<Series>,
}

/// The runs of one path, with one place of the owner if it has one.
struct Series {
    name: String,
    place: Option<Place>,
    runs: Vec<Run>,
}

impl Series {
    /// The rate, the p50 and the p99.
    fn figures(&self) -> [Spread; 3] {
        let figures: [fn(&Run) -> f64; 3] = [Run::rate, |it| it.p50_us, |it| it.p99_us];
        figures.map(|of| Spread::of(self.runs.iter().map(of)))
    }

    fn line(&self) -> String {
        let [rate, p50, p99] = self.figures().map(|it| it.median);
        let name = &self.name;
        let rate = thousands(rate as u64);
        format!("{name:<6} {rate:>9}/s   p50 {p50:>7.1} µs   p99 {p99:>7.1} µs")
    }
}

impl Results {
    pub(super) fn new(places: &[Place]) -> Self {
        let places = match places {
            [] => vec![None],
            _ => places.iter().copied().map(Some).collect(),
        };
        let series = Vec::new();
        Self { places, series }
    }

    pub(super) fn add(&mut self, name: String, place: Option<Place>, run: Run) {
        let mut all = self.series.iter_mut();
        match all.find(|it| it.name == name && it.place == place) {
            Some(series) => series.runs.push(run),
            None => self.series.push(Series {
                name,
                place,
                runs: vec![run],
            }),
        }
    }

    /// The top level has the last place, because most owners of a large mesh are at a third node.
    pub(super) fn json(&self, plan: &Plan, systems: &Systems) -> Value {
        let mut all = self.json_of(self.places.last().copied().flatten());
        all["in_flight"] = plan.in_flight.into();
        all["size"] = plan.size.into();
        all["count"] = plan.count.into();
        all["runs"] = plan.runs.into();
        all["systems"] = systems.json();
        all["owners"] = json!({});
        for place in self.places.iter().flatten() {
            all["owners"][place.key()] = self.json_of(Some(*place));
        }
        all
    }

    /// The results and their ratios, grouped by the place of the service's owner.
    pub(super) fn text(&self, plan: &Plan, systems: &Systems) -> String {
        let size = plan.size;
        let in_flight = plan.in_flight;
        let runs = plan.runs;
        let count = thousands(plan.count);
        let mut lines = vec![format!(
            "{systems}\nrequests of {size} bytes, {in_flight} in flight, medians of {runs} runs of \
             {count}"
        )];
        let without_owner = self.series.iter().filter(|it| it.place.is_none());
        lines.extend(without_owner.map(Series::line));

        for place in self.places.iter().copied() {
            if let Some(it) = place {
                lines.push(format!("\nwith the owner at {}", it.describe()));
                let there = self.series.iter().filter(|it| it.place == place);
                lines.extend(there.map(Series::line));
            }
            lines.extend(self.ratios(["mesh", "proxy"], place).map(|[rate, p50]| {
                format!(
                    "ratio: {:.2} of the proxy's rate ({:.2} to {:.2}), {:.2} of its p50 ({:.2} to \
                     {:.2})",
                    rate.median, rate.min, rate.max, p50.median, p50.min, p50.max
                )
            }));
            lines.extend(COMPARED.into_iter().filter_map(|[own, other]| {
                let [rate, p50] = self.ratios([own, other], place)?.map(|it| it.median);
                Some(format!(
                    "{own} / {other}: {rate:.2} × the rate, {p50:.2} × the p50"
                ))
            }));
        }

        lines.join("\n")
    }

    fn json_of(&self, place: Option<Place>) -> Value {
        let mut all = json!({});
        for series in self.with(place) {
            let [rate, p50, p99] = series.figures().map(|it| it.json());
            all[series.name.to_lowercase()] =
                json!({"requests_per_second": rate, "p50_us": p50, "p99_us": p99});
        }

        if let Some([rate, p50]) = self.ratios(["mesh", "proxy"], place) {
            all["rate_ratio"] = rate.json();
            all["p50_ratio"] = p50.json();
        }

        for [own, other] in COMPARED {
            if let Some([rate, p50]) = self.ratios([own, other], place) {
                all[format!("{own}_to_{other}").to_lowercase()] =
                    json!({"requests_per_second": rate.median, "p50_us": p50.median});
            }
        }
        all
    }

    /// The series with this place of the owner, and those without an owner.
    fn with(&self, place: Option<Place>) -> impl Iterator<Item = &Series> {
        self.series
            .iter()
            .filter(move |it| it.place.is_none() || it.place == place)
    }

    /// The ratios of the rates and of the p50, if both paths were measured.
    fn ratios(&self, names: [&str; 2], place: Option<Place>) -> Option<[Spread; 2]> {
        let [own, other] = names.map(|name| self.with(place).find(|it| it.name == name));
        let pairs = own?.runs.iter().zip(&other?.runs);
        Some([
            Spread::of(pairs.clone().map(|(own, other)| own.rate() / other.rate())),
            Spread::of(pairs.map(|(own, other)| own.p50_us / other.p50_us)),
        ])
    }
}
