//! `zmesh push --ack`: sends each task until it is committed.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use zmesh_client::{Client, ErrorKind, PushOptions};

use super::PushArgs;
use crate::client;
use crate::lines::Lines;
use crate::output::{counted, printable};
use crate::sender::NODE_TIMEOUT;

/// How many tasks, and how many bytes, may be unacked.
const WINDOW_TASKS: usize = 500;
const WINDOW_BYTES: usize = 2 << 20;

/// The time without an ack after which the command gives up. Nodes remember ids for twice as long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The id and the body of a task.
type Task = (String, Vec<Vec<u8>>);

/// A client and the tasks that it sends next.
pub(super) struct Pusher<'a> {
    args: &'a PushArgs,
    client: Client,
    window: Vec<Task>,
    bytes: usize,
    pub(super) sent: u64,
    pub(super) refused: u64,
}

impl<'a> Pusher<'a> {
    pub(super) fn open(args: &'a PushArgs) -> Result<Self> {
        args.target
            .node()
            .reach_node(args.timeout.unwrap_or(NODE_TIMEOUT))?;
        let mut options = client::options(&args.target);
        // With the user's id, the mesh must recognize the task from any process.
        if args.id.is_some() {
            options = options.name("zmesh push");
        }
        Ok(Self {
            args,
            client: client::build(options)?,
            window: Vec::new(),
            bytes: 0,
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
        self.window
            .push((self.args.id.clone().unwrap_or(self.sent.to_string()), body));
    }

    /// Sends the tasks, and waits until all are committed or refused.
    pub(super) fn finish(&mut self) -> Result<()> {
        let (args, timeout) = (self.args, self.args.timeout.unwrap_or(TIMEOUT));
        let send = |task, time| push(self.client.with_timeout(time), args, task);
        let mut unacked: FuturesUnordered<_> =
            self.window.drain(..).map(|it| send(it, timeout)).collect();
        let mut progress_at = Instant::now();
        while let Some((task, pushed)) = client::wait(unacked.next()) {
            let Err(error) = pushed else {
                progress_at = Instant::now();
                continue;
            };
            let reason = match error.kind() {
                ErrorKind::Timeout if error.id().is_none() => {
                    "the queue may be full, or the node does not answer".into()
                }
                _ => printable(error.text()),
            };
            match (error.kind(), timeout.checked_sub(progress_at.elapsed())) {
                (ErrorKind::Busy | ErrorKind::Timeout, Some(left)) => {
                    unacked.push(send(task, left))
                }
                (ErrorKind::Busy | ErrorKind::Timeout | ErrorKind::WrongKey, _) => bail!(
                    "{} of {} sent to {} got no ack, and may still be committed: {reason}",
                    counted(unacked.len() as u64 + 1, "task"),
                    self.sent,
                    printable(&args.queue),
                ),
                // A node that does not know the command cannot know its id either.
                _ if error.id() == Some("") => {
                    bail!(
                        "{} does not support acked pushes: upgrade it",
                        args.target.node()
                    )
                }
                _ => {
                    (self.refused, progress_at) = (self.refused + 1, Instant::now());
                    eprintln!("{}: {reason} (task {})", error.code(), printable(&task.0));
                }
            }
        }
        self.bytes = 0;
        Ok(())
    }
}

async fn push(client: Client, args: &PushArgs, task: Task) -> (Task, zmesh_client::Result<()>) {
    let mut options = PushOptions::default().id(&task.0);
    if let Some(delay) = args.after {
        options = options.after(delay);
    }
    let pushed = client.push_with(&args.queue, &task.1, &options).await;
    (task, pushed)
}
