//! The command line of `zmesh queue`.

use anyhow::{Result, anyhow, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, Parser};

use crate::command::ask::AskArgs;
use crate::confirm::Confirm;

const EXAMPLES: &str = "\
Examples:
  zmesh queue thumbs                     its tasks, replica, workers and settings
  zmesh queue '$group.billing ORDER.'    the same for a group
  zmesh queue dead thumbs                its dead letters
  zmesh queue retry --help               more about one action

The counts of delivered and completed tasks start when the present owner takes over the queue.";

const RETRY: &str = "\
Examples:
  zmesh queue retry thumbs                      all dead letters
  zmesh queue retry thumbs --reason KeyError    those that have failed with this text
  zmesh queue retry thumbs --failed             also the tasks that wait for their next attempt
  zmesh queue retry thumbs ID                   one dead letter or failed task

A dead letter returns as if it had failed once. A failed task keeps the attempts that it has left.
A task whose pusher has delayed it stays delayed.";

const DISCARD: &str = "\
Examples:
  zmesh queue discard thumbs ID                   one dead letter
  zmesh queue discard thumbs --reason KeyError    those that have failed with this text
  zmesh queue discard thumbs --all                all dead letters

To keep a copy, first run `zmesh queue save thumbs > FILE`.";

const SAVE: &str = "\
Examples:
  zmesh queue save thumbs > FILE       all dead letters, each as a line of JSON
  zmesh queue save thumbs ID --raw     the bytes of this one, without anything between its frames";

const WRONG_ORDER: &str = "it is `zmesh queue QUEUE` or `zmesh queue ACTION QUEUE`: \
                           `zmesh queue --help` lists the actions";

/// `zmesh queue`
#[derive(Debug, clap::Args)]
#[command(
    after_help = EXAMPLES,
    disable_help_subcommand = true,
    subcommand_negates_reqs = true,
    subcommand_value_name = "ACTION",
    subcommand_help_heading = "Actions",
    override_usage = "zmesh queue [OPTIONS] <QUEUE>\n       zmesh queue [OPTIONS] <ACTION> <QUEUE>"
)]
pub(crate) struct QueueArgs {
    #[command(flatten)]
    pub(super) ask: AskArgs,
    #[command(flatten)]
    pub(super) confirm: Confirm,
    /// With `save QUEUE ID`: write the frames as they are, without anything between them
    #[arg(long, conflicts_with = "json", hide_short_help = true)]
    pub(super) raw: bool,
    #[command(subcommand)]
    action: Option<Action>,
    /// Name of the queue to show
    #[arg(value_name = "QUEUE", required = true, num_args = 1..=3)]
    words: Vec<String>,
}

/// What to do with a queue.
#[derive(Clone, Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub(super) enum Action {
    /// List the first 1000 waiting and delayed tasks
    Tasks(Name),
    /// List the oldest 1000 tasks in flight, with worker and age
    InFlight(Name),
    /// The same as in-flight
    #[command(hide = true)]
    Running(Name),
    /// List the oldest 1000 dead letters, with the first 1000 bytes of each frame
    Dead {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        reason: Reason,
    },
    /// Show the settings, each with the rule that it comes from. The queue need not exist
    Settings(Name),
    /// Give workers no more tasks. Pushers can still add some
    Pause(Name),
    /// End the pause
    Resume(Name),
    /// Retry dead letters or failed tasks now
    #[command(after_help = RETRY)]
    Retry {
        #[command(flatten)]
        task: Task,
        /// Also retry the failed tasks that wait for their next attempt
        #[arg(long, conflicts_with = "id", display_order = 0)]
        failed: bool,
        /// The default. `discard` needs this flag, so people also type it here
        #[arg(long, hide = true, conflicts_with_all = ["id", "reason"])]
        all: bool,
        #[command(flatten)]
        reason: Reason,
    },
    /// Remove dead letters
    #[command(after_help = DISCARD)]
    Discard {
        #[command(flatten)]
        task: Task,
        /// Remove all dead letters
        #[arg(long, conflicts_with_all = ["id", "reason"], display_order = 0)]
        all: bool,
        #[command(flatten)]
        reason: Reason,
    },
    /// Write whole dead letters to stdout
    #[command(after_help = SAVE)]
    Save(Task),
    /// Remove one waiting task. Exits with 1 if a worker may have had it
    Cancel(Task),
    /// Remove the waiting and delayed tasks
    Purge(Name),
    /// Remove the queue, with its tasks in flight and its dead letters
    Delete(Name),
}

/// The queue is optional, because an action alone is the name of a queue.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Name {
    /// Name of the queue
    queue: Option<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Task {
    #[command(flatten)]
    name: Name,
    /// Id of one task
    pub(super) id: Option<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Reason {
    /// Only those whose last failure contains this text
    #[arg(long, value_name = "TEXT", display_order = 0)]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(super) reason: Option<String>,
}

/// Lets a flag stand before or after the action.
pub(crate) fn valid_everywhere(arg: Arg) -> Arg {
    let is_flag = arg.get_long().is_some();
    arg.global(is_flag)
}

impl QueueArgs {
    /// The name of the queue, and what to do unless it is only shown.
    pub(super) fn request(&self) -> Result<(String, Option<Action>)> {
        let action = match (&self.action, &self.words[..]) {
            (Some(action), []) => action.clone(),
            (Some(_), _) => bail!(WRONG_ORDER),
            (None, [name]) => return Ok((name.clone(), None)),
            // After `--`, the action counts as an ordinary word.
            (None, words) => {
                let (first, rest) = words.split_first().expect("a queue is required");
                let line = ["zmesh queue", first, "--"].map(String::from);
                Action::try_parse_from(line.iter().chain(rest)).map_err(|_| anyhow!(WRONG_ORDER))?
            }
        };
        let (word, Name { queue }) = action.verb_and_queue();
        Ok(match queue {
            Some(name) => (name.clone(), Some(action)),
            None => (word.into(), None),
        })
    }
}

impl Action {
    /// Whether an action has this name.
    pub(super) fn exists(word: &str) -> bool {
        <Self as clap::Subcommand>::has_subcommand(word)
    }

    /// The id of the single task that the action concerns. Fails if a required id is missing, or if
    /// both an id and a reason are given.
    pub(super) fn id(&self) -> Result<Option<&str>> {
        let (id, needs_id) = match self {
            Self::Cancel(task) => (&task.id, true),
            Self::Discard { task, all, .. } => (&task.id, !all && self.reason().is_none()),
            Self::Retry { task, .. } | Self::Save(task) => (&task.id, false),
            _ => return Ok(None),
        };
        match (id, self) {
            (Some(_), _) if self.reason().is_some() => {
                bail!("give an id or --reason, but not both")
            }
            (None, Self::Cancel(_)) => bail!("name the task: `zmesh queue cancel QUEUE ID`"),
            (None, _) if needs_id => bail!(
                "name the dead letter: `zmesh queue discard QUEUE ID`, \
                 or add --all or --reason TEXT"
            ),
            _ => Ok(id.as_deref()),
        }
    }

    pub(super) fn reason(&self) -> Option<&str> {
        match self {
            Self::Dead { reason, .. }
            | Self::Retry { reason, .. }
            | Self::Discard { reason, .. } => reason.reason.as_deref(),
            _ => None,
        }
    }

    /// The word on the command line, and the queue.
    fn verb_and_queue(&self) -> (&'static str, &Name) {
        match self {
            Self::Tasks(name) => ("tasks", name),
            Self::InFlight(name) => ("in-flight", name),
            Self::Running(name) => ("running", name),
            Self::Dead { name, .. } => ("dead", name),
            Self::Settings(name) => ("settings", name),
            Self::Pause(name) => ("pause", name),
            Self::Resume(name) => ("resume", name),
            Self::Retry { task, .. } => ("retry", &task.name),
            Self::Discard { task, .. } => ("discard", &task.name),
            Self::Save(task) => ("save", &task.name),
            Self::Cancel(task) => ("cancel", &task.name),
            Self::Purge(name) => ("purge", name),
            Self::Delete(name) => ("delete", name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Cli, Verb};

    fn parse(line: &str) -> QueueArgs {
        let words = ["zmesh", "queue"].into_iter().chain(line.split(' '));
        match Cli::try_parse_from(words).expect(line).verb {
            Verb::Queue(args) => args,
            verb => panic!("{verb:?}"),
        }
    }

    #[test]
    fn the_command_lines_of_earlier_releases_keep_their_meaning() {
        for (line, queue, action) in [
            ("thumbs", "thumbs", None),
            ("dead", "dead", None),
            ("running --json", "running", None),
            ("help", "help", None),
            ("-- settings", "settings", None),
            ("tasks dead", "dead", Some("tasks")),
            ("--node a:1 --yes purge thumbs", "thumbs", Some("purge")),
            ("retry --json thumbs 1-2", "thumbs", Some("retry")),
            ("--raw save thumbs 1-2", "thumbs", Some("save")),
            ("-- discard -a 1-2", "-a", Some("discard")),
            ("delete -y -- -a", "-a", Some("delete")),
        ] {
            let (name, found) = parse(line).request().expect(line);
            assert_eq!(
                (&*name, found.map(|it| it.verb_and_queue().0)),
                (queue, action)
            );
        }
    }

    #[test]
    fn a_word_before_the_action_is_refused() {
        for line in ["mails --yes purge other", "mails purge"] {
            assert!(parse(line).request().is_err(), "{line}");
        }
    }

    #[test]
    fn flags_stand_before_or_after_the_action() {
        for line in ["--json --node a:1 dead q", "dead q --node a:1 --json"] {
            let ask = parse(line).ask;
            assert!(ask.json);
            assert_eq!(ask.target.node().to_string(), "a:1");
        }
    }
}
