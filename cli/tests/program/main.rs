//! The program as its users run it.

mod encodings;
mod errors;
#[cfg(unix)]
mod init;
mod mesh;
mod settings;
mod support;
mod verbs;
