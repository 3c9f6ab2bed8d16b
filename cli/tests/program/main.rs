//! The program as its users run it.

mod bench;
#[cfg(unix)]
mod blank_lines;
mod encodings;
mod errors;
#[cfg(unix)]
mod init;
mod mesh;
mod packaging;
#[cfg(unix)]
mod preflight;
mod settings;
mod support;
mod verbs;
#[cfg(unix)]
mod wording;
