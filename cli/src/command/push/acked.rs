//! `zmesh push --ack`: sends each task until it is committed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use zmesh_client::{Client, ErrorKind, PushOptions};

use super::PushArgs;
use crate::client;
use crate::lines::Lines;
use crate::output::{self, counted, printable};
use crate::sender::NODE_TIMEOUT;
use crate::stderr;

/// How many tasks, and how many bytes, may be unacked.
const WINDOW_TASKS: usize = 500;
const WINDOW_BYTES: usize = 2 << 20;

/// The time without an ack after which the command gives up. Nodes remember ids for twice as long.
const TIMEOUT: Duration = Duration::from_secs(60);

const TRANSIENT_ERRORS: [ErrorKind; 3] = [ErrorKind::Busy, ErrorKind::Timeout, ErrorKind::WrongKey];

/// A node names the cause only after 30 s.
const NO_ANSWER: &str = "the queue may be full, the node may be alone with min-copies = 2, or it \
    does not answer. `zmesh check` names the cause";

/// The pause before tasks are sent again.
const RESEND_PAUSE: Duration = Duration::from_millis(500);

struct Task {
    number: u64,
    body: Vec<Vec<u8>>,
}

/// The outcome of a push, with the id of its task.
type Pushed = zmesh_client::Result<Option<String>>;

/// A client and the tasks that it sends next.
pub(super) struct Pusher<'a> {
    args: &'a PushArgs,
    client: Client,
    window: Vec<Task>,
    bytes: usize,
    /// With `--track`: the ids of the tasks in the window, by their numbers.
    ids: BTreeMap<u64, Option<String>>,
    pub(super) sent: u64,
    pub(super) refused: u64,
}

impl<'a> Pusher<'a> {
    /// Waits until a node is reachable, and builds a client without automatic retries.
    pub(super) fn open(args: &'a PushArgs) -> Result<Self> {
        client::reach(&args.target, args.timeout.unwrap_or(NODE_TIMEOUT))?;
        let mut options = client::options(&args.target);
        // With the user's id, the mesh must recognize the task from any process.
        if args.id.is_some() {
            options = options.name("zmesh push");
        }
        Ok(Self {
            args,
            client: client::build(options)?.without_retries().with_plain_ids(),
            window: Vec::new(),
            bytes: 0,
            ids: BTreeMap::new(),
            sent: 0,
            refused: 0,
        })
    }

    /// Pushes one task for each line of stdin.
    pub(super) fn push_lines(&mut self) -> Result<()> {
        let mut lines = Lines::stdin();
        loop {
            match lines.next() {
                Ok(Some(line)) => self.add(vec![line.to_vec()]),
                // The lines before an invalid one are still sent.
                end => return self.finish().and(end.map(drop)),
            }
            let is_full = self.window.len() >= WINDOW_TASKS || self.bytes >= WINDOW_BYTES;
            if is_full || !lines.has_buffered_line() {
                self.finish()?;
            }
        }
    }

    pub(super) fn add(&mut self, body: Vec<Vec<u8>>) {
        self.sent += 1;
        self.bytes += body.iter().map(Vec::len).sum::<usize>();
        let number = self.sent;
        self.window.push(Task { number, body });
        if self.args.track {
            self.ids.insert(number, None);
        }
    }

    /// Sends the tasks, and waits until all are committed or refused.
    pub(super) fn finish(&mut self) -> Result<()> {
        let sent = self.send_window();
        // A task without an id has a line, too, so that the lines match those of the input.
        for id in std::mem::take(&mut self.ids).into_values() {
            output::print(&if self.args.json {
                serde_json::json!({ "id": id }).to_string()
            } else {
                printable(&id.unwrap_or_default())
            })?;
        }
        sent
    }

    /// Sends the window's tasks, and repeats them after transient errors. Fails if none is
    /// committed or refused within the timeout.
    fn send_window(&mut self) -> Result<()> {
        let timeout = self.args.timeout.unwrap_or(TIMEOUT);
        let mut progress_at = Instant::now();
        let mut reason = NO_ANSWER.to_string();
        while !self.window.is_empty() {
            let Some(left) = timeout.checked_sub(progress_at.elapsed()) else {
                bail!(
                    "{} of {} sent to {} got no ack, and may still be committed: {reason}",
                    counted(self.window.len() as u64, "task"),
                    self.sent,
                    printable(&self.args.queue),
                );
            };

            let send = |task| push(self.client.with_timeout(left), self.args, task);
            let mut unacked: FuturesUnordered<_> = self.window.drain(..).map(send).collect();
            while let Some((task, pushed)) = client::wait(unacked.next()) {
                match pushed {
                    Err(error) if TRANSIENT_ERRORS.contains(&error.kind()) => {
                        if error.id().is_some() || error.kind() == ErrorKind::WrongKey {
                            reason = printable(error.text());
                        }
                        self.window.push(task);
                        continue;
                    }
                    // A node that does not know the command cannot know its id either.
                    Err(error) if error.id() == Some("") => {
                        let node = client::node(&self.args.target);
                        bail!("{node} does not support acked pushes: upgrade it")
                    }
                    Err(error) => {
                        self.refused += 1;
                        let text = format!("{error} (task {})", id(self.args, &task));
                        stderr::print(&printable(&text));
                    }
                    Ok(None) if self.args.track => stderr::print(&format!(
                        "task {} is committed without an id: it moves from an edge to its hub, or \
                         the queue's owner needs an upgrade",
                        task.number
                    )),
                    Ok(None) => {}
                    Ok(Some(id)) => {
                        self.ids.insert(task.number, Some(id));
                    }
                }
                progress_at = Instant::now();
            }

            if !self.window.is_empty() {
                self.window.sort_by_key(|task| task.number);
                let left = timeout.saturating_sub(progress_at.elapsed());
                std::thread::sleep(RESEND_PAUSE.min(left / 2));
            }
        }

        self.bytes = 0;
        Ok(())
    }
}

fn id(args: &PushArgs, task: &Task) -> String {
    let given = args.id.as_ref().or(args.idempotency_key.as_ref());
    given.cloned().unwrap_or(task.number.to_string())
}

async fn push(client: Client, args: &PushArgs, task: Task) -> (Task, Pushed) {
    let mut options = match &args.idempotency_key {
        Some(key) => PushOptions::default().idempotency_key(key),
        None => PushOptions::default().id(id(args, &task)),
    };
    if let Some(delay) = args.after {
        options = options.after(delay);
    }
    let queue = &args.queue;
    let body = &task.body;
    let pushed = if args.track {
        client.push_tracked(queue, body, &options).await
    } else {
        client.push_with(queue, body, &options).await.map(|()| None)
    };
    (task, pushed)
}
