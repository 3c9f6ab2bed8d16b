//! The program as its users run it.

mod encodings;
mod errors;
#[cfg(unix)]
mod init;
mod mesh;
#[cfg(unix)]
mod preflight;
mod settings;
mod support;
mod verbs;
#[cfg(unix)]
mod wording;
