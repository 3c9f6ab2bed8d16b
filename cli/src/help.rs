//! The list of commands in `zmesh --help`, in groups. clap would print them as one list.

use std::fmt::Write;

use clap::Command;
use clap::builder::StyledStr;

/// The headings, each with the names of its commands.
const GROUPS: [(&str, &str); 7] = [
    ("Run a mesh", "dev node service init key token"),
    ("Send and receive", "pub sub request reply push pull get"),
    (
        "Watch the mesh",
        "check top events members status connections services queues edges",
    ),
    ("Find a fault", "doctor explain trace owner ring"),
    ("Manage data", "queue delete backup restore accept-loss"),
    ("Manage nodes", "reload drain forget"),
    ("Other commands", "bench completions man help"),
];

/// Gives the program its grouped help.
pub(crate) fn with_grouped_help(program: Command) -> Command {
    let styles = program.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let names = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
    let width = names.map(str::len).max().unwrap_or(0);
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    // Writing to a string cannot fail.
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for name in names.split(' ') {
            if let Some(about) = command_summary(&program, name) {
                let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {about}");
            }
        }
    }

    let _ = write!(
        text,
        "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    program.help_template(StyledStr::from(text))
}

/// The line about a command, if this system has it.
fn command_summary(program: &Command, name: &str) -> Option<String> {
    // clap adds this one later.
    if name == "help" {
        return Some("Print this list, or the help of a command".into());
    }
    let command = program.find_subcommand(name)?;
    let aliases: String = command
        .get_visible_aliases()
        .map(|it| format!(" [alias: {it}]"))
        .collect();
    Some(format!("{}{aliases}", command.get_about()?))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn every_command_is_listed_in_one_group() {
        let mut program = with_grouped_help(Cli::command());
        let help = program.render_help().to_string();
        assert!(help.contains("\nFind a fault:\n  doctor "), "{help}");
        let (listed, _) = help.split_once("Options:").expect("options follow");
        for name in program.get_subcommands().map(Command::get_name) {
            assert_eq!(listed.matches(&format!("\n  {name} ")).count(), 1, "{name}");
        }
    }
}
