//! Fuzz targets for all input of a node. `make fuzz` runs them with a fuzzer, and `tests/fuzz.rs`
//! with the committed corpus and with mutated examples.
//!
//! A target panics if a property is violated. Equal input gives equal results.

pub mod backup;
pub mod client_session;
pub mod curve;
pub mod gossip_machine;
pub mod gossip_packet;
pub mod http_sniff;
pub mod link_message;
pub mod link_session;
pub mod requests;
pub mod sealed_gossip;
pub mod settings_file;
pub mod token;
pub mod uplink_session;
pub mod wal;
pub mod websocket;
pub mod zmtp_frames;
pub mod zmtp_handshake;

mod member;
mod router;
mod script;
mod topics;

use std::fs;
use std::path::Path;

/// A fuzz target.
#[derive(Clone, Copy)]
pub struct Target {
    /// Its name, which is also the name of its corpus folder.
    pub name: &'static str,
    /// Runs it with this input.
    pub run: fn(&[u8]),
    /// Valid input that a fuzzer would take long to find.
    pub examples: fn() -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($($name:ident),* $(,)?) => {
        [$(Target {
            name: stringify!($name),
            run: $name::run,
            examples: $name::examples,
        }),*]
    };
}

/// All fuzz targets.
pub const TARGETS: [Target; 17] = targets![
    curve,
    zmtp_frames,
    zmtp_handshake,
    http_sniff,
    websocket,
    token,
    backup,
    wal,
    gossip_packet,
    sealed_gossip,
    gossip_machine,
    link_message,
    link_session,
    client_session,
    uplink_session,
    requests,
    settings_file,
];

/// Saves the examples of a target in the folder that `FUZZ_EXAMPLES` names, if it is set. The
/// fuzzer calls this before it reads its corpus, so its first inputs fit the current protocols.
pub fn save_examples(examples: fn() -> Vec<Vec<u8>>) {
    let Some(folder) = std::env::var_os("FUZZ_EXAMPLES") else {
        return;
    };
    for (number, example) in examples().iter().enumerate() {
        let file = Path::new(&folder).join(format!("example-{number}"));
        fs::write(file, example).expect("the folder of the examples is writable");
    }
}

/// Reads the files with this extension in a folder of the workspace, in the order of their names.
fn texts(folder: &str, extension: &str) -> Vec<String> {
    let entries = fs::read_dir(crate::root().join(folder)).expect("the folder exists");
    let mut files: Vec<_> = entries
        .map(|entry| entry.expect("the folder is readable").path())
        .filter(|file| file.extension().is_some_and(|found| found == extension))
        .collect();
    files.sort();

    let read = |file| fs::read_to_string(file).expect("the file contains text");
    files.into_iter().map(read).collect()
}
