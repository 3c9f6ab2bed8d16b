//! All measurements of docs/design/results-detection.md, written as tables.

use std::fmt::Write;
use std::time::Duration;

use super::measure::{Crash, Detection, Heal, Traffic};
use super::measure::{churn, detection, heal, percentile, spread, starved, traffic};
use super::mesh::Mesh;
use crate::sim::Time;

/// The plan of the measurements.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Numbers of members, each with the number of crashes of each kind at each packet loss.
    pub sizes: Vec<(usize, usize)>,
    /// Packet losses, in percent.
    pub losses: Vec<u32>,
    /// Network partitions: number of members, duration in seconds, and repetitions.
    pub cuts: Vec<(usize, u64, usize)>,
    /// Number of members in the mesh with paused members, and the numbers of paused ones.
    pub starved: (usize, Vec<usize>),
    /// Number of members in a mesh that loses half of them, and the seconds after which its traffic
    /// is measured.
    pub half_dead: (usize, Vec<u64>),
}

impl Plan {
    /// The measurements that docs/design/results-detection.md shows.
    pub fn full() -> Self {
        Self {
            sizes: vec![(3, 150), (32, 60), (256, 8), (1000, 4)],
            losses: vec![0, 10, 25],
            cuts: vec![
                (5, 10, 40),
                (5, 60, 40),
                (5, 600, 40),
                (32, 10, 20),
                (32, 60, 20),
                (32, 600, 10),
                (256, 60, 3),
                (256, 600, 1),
            ],
            starved: (128, vec![1, 2, 4, 8, 16, 32]),
            half_dead: (32, vec![60, 900, 3600, 14_400]),
        }
    }

    /// A plan of short measurements.
    pub fn quick() -> Self {
        Self {
            sizes: vec![(3, 20), (32, 6)],
            losses: vec![0, 25],
            cuts: vec![(5, 10, 3), (5, 60, 3), (32, 60, 1)],
            starved: (32, vec![1, 8]),
            half_dead: (8, vec![60]),
        }
    }

    /// Runs all measurements, and returns the tables. Calls `progress` before each step.
    pub fn run(&self, progress: impl Fn(&str)) -> String {
        let (mut found, mut traffic) = (String::new(), String::new());
        for &(nodes, crashes) in &self.sizes {
            progress(&format!("{nodes} members"));
            let mut mesh = Mesh::new(nodes, nodes as u64);
            traffic += &start_and_traffic(&mut mesh);
            found += &self.crashes(&mut mesh, crashes);
        }
        progress("paused members");
        let starved = self.starved();
        progress("network partitions");
        let heals = self.heals();
        progress("members that never return");
        let half_dead = self.half_dead();
        let tables = [
            DETECTION, &found, STARVED, &starved, TRAFFIC, &traffic, HEALS, &heals, HALF_DEAD,
            &half_dead,
        ];
        tables.concat()
    }

    fn crashes(&self, mesh: &mut Mesh, crashes: usize) -> String {
        let mut rows = String::new();
        for loss in &self.losses {
            mesh.lose_packets(f64::from(*loss) / 100.0);
            mesh.run(Duration::from_secs(5));
            let lost = detection(mesh, Crash::HostLost, crashes);
            let killed = detection(mesh, Crash::Killed, crashes);
            let hours = lost.watched.as_secs_f64() / 3600.0;
            let _ = writeln!(
                rows,
                "| {} | {loss} % | {} | {} | {} in {hours:.1} h |",
                mesh.size(),
                times(&lost),
                times(&killed),
                lost.false_deaths,
            );
        }
        rows
    }

    fn starved(&self) -> String {
        let (nodes, counts) = &self.starved;
        let mut rows = String::new();
        for count in counts {
            let mut mesh = Mesh::started(*nodes, 7);
            mesh.run(Duration::from_secs(10));
            let deaths = starved(&mut mesh, *count, Duration::from_secs(60));
            let (healthy, starved) = (deaths.healthy, deaths.starved);
            let _ = writeln!(rows, "| {nodes} | {count} | {healthy} | {starved} |");
        }
        rows
    }

    fn heals(&self) -> String {
        let mut rows = String::new();
        for &(nodes, seconds, times) in &self.cuts {
            let mut mesh = Mesh::started(nodes, seconds);
            let cut = Duration::from_secs(seconds);
            let heals: Vec<Heal> = (0..times).map(|_| heal(&mut mesh, cut)).collect();
            let deaths: usize = heals.iter().map(|heal| heal.deaths_inside).sum();
            let took = one_view(&heals);
            let _ = writeln!(
                rows,
                "| {nodes} | {seconds} | {times} | {took} | {deaths} |"
            );
        }
        rows
    }

    /// Measures the traffic of a mesh after half of it was lost permanently.
    fn half_dead(&self) -> String {
        let (nodes, times) = &self.half_dead;
        let mut mesh = Mesh::started(*nodes, 11);
        for host in &mesh.running()[nodes / 2..] {
            mesh.lose_host(*host);
        }
        let begun = mesh.now;
        let mut rows = String::new();
        for seconds in times {
            let time = begun + Duration::from_secs(*seconds);
            mesh.run(time.saturating_sub(mesh.now));
            let rate = traffic(&mut mesh, Duration::from_secs(60), Mesh::run);
            let (packets, connections) = (rate.packets, rate.connections);
            let _ = writeln!(
                rows,
                "| {nodes} | {seconds} | {packets:.0} | {connections:.2} |"
            );
        }
        rows
    }
}

const DETECTION: &str = "\
## Time to detection

| members | packet loss | host lost | process killed | mistakes |
| --- | --- | --- | --- | --- |
";

const STARVED: &str = "
## Paused members

| members | paused members | healthy, declared dead | paused, declared dead |
| --- | --- | --- | --- |
";

const TRAFFIC: &str = "
## Start, updates and traffic

| members | start, s | update, s | idle, B/s | churn, B/s |
| --- | --- | --- | --- | --- |
";

const HEALS: &str = "
## Network partitions

| members | cut for, s | cuts | one view | mistakes |
| --- | --- | --- | --- | --- |
";

const HALF_DEAD: &str = "
## Members that never return

| members | dead for, s | packets, B/s | new connections, 1/s |
| --- | --- | --- | --- |
";

fn start_and_traffic(mesh: &mut Mesh) -> String {
    let seconds = Duration::from_secs;
    mesh.start_all(seconds(1));
    let start = mesh.run_until(seconds(600), Mesh::is_one);
    let start = start.expect("without faults, all members join each other");
    // Wait until all idle connections that will stay are established.
    mesh.run(seconds(80));
    let rate = |it: Traffic| format!("{:.0} ({:.0})", it.packets, it.written);
    let idle = rate(traffic(mesh, seconds(20), Mesh::run));
    // In the largest mesh, churn would take too long to simulate.
    let churn = (mesh.size() < 1000).then(|| rate(traffic(mesh, seconds(120), churn)));
    mesh.run_until(seconds(60), Mesh::is_one);
    let updates = if mesh.size() < 100 { 40 } else { 10 };
    let spread = spread(mesh, updates);
    format!(
        "| {} | {:.1} | {} | {idle} | {} |\n",
        mesh.size(),
        start.as_secs_f64(),
        median_and(100, &spread, 2) + &never(updates - spread.len()),
        churn.unwrap_or("–".into()),
    )
}

fn times(found: &Detection) -> String {
    median_and(99, &found.times, 2) + &never(found.missed)
}

fn one_view(heals: &[Heal]) -> String {
    let mut times: Vec<Time> = heals.iter().filter_map(|heal| heal.took).collect();
    times.sort_unstable();
    median_and(100, &times, 1) + &never(heals.len() - times.len())
}

/// The median and another percentile in seconds, or a dash if there are no times.
fn median_and(percent: usize, sorted: &[Time], digits: usize) -> String {
    if sorted.is_empty() {
        return "–".into();
    }

    let [median, other] = [50, percent].map(|it| percentile(sorted, it).as_secs_f64());
    format!("{median:.digits$} / {other:.digits$}")
}

fn never(count: usize) -> String {
    match count {
        0 => String::new(),
        _ => format!(" ({count} never)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_never_happened_has_no_time() {
        let undetected = Detection {
            missed: 2,
            ..Detection::default()
        };
        assert_eq!(times(&undetected), "– (2 never)");
        assert_eq!(one_view(&[Heal::default()]), "– (1 never)");
    }
}
