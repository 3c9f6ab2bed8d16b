//! `zmesh man FOLDER`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Command;
use clap::builder::Resettable;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use crate::exit::Outcome;

const EXAMPLES: &str = "\
Example:
  zmesh man ~/.local/share/man/man1
  man zmesh-node";

/// `zmesh man`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ManArgs {
    /// Folder for the pages: zmesh.1, and one for each command
    folder: PathBuf,
}

pub(crate) fn run(args: &ManArgs, program: Command) -> Result<Outcome> {
    let mut zmesh = program.disable_help_subcommand(true);
    zmesh.build();
    let folder = &args.folder;
    let cannot_write = || format!("cannot write to {}", folder.display());
    fs::create_dir_all(folder).with_context(cannot_write)?;
    let actions = zmesh.get_subcommands().flat_map(Command::get_subcommands);
    for command in zmesh.get_subcommands().chain(actions).chain([&zmesh]) {
        let (name, text) = render_page(command.clone())?;
        fs::write(folder.join(name), text).with_context(cannot_write)?;
    }
    Ok(Outcome::Done)
}

/// The page of a command, with its file name.
fn render_page(command: Command) -> Result<(String, Vec<u8>)> {
    let notes = command.get_after_help().map(ToString::to_string);
    let man = Man::new(command.after_help(Resettable::Reset))
        .source(concat!("zmesh ", env!("CARGO_PKG_VERSION")));
    let mut text = Vec::new();
    man.render(&mut text)?;
    if let Some(notes) = notes {
        notes_section(&notes).to_writer(&mut text)?;
    }
    Ok((man.get_filename(), text))
}

/// The text after the options. clap_mangen would join the lines of examples, which are indented.
fn notes_section(notes: &str) -> Roff {
    let mut section = Roff::new();
    section.control("SH", ["NOTES"]);
    for line in notes.lines() {
        match line {
            "" => section.control("PP", []),
            _ if line.starts_with(' ') => {
                let verbatim = section.control("nf", []).text([roman(line)]);
                verbatim.control("fi", [])
            }
            _ => section.text([roman(line)]),
        };
    }
    section
}
