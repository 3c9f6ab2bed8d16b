//! Draws the screen: a summary of the mesh, the sections, the rows of one of them, and the keys.

use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span, Text};
use ratatui::widgets::{Cell, Paragraph, Row, Table, TableState};
use zmesh_node::findings::Level;

use super::app::App;
use super::grid::{Grid, Section};
use super::sample;
use crate::output::{Align, printable};

const KEYS: &str = "1-6/Tab section  \u{2190}\u{2192} sort  r reverse  \u{2191}\u{2193} choose  \
                    Enter clients  n/p node  q leave";

/// Maximum width of a text column while other columns would be cut.
const MAX_COLUMN_WIDTH: usize = 40;

/// How many lines the findings take at most.
const FINDING_LINES: usize = 4;

/// Draws the whole screen: headline, findings, tabs, the section's table and the keys.
pub(super) fn draw(frame: &mut Frame, app: &App) {
    let lines = warning_lines(app);
    let rows = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(lines.len().max(1) as u16),
        Constraint::Length(1),
        Constraint::Min(1),
        Constraint::Length(1),
    ]);

    let [head, trouble, tabs, body, keys] = rows.areas(frame.area());
    if let Some(history) = &app.history {
        let headline = printable(&sample::headline(history));
        frame.render_widget(bold(headline), head);
        frame.render_widget(tab_line(app), tabs);
    }

    frame.render_widget(Paragraph::new(lines), trouble);
    if let Some(grid) = app.grid() {
        draw_table(frame, app, &grid, body);
    }
    frame.render_widget(Paragraph::new(KEYS).style(dim()), keys);
}

fn bold(text: String) -> Paragraph<'static> {
    Paragraph::new(text).style(Style::new().add_modifier(Modifier::BOLD))
}

fn dim() -> Style {
    Style::new().add_modifier(Modifier::DIM)
}

/// The worst findings, after a warning if the data on the screen is old or incomplete.
fn warning_lines(app: &App) -> Vec<Line<'static>> {
    let red = |text: &str| Line::styled(printable(text), Color::Red);
    if let Some(error) = &app.failure {
        return vec![red(&format!("OLD, no answer: {error}"))];
    }
    let Some(history) = &app.history else {
        return Vec::new();
    };

    let mut lines: Vec<_> = history
        .now
        .missing
        .as_deref()
        .map(red)
        .into_iter()
        .collect();
    lines.extend(
        history
            .findings()
            .iter()
            .map(|finding| match finding.level {
                Level::Minor | Level::Warning => Line::styled(sample::line(finding), Color::Yellow),
                _ => red(&sample::line(finding)),
            }),
    );
    if lines.len() > FINDING_LINES {
        let more = lines.split_off(FINDING_LINES - 1).len();
        lines.push(format!("and {more} more findings: `zmesh doctor` lists them").into());
    }

    if lines.is_empty() {
        lines.push(Line::styled("no findings", dim()));
    }
    lines
}

fn tab_line(app: &App) -> Line<'static> {
    let mut spans = Vec::new();
    for (number, section) in Section::ALL.into_iter().enumerate() {
        let name = match (&app.history, section == app.section) {
            (Some(history), true) => section.title(history),
            _ => section.name().into(),
        };
        let text = format!(" {} {} ", number + 1, printable(&name));
        spans.push(if section == app.section {
            Span::styled(text, Style::new().add_modifier(Modifier::REVERSED))
        } else {
            Span::styled(text, dim())
        });
    }
    Line::from(spans)
}

/// Draws a section's rows, and marks the sort column and the selected row.
fn draw_table(frame: &mut Frame, app: &App, grid: &Grid, area: Rect) {
    let columns = grid.section.columns();
    let order = app.order();
    let titles = columns.iter().enumerate().map(|(number, (name, align))| {
        let mark = match (number == order.column, order.is_descending) {
            (false, _) => "",
            (true, true) => "\u{2193}",
            (true, false) => "\u{2191}",
        };
        aligned(format!("{name}{mark}"), *align)
    });

    let header = Row::new(titles).style(Style::new().add_modifier(Modifier::BOLD));
    let rows = grid.rows.iter().map(|row| {
        let cells = row
            .iter()
            .zip(columns)
            .map(|(cell, (_, align))| aligned(shown(&cell.text), *align));
        Row::new(cells).style(row_style(grid.section, &row[1].text))
    });

    let widths = (0..columns.len()).map(|column| {
        let longest = grid
            .rows
            .iter()
            .map(|row| shown(&row[column].text))
            .map(|text| text.chars().count())
            .max()
            .unwrap_or(0);
        let (name, _) = columns[column];
        let mark_width = if column == order.column { 1 } else { 0 };
        let title = name.len() + mark_width;
        Constraint::Length(longest.max(title).min(MAX_COLUMN_WIDTH) as u16)
    });

    let table = Table::new(rows, widths.collect::<Vec<_>>())
        .header(header)
        .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED));
    let mut state = TableState::new().with_selected(app.row(grid.rows.len()));
    frame.render_stateful_widget(table, area, &mut state);

    if grid.rows.is_empty() && area.height > 1 {
        let below = Rect {
            y: area.y + 1,
            height: 1,
            ..area
        };
        frame.render_widget(Paragraph::new("none").style(dim()), below);
    }
}

fn shown(text: &str) -> String {
    match text {
        "" => "-".into(),
        _ => printable(text),
    }
}

fn aligned(text: String, align: Align) -> Cell<'static> {
    Cell::new(Text::from(text).alignment(match align {
        Align::Left => Alignment::Left,
        Align::Right => Alignment::Right,
    }))
}

/// The colour of a row of nodes or links, by its state.
fn row_style(section: Section, state: &str) -> Style {
    let by_state = [Section::Nodes, Section::Links].contains(&section);
    match state {
        "dead" | "silent" | "down" if by_state => Style::new().fg(Color::Red),
        "suspect" | "joining" | "leaving" if by_state => Style::new().fg(Color::Yellow),
        "left" if by_state => dim(),
        _ => Style::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::*;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use zmesh_node::report::current::{Kept, Member, Mesh, MeshNode, Node, Overview, Topic};

    fn node(number: usize) -> MeshNode {
        let name = format!("node{number}");
        let node = Node {
            name: name.clone(),
            state: "ready".into(),
            ..Node::default()
        };
        let topic = Topic {
            topic: "\u{1b}[2J".into(),
            ..Topic::default()
        };
        MeshNode {
            name,
            error: None,
            overview: Some(Overview {
                node,
                topics: vec![topic],
                ..Overview::default()
            }),
        }
    }

    fn app(nodes: usize) -> App {
        let member = |number| Member {
            name: format!("node{number}"),
            state: "alive".into(),
            ..Member::default()
        };
        let mut app = App::new();
        app.add_sample(Ok(Sample {
            mesh: Mesh {
                cluster: "test".into(),
                node: "node0".into(),
                members: (0..nodes).map(member).collect(),
                nodes: (0..nodes).map(node).collect(),
                ..Mesh::default()
            },
            ..Sample::default()
        }));
        app
    }

    fn screen(app: &App, width: u16, height: u16) -> Vec<String> {
        let backend = TestBackend::new(width, height);
        let mut terminal = Terminal::new(backend).expect("a terminal in memory");
        terminal.draw(|frame| draw(frame, app)).expect("drawn");
        let cells = terminal.backend().buffer().content();
        let rows = cells.chunks(width.into());
        rows.map(|row| row.iter().map(|cell| cell.symbol()).collect())
            .collect()
    }

    #[test]
    fn eighty_columns_show_every_column_and_the_keys() {
        for section in Section::ALL {
            let mut app = app(3);
            app.section = section;
            let shown = screen(&app, 80, 24);
            assert!(shown[0].starts_with("test: 3 alive"), "{shown:#?}");
            assert!(shown[23].contains("q leave"), "{shown:#?}");
            for (name, _) in section.columns() {
                assert!(shown[3].contains(name), "{name}: {shown:#?}");
            }
        }
    }

    #[test]
    fn drawing_works_with_any_terminal_size_and_many_nodes() {
        for (width, height) in [(1, 1), (10, 4), (80, 24), (300, 100)] {
            screen(&app(0), width, height);
            screen(&app(500), width, height);
        }
        assert!(screen(&app(3), 120, 40)[4].starts_with("node0"));
    }

    #[test]
    fn a_warning_names_the_node_whose_last_values_fill_their_memory() {
        let mut app = app(3);
        let mut sample = app.history.take().expect("a sample").now;
        for (bytes, warning) in [
            (50, "no findings"),
            (95, "minor: last values take 95 % of their memory at node1"),
        ] {
            let overview = sample.mesh.nodes[1].overview.as_mut();
            overview.expect("it answers").kept = Kept {
                topics: 1,
                bytes,
                limit_bytes: 100,
                ..Kept::default()
            };
            app.add_sample(Ok(sample.clone()));
            let shown = screen(&app, 200, 24);
            assert!(shown[1].trim_end().starts_with(warning), "{shown:#?}");
            let headline = format!("last values fill {bytes}% at node1");
            assert!(shown[0].contains(&headline), "{shown:#?}");
        }
    }

    #[test]
    fn a_topic_cannot_move_the_cursor_and_a_failure_is_shown() {
        let mut app = app(1);
        app.section = Section::Topics;
        app.add_sample(Err(anyhow::anyhow!("nobody there")));
        let shown = screen(&app, 80, 24);
        assert!(shown[1].starts_with("OLD, no answer: nobody there"));
        assert!(shown[4].starts_with("\\u{1b}[2J"), "{shown:#?}");
    }
}
