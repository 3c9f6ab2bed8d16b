//! The sections of the screen as rows that can be sorted.

use std::cmp::Ordering;
use std::time::Duration;

use zmesh_node::report::current::{Connection, Link};

use super::sample::{History, dropped, format_short, requests};
use super::work;
use crate::output::Align::{self, *};
use crate::output::{Table, age, bytes};

/// The column `MSG/s` of the topics.
const TOPIC_RATE_COLUMN: usize = 2;
/// The column `BUFFER` of the clients.
const CLIENT_BUFFER_COLUMN: usize = 7;

/// The column by which rows are sorted, and the direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SortOrder {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

impl SortOrder {
    pub(super) fn ascending(column: usize) -> Self {
        Self {
            column,
            is_descending: false,
        }
    }

    pub(super) fn descending(column: usize) -> Self {
        Self {
            column,
            is_descending: true,
        }
    }
}

/// A section of the screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Nodes,
    Links,
    Topics,
    Clients,
    Services,
    Queues,
}

impl Section {
    pub(super) const ALL: [Self; 6] = [
        Self::Nodes,
        Self::Links,
        Self::Topics,
        Self::Clients,
        Self::Services,
        Self::Queues,
    ];

    pub(super) fn name(self) -> &'static str {
        ["Nodes", "Links", "Topics", "Clients", "Services", "Queues"][self as usize]
    }

    /// The section's name, with the node that it describes.
    pub(super) fn title(self, history: &History) -> String {
        match self {
            Self::Nodes | Self::Topics | Self::Services | Self::Queues => self.name().into(),
            Self::Links | Self::Clients => format!("{} of {}", self.name(), history.now.node),
        }
    }

    /// The order of the rows until the user chooses another.
    pub(super) fn first_order(self) -> SortOrder {
        match self {
            Self::Nodes | Self::Links | Self::Services | Self::Queues => SortOrder::ascending(0),
            Self::Topics => SortOrder::descending(TOPIC_RATE_COLUMN),
            Self::Clients => SortOrder::descending(CLIENT_BUFFER_COLUMN),
        }
    }

    /// The title and alignment of each column, in the order of a row's cells.
    pub(super) fn columns(self) -> &'static [(&'static str, Align)] {
        match self {
            Self::Nodes => &[
                ("NODE", Left),
                ("STATE", Left),
                ("PUB/s", Right),
                ("DELIV/s", Right),
                ("DROP/s", Right),
                ("P99", Right),
                ("REQ/s", Right),
                ("TASKS", Right),
                ("BUFFER", Right),
                ("CLIENTS", Right),
                ("LINKS", Right),
                ("OWNS", Right),
            ],
            Self::Links => &[
                ("PEER", Left),
                ("STATE", Left),
                ("MSG/s", Right),
                ("BYTES/s", Right),
                ("PENDING", Right),
                ("RTT", Right),
                ("PREFIXES", Right),
                ("SESSIONS", Right),
            ],
            Self::Topics => &[
                ("TOPIC", Left),
                ("PUBLISHERS AT", Left),
                ("MSG/s", Right),
                ("BYTES/s", Right),
            ],
            Self::Clients => &[
                ("CLIENT", Left),
                ("TYPE", Left),
                ("AGE", Right),
                ("PREFIXES", Right),
                ("PUB/s", Right),
                ("DELIV/s", Right),
                ("DROPPED", Right),
                ("BUFFER", Right),
                ("NOTE", Left),
            ],
            Self::Services => &[
                ("SERVICE", Left),
                ("OWNER", Left),
                ("WORKERS", Right),
                ("IN FLIGHT", Right),
                ("WAITING", Right),
                ("REQ/s", Right),
                ("FAIL/s", Right),
                ("FAILED", Right),
            ],
            Self::Queues => &[
                ("QUEUE", Left),
                ("OWNER", Left),
                ("REPLICA", Left),
                ("WORKERS", Right),
                ("WAITING", Right),
                ("IN FLIGHT", Right),
                ("DONE/s", Right),
                ("DEAD", Right),
            ],
        }
    }
}

/// A cell: its text, and the number by which it is sorted, if it has one.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Cell {
    pub(super) text: String,
    number: Option<f64>,
}

impl Cell {
    pub(super) fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            number: None,
        }
    }

    pub(super) fn number(number: f64, text: String) -> Self {
        Self {
            text,
            number: Some(number),
        }
    }

    pub(super) fn count(number: impl Into<u64>) -> Self {
        let number = number.into() as f64;
        Self::number(number, format_short(number))
    }

    pub(super) fn rate(rate: Option<f64>) -> Self {
        rate.map_or(Self::text(""), |rate| {
            Self::number(rate, format_short(rate))
        })
    }

    fn bytes(count: u64) -> Self {
        Self::number(count as f64, bytes(count))
    }

    fn byte_rate(rate: Option<f64>) -> Self {
        rate.map_or(Self::text(""), |rate| {
            Self::number(rate, bytes(rate as u64))
        })
    }

    fn micros(micros: Option<u64>) -> Self {
        micros.map_or(Self::text(""), |micros| {
            let shown = format!("{:.3?}", Duration::from_micros(micros));
            Self::number(micros as f64, trim_zeros(&shown))
        })
    }

    fn compare(&self, other: &Self) -> Ordering {
        match (self.number, other.number) {
            (Some(one), Some(other)) => one.total_cmp(&other),
            (None, Some(_)) => Ordering::Less,
            (Some(_), None) => Ordering::Greater,
            (None, None) => self.text.cmp(&other.text),
        }
    }
}

/// A time without trailing zeros: `2.500ms` is `2.5ms`.
fn trim_zeros(shown: &str) -> String {
    let unit = shown.find(|c: char| c != '.' && !c.is_ascii_digit());
    let (number, unit) = shown.split_at(unit.unwrap_or(shown.len()));
    let number = if number.contains('.') {
        number.trim_end_matches('0').trim_end_matches('.')
    } else {
        number
    };
    format!("{number}{unit}")
}

/// The rows of a section.
pub(super) struct Grid {
    pub(super) section: Section,
    pub(super) rows: Vec<Vec<Cell>>,
}

impl Grid {
    pub(super) fn of(section: Section, history: &History) -> Self {
        let rows = match section {
            Section::Nodes => node_rows(history),
            Section::Links => link_rows(history),
            Section::Topics => topic_rows(history),
            Section::Clients => client_rows(history),
            Section::Services => work::service_rows(history),
            Section::Queues => work::queue_rows(history),
        };
        Self { section, rows }
    }

    /// Sorts by a column. Rows with equal values keep the order of the first column.
    pub(super) fn sort(&mut self, order: SortOrder) {
        let SortOrder {
            column,
            is_descending,
        } = order;
        self.rows.sort_by(|one, other| {
            let order = one[column].compare(&other[column]);
            let order = if is_descending {
                order.reverse()
            } else {
                order
            };
            order.then_with(|| one[0].compare(&other[0]))
        });
    }

    pub(super) fn to_table(&self) -> Table {
        let mut table = Table::new(self.section.columns());
        for row in &self.rows {
            table.row(row.iter().map(|cell| cell.text.clone()));
        }
        table
    }
}

/// A row for each member. One without an overview has only its name and state.
fn node_rows(history: &History) -> Vec<Vec<Cell>> {
    let sample = &history.now;
    let members = sample.mesh.members.iter();
    let rows = members.map(|member| {
        let name = member.name.as_str();
        let silent = sample
            .mesh
            .nodes
            .iter()
            .filter(|it| it.error.is_some())
            .any(|it| it.name == name);
        let Some(overview) = sample.overview(name) else {
            let state = if silent && member.state == "alive" {
                "silent"
            } else {
                &member.state
            };
            let mut row = vec![Cell::text(name), Cell::text(state)];
            row.resize(Section::Nodes.columns().len(), Cell::text(""));
            return row;
        };

        let state = match member.state.as_str() {
            "alive" => &overview.node.state,
            other => other,
        };
        let down = overview.links_down.len() as u32;
        let links = match down {
            0 => overview.links_up.to_string(),
            _ => format!("{}/{}", overview.links_up, overview.links_up + down),
        };
        vec![
            Cell::text(name),
            Cell::text(state),
            Cell::rate(history.node_rate(name, |it| it.node.taken_messages)),
            Cell::rate(history.node_rate(name, |it| it.node.delivered_messages)),
            Cell::rate(history.node_rate(name, dropped)),
            Cell::micros(history.done_us(name, 0.99)),
            Cell::rate(history.node_rate(name, requests)),
            Cell::count(overview.tasks.ready),
            Cell::bytes(overview.queued_bytes),
            Cell::count(overview.node.connections),
            Cell::number(overview.links_up.into(), links),
            Cell::number(
                overview.node.partitions.into(),
                overview.node.partitions.to_string(),
            ),
        ]
    });
    rows.collect()
}

/// A row for each link of the selected node. Rates need an earlier sample of the same node.
fn link_rows(history: &History) -> Vec<Vec<Cell>> {
    let before = history
        .before
        .as_ref()
        .filter(|it| it.node == history.now.node)
        .and_then(|it| it.links.as_ref());
    let earlier = |peer: &str, counter: fn(&Link) -> u64| {
        before?
            .links
            .iter()
            .find(|link| link.peer == peer)
            .map(counter)
    };
    let now = history.now.links.iter().flat_map(|it| &it.links);
    let rows = now.map(|link| {
        let rate =
            |counter: fn(&Link) -> u64| history.rate(earlier(&link.peer, counter), counter(link));
        vec![
            Cell::text(&link.peer),
            Cell::text(link.relay.as_ref().map_or(&*link.state, |_| "relayed")),
            Cell::rate(rate(|link| link.messages)),
            Cell::byte_rate(rate(|link| link.bytes)),
            Cell::bytes(link.pending_bytes),
            Cell::micros(link.rtt_us),
            Cell::count(link.prefixes),
            Cell::count(link.sessions),
        ]
    });
    rows.collect()
}

fn topic_rows(history: &History) -> Vec<Vec<Cell>> {
    let overviews = history.now.overviews();
    let rows = overviews.flat_map(|overview| {
        overview.topics.iter().map(|topic| {
            vec![
                Cell::text(&topic.topic),
                Cell::text(&overview.node.name),
                Cell::rate(Some(topic.messages_per_second)),
                Cell::byte_rate(Some(topic.bytes_per_second)),
            ]
        })
    });
    rows.collect()
}

/// A row for each client of the selected node. Rates need an earlier sample of the same node.
fn client_rows(history: &History) -> Vec<Vec<Cell>> {
    let before = history
        .before
        .as_ref()
        .filter(|it| it.node == history.now.node)
        .and_then(|it| it.clients.as_ref());
    let earlier = |id: u64, counter: fn(&Connection) -> u64| {
        before?
            .connections
            .iter()
            .find(|client| client.id == id)
            .map(counter)
    };
    let now = history.now.clients.iter().flat_map(|it| &it.connections);
    let rows = now.map(|client| {
        let rate = |counter: fn(&Connection) -> u64| {
            history.rate(earlier(client.id, counter), counter(client))
        };
        vec![
            Cell::text(&client.peer),
            Cell::text(&client.socket_type),
            Cell::number(client.age_seconds, age(client.age_seconds)),
            Cell::count(client.subscriptions),
            Cell::rate(rate(|client| client.taken_messages)),
            Cell::rate(rate(|client| client.delivered_messages)),
            Cell::count(client.dropped_messages),
            Cell::bytes(client.queue_bytes),
            Cell::text(note(client)),
        ]
    });
    rows.collect()
}

/// Whether the client is slow or blocked.
fn note(client: &Connection) -> String {
    let full = client.full_for_seconds;
    let full = full.map(|seconds| format!("full {}", age(seconds)));
    let stuck = client
        .stuck_for_seconds
        .map(|it| format!("stuck {}", age(it)));
    let throttled = client.paused.then(|| "throttled".to_string());
    let notes: Vec<String> = full.or(stuck).into_iter().chain(throttled).collect();
    notes.join(", ")
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::*;
    use zmesh_node::report::current::{
        Connections, Links, Member, Mesh, MeshNode, Node, Overview, Queue, Service, Topic,
        WorkerTotals,
    };

    fn service() -> Service {
        Service {
            name: "risk".into(),
            owner: "a".into(),
            failed_total: [("timeout".into(), 3)].into(),
            requests_per_second: 12.0,
            staff: WorkerTotals {
                workers: 2,
                outstanding: 1,
                ..WorkerTotals::default()
            },
            ..Service::default()
        }
    }

    fn queue(done_total: u64) -> Queue {
        Queue {
            name: "thumbs".into(),
            owner: "a".into(),
            copy: Some("b".into()),
            ready: 7,
            dead: 1,
            done_total,
            ..Queue::default()
        }
    }

    fn sample(at_ms: u64, taken: u64) -> Sample {
        let member = |name: &str, state: &str| Member {
            name: name.into(),
            state: state.into(),
            ..Member::default()
        };
        let node = Node {
            name: "a".into(),
            state: "ready".into(),
            taken_messages: taken,
            ..Node::default()
        };
        let topic = |name: &str, rate| Topic {
            topic: name.into(),
            messages_per_second: rate,
            ..Topic::default()
        };
        let overview = Overview {
            node,
            topics: vec![topic("slow", 1.0), topic("fast", 1000.0)],
            ..Overview::default()
        };
        let answered = MeshNode {
            name: "a".into(),
            error: None,
            overview: Some(overview),
        };
        let link = Link {
            peer: "b".into(),
            messages: 2 * taken,
            rtt_us: Some(2500),
            ..Link::default()
        };
        let client = Connection {
            id: 1,
            peer: "c:1".into(),
            delivered_messages: 3 * taken,
            full_for_seconds: Some(3.0),
            ..Connection::default()
        };
        Sample {
            mesh: Mesh {
                at_ms,
                members: vec![member("a", "alive"), member("b", "dead")],
                nodes: vec![answered],
                services: vec![service()],
                queues: vec![queue(taken)],
                ..Mesh::default()
            },
            node: "a".into(),
            links: Some(Links { links: vec![link] }),
            clients: Some(Connections {
                endpoints: Vec::new(),
                connections: vec![client],
            }),
            missing: None,
        }
    }

    fn rows(section: Section) -> Vec<Vec<String>> {
        let mut history = History::new(sample(1000, 10));
        history.push(sample(2000, 30));
        let mut grid = Grid::of(section, &history);
        grid.sort(section.first_order());
        let columns = section.columns().len();
        assert!(grid.rows.iter().all(|row| row.len() == columns));
        grid.rows
            .into_iter()
            .map(|row| row.into_iter().map(|cell| cell.text).collect())
            .collect()
    }

    #[test]
    fn each_section_shows_the_rates_of_its_counters() {
        let nodes = rows(Section::Nodes);
        assert_eq!(nodes[0][..3], ["a", "ready", "20"]);
        assert_eq!(nodes[1][..3], ["b", "dead", ""]);
        assert_eq!(rows(Section::Links)[0][2], "40");
        assert_eq!(rows(Section::Links)[0][5], "2.5ms");
        assert_eq!(rows(Section::Clients)[0][5], "60");
        assert_eq!(rows(Section::Clients)[0][8], "full 3s");
        assert_eq!(rows(Section::Topics)[0][0], "fast");
        let risk = ["risk", "a", "2", "1", "0", "12", "0", "3"];
        assert_eq!(rows(Section::Services), [risk]);
        let thumbs = ["thumbs", "a", "b, begun", "0", "7", "0", "20", "1"];
        assert_eq!(rows(Section::Queues), [thumbs]);
    }

    #[test]
    fn numbers_are_sorted_as_numbers_and_both_ways() {
        let history = History::new(sample(1000, 1));
        let mut grid = Grid::of(Section::Topics, &history);
        grid.sort(SortOrder::ascending(2));
        assert_eq!(grid.rows[0][0].text, "slow");
        grid.sort(SortOrder::descending(2));
        assert_eq!(grid.rows[0][0].text, "fast");
    }

    #[test]
    fn times_have_no_trailing_zeros() {
        assert_eq!(trim_zeros("100.000µs"), "100µs");
        assert_eq!(trim_zeros("2.500ms"), "2.5ms");
        assert_eq!(trim_zeros("10s"), "10s");
    }
}
