//! Takes over the terminal, draws on it, and always restores it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::TryRecvError;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};

use super::app::{App, Effect};
use super::draw;
use super::feed::Feed;
use crate::address::Address;
use crate::signals;

/// Maximum wait for a key before a new snapshot is drawn.
const WAIT: Duration = Duration::from_millis(100);

/// Shows the mesh until a key or a signal ends it.
pub(super) fn run(node: &Address) -> Result<()> {
    let mut app = App::new();
    let feed = Feed::start(node, app.selection())?;
    // If the node does not answer, the error appears on the ordinary terminal.
    app.add_sample(Ok(feed
        .samples
        .recv()
        .context("the thread that queries the mesh has ended")??));
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    signals::on_stop(move || stop.store(true, Ordering::Relaxed))?;
    // This also restores the terminal at a panic, before the panic is printed.
    let mut terminal = ratatui::try_init().context("cannot draw on this terminal: try --once")?;
    let shown = run_event_loop(&mut terminal, &mut app, &feed, &stopped);
    let restored = ratatui::try_restore().context("cannot give the terminal back: try `reset`");
    shown.and(restored)
}

/// Takes new samples, draws and handles keys, until the user leaves or `stopped` is set.
fn run_event_loop(
    terminal: &mut DefaultTerminal,
    app: &mut App,
    feed: &Feed,
    stopped: &AtomicBool,
) -> Result<()> {
    while !stopped.load(Ordering::Relaxed) {
        loop {
            match feed.samples.try_recv() {
                Ok(sample) => app.add_sample(sample),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => {
                    bail!("the thread that queries the mesh has ended")
                }
            }
        }

        terminal.draw(|frame| draw::draw(frame, app))?;
        if !event::poll(WAIT)? {
            continue;
        }

        if let Event::Key(key) = event::read()? {
            match app.handle_key(key) {
                Effect::Leave => return Ok(()),
                Effect::Refresh => feed.select(app.selection()),
                Effect::Nothing => {}
            }
        }
    }
    Ok(())
}
