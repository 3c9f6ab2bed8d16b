//! What `zmesh backup` and `zmesh restore` share: their retries, their clock and their progress.

mod clock;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::de::DeserializeOwned;

pub(crate) use self::clock::Clock;
use crate::address::Address;
use crate::http::{self, Answer};
use crate::output::printable;

/// How long the commands wait for a mesh whose members are changing.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A node cannot serve the request at the moment, for this reason.
#[derive(Debug, thiserror::Error)]
#[error("{}", printable(.0))]
pub(crate) struct Unavailable(pub(crate) String);

/// Parses a node's answer. A refusal becomes [`Unavailable`].
pub(crate) fn read<T: DeserializeOwned>(node: &Address, answer: Answer) -> Result<T> {
    match answer {
        Answer::Body(body) => http::read(node, &body),
        Answer::Refused(reason) => bail!(Unavailable(reason)),
    }
}

/// Repeats an attempt for a while, as long as it fails with [`Unavailable`].
pub(crate) fn with_retries<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut failed_at = None;
    loop {
        match attempt() {
            Err(error) if error.is::<Unavailable>() => {
                let first_failure = failed_at.get_or_insert_with(Instant::now);
                if first_failure.elapsed() >= RETRY_TIMEOUT {
                    return Err(error);
                }
                std::thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

/// A bar on stderr, if that is a terminal. It is cleared when it is dropped.
pub(crate) fn progress_bar(total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{wide_bar} {human_pos} of {human_len}, {eta} left");
    ProgressBar::new(total)
        .with_style(style.expect("the template is valid"))
        .with_finish(ProgressFinish::AndClear)
}
