//! The state of the screen, and the effect of each key.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::grid::{Grid, Section, SortOrder};
use super::sample::{History, Sample, Selection};

/// Number of rows that the page keys move.
const PAGE: isize = 10;

/// The state of the screen.
pub(super) struct App {
    pub(super) history: Option<History>,
    /// Why the last snapshot failed.
    pub(super) failure: Option<String>,
    pub(super) section: Section,
    /// The sort column of each section, and whether the order is descending.
    orders: [SortOrder; Section::ALL.len()],
    /// The selected row of each section.
    rows: [usize; Section::ALL.len()],
    /// The node whose links and clients are shown; `None` for the one that answers the queries.
    node: Option<String>,
}

/// The effect of a key beyond the state.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Nothing,
    /// A new snapshot is needed.
    Refresh,
    Leave,
}

impl App {
    pub(super) fn new() -> Self {
        Self {
            history: None,
            failure: None,
            section: Section::Nodes,
            orders: Section::ALL.map(Section::first_order),
            rows: [0; Section::ALL.len()],
            node: None,
        }
    }

    /// The data that the next snapshot needs.
    pub(super) fn selection(&self) -> Selection {
        Selection {
            node: self.node.clone(),
            links: self.section == Section::Links,
            clients: self.section == Section::Clients,
        }
    }

    pub(super) fn add_sample(&mut self, sample: anyhow::Result<Sample>) {
        match sample {
            Ok(sample) => {
                self.failure = None;
                match &mut self.history {
                    Some(history) => history.push(sample),
                    None => self.history = Some(History::new(sample)),
                }
            }
            Err(error) => self.failure = Some(format!("{error:#}")),
        }
    }

    /// The sorted rows of the current section.
    pub(super) fn grid(&self) -> Option<Grid> {
        let mut grid = Grid::of(self.section, self.history.as_ref()?);
        grid.sort(self.order());
        Some(grid)
    }

    /// The sort column of the current section, and whether the order is descending.
    pub(super) fn order(&self) -> SortOrder {
        self.orders[self.section as usize]
    }

    /// The selected row, if there are this many.
    pub(super) fn row(&self, rows: usize) -> Option<usize> {
        let last = rows.checked_sub(1)?;
        Some(self.rows[self.section as usize].min(last))
    }

    /// Applies a key press, and returns what the screen's loop must do next.
    pub(super) fn handle_key(&mut self, key: KeyEvent) -> Effect {
        if key.kind == KeyEventKind::Release {
            return Effect::Nothing;
        }

        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return Effect::Leave,
            KeyCode::Char('c') if control => return Effect::Leave,
            KeyCode::Char(digit @ '1'..='6') => {
                return self.show(Section::ALL[digit as usize - '1' as usize]);
            }
            KeyCode::Tab => return self.cycle_section(1),
            KeyCode::BackTab => return self.cycle_section(Section::ALL.len() - 1),
            KeyCode::Left | KeyCode::Char('<') => self.sort_by(-1),
            KeyCode::Right | KeyCode::Char('>') => self.sort_by(1),
            KeyCode::Char('r') => {
                let order = &mut self.orders[self.section as usize];
                order.is_descending = !order.is_descending;
            }
            KeyCode::Up | KeyCode::Char('k') => self.move_selection(-1),
            KeyCode::Down | KeyCode::Char('j') => self.move_selection(1),
            KeyCode::PageUp => self.move_selection(-PAGE),
            KeyCode::PageDown => self.move_selection(PAGE),
            KeyCode::Home => self.rows[self.section as usize] = 0,
            KeyCode::End => self.move_selection(isize::MAX),
            KeyCode::Enter => return self.show_selected_clients(),
            KeyCode::Char('n') => return self.cycle_node(1),
            KeyCode::Char('p') => return self.cycle_node(-1),
            _ => {}
        }

        Effect::Nothing
    }

    fn show(&mut self, section: Section) -> Effect {
        self.section = section;
        Effect::Refresh
    }

    fn cycle_section(&mut self, sections: usize) -> Effect {
        self.show(Section::ALL[(self.section as usize + sections) % Section::ALL.len()])
    }

    fn sort_by(&mut self, step: isize) {
        let columns = self.section.columns().len() as isize;
        let column = &mut self.orders[self.section as usize].column;
        *column = (*column as isize + step).rem_euclid(columns) as usize;
    }

    fn move_selection(&mut self, step: isize) {
        let rows = self.grid().map_or(0, |grid| grid.rows.len());
        let Some(row) = self.row(rows) else { return };
        let row = row.saturating_add_signed(step).min(rows - 1);
        self.rows[self.section as usize] = row;
    }

    /// Shows the clients of the selected node, or of the owner of the selected topic, service or
    /// queue.
    fn show_selected_clients(&mut self) -> Effect {
        let column = match self.section {
            Section::Nodes | Section::Links => 0,
            Section::Topics | Section::Services | Section::Queues => 1,
            Section::Clients => return Effect::Nothing,
        };
        let Some(grid) = self.grid() else {
            return Effect::Nothing;
        };
        let Some(row) = self.row(grid.rows.len()) else {
            return Effect::Nothing;
        };
        self.node = Some(grid.rows[row][column].text.clone());
        self.show(Section::Clients)
    }

    /// Shows the links and clients of the next or previous living node, by name.
    fn cycle_node(&mut self, step: isize) -> Effect {
        let Some(history) = &self.history else {
            return Effect::Nothing;
        };
        let mesh = &history.now.mesh;
        let names: Vec<&str> = mesh.nodes.iter().map(|node| &*node.name).collect();
        if names.is_empty() {
            return Effect::Nothing;
        }
        let shown = self.node.as_deref().unwrap_or(&mesh.node);
        let at = names.iter().position(|name| *name == shown).unwrap_or(0);
        let next = (at as isize + step).rem_euclid(names.len() as isize);
        self.node = Some(names[next as usize].into());
        Effect::Refresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::{Member, Mesh, MeshNode};

    fn app() -> App {
        let member = |name: &str| Member {
            name: name.into(),
            state: "alive".into(),
            ..Member::default()
        };
        let node = |name: &str| MeshNode {
            name: name.into(),
            ..MeshNode::default()
        };
        let mut app = App::new();
        app.add_sample(Ok(Sample {
            mesh: Mesh {
                node: "a".into(),
                members: ["a", "b", "c"].map(member).into(),
                nodes: ["a", "b", "c"].map(node).into(),
                ..Mesh::default()
            },
            ..Sample::default()
        }));
        app
    }

    fn press(app: &mut App, keys: &[KeyCode]) -> Effect {
        let mut after = Effect::Nothing;
        for key in keys {
            after = app.handle_key(KeyEvent::new(*key, KeyModifiers::NONE));
        }
        after
    }

    #[test]
    fn keys_leave_choose_a_section_and_sort() {
        let mut app = app();
        assert_eq!(press(&mut app, &[KeyCode::Char('q')]), Effect::Leave);
        assert_eq!(press(&mut app, &[KeyCode::Esc]), Effect::Leave);
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert_eq!(app.handle_key(interrupt), Effect::Leave);
        assert_eq!(press(&mut app, &[KeyCode::Char('3')]), Effect::Refresh);
        assert_eq!(app.section, Section::Topics);
        press(&mut app, &[KeyCode::Tab]);
        assert_eq!(app.section, Section::Clients);
        assert!(app.selection().clients);
        press(&mut app, &[KeyCode::Char('6'), KeyCode::BackTab]);
        assert_eq!(app.section, Section::Services);
        press(&mut app, &[KeyCode::Tab, KeyCode::Tab, KeyCode::Left]);
        assert_eq!(
            app.order(),
            SortOrder::ascending(Section::Nodes.columns().len() - 1)
        );
        press(&mut app, &[KeyCode::Right, KeyCode::Char('r')]);
        assert_eq!(app.order(), SortOrder::descending(0));
    }

    #[test]
    fn the_clients_of_the_chosen_node_are_asked_for() {
        let mut app = app();
        press(&mut app, &[KeyCode::Down, KeyCode::Down, KeyCode::Up]);
        assert_eq!(press(&mut app, &[KeyCode::Enter]), Effect::Refresh);
        assert_eq!(app.section, Section::Clients);
        assert_eq!(app.selection().node.as_deref(), Some("b"));
        press(&mut app, &[KeyCode::Char('n'), KeyCode::Char('n')]);
        assert_eq!(
            app.selection().node.as_deref(),
            Some("a"),
            "round and round"
        );
        press(&mut app, &[KeyCode::Char('p')]);
        assert_eq!(app.selection().node.as_deref(), Some("c"));
    }

    #[test]
    fn a_choice_stays_within_the_rows() {
        let mut app = app();
        press(&mut app, &[KeyCode::End]);
        assert_eq!(app.row(3), Some(2));
        press(&mut app, &[KeyCode::PageUp]);
        assert_eq!(app.row(3), Some(0));
        assert_eq!(app.row(0), None);
        press(
            &mut app,
            &[KeyCode::Char('2'), KeyCode::End, KeyCode::Enter],
        );
        assert_eq!(app.section, Section::Links, "there is nothing to enter");
    }
}
