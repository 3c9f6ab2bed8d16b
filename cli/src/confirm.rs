//! The question before a command removes or repeats data.

use std::io::{self, IsTerminal, Write};

use anyhow::{Context, Result};

use crate::stderr;

/// The flag that skips the question.
#[derive(Debug, clap::Args)]
pub(crate) struct Confirm {
    /// Do not ask for confirmation. Without a terminal, there is no question either
    #[arg(long, short)]
    yes: bool,
}

impl Confirm {
    /// Whether the user agrees.
    pub(crate) fn ask(&self, question: &str) -> Result<bool> {
        if self.yes || !io::stdin().is_terminal() {
            return Ok(true);
        }
        write!(io::stderr(), "{question} [y/N] ").context("cannot ask on stderr: use --yes")?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        let agrees = matches!(&*answer.trim().to_lowercase(), "y" | "yes");
        if !agrees {
            stderr::print("nothing was changed");
        }
        Ok(agrees)
    }
}
