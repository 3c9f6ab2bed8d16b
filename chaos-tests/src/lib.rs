//! Tests of whole meshes: real processes with clients in several languages, a simulation, and a
//! fuzzer. Also generates parts of the documentation.

pub mod alerts;
pub mod boards;
pub mod console;
pub mod followers;
pub mod fuzz;
pub mod growth;
pub mod live;
pub mod live_chaos;
pub mod oracle;
pub mod overload;
pub mod page;
pub mod performance;
pub mod power;
pub mod references;
pub mod seed;
pub mod sim;
pub mod soak;
pub mod upgrade;

use std::path::{Path, PathBuf};

/// The root of the workspace.
pub fn root() -> PathBuf {
    let parent = Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    parent.expect("this crate is in a workspace").into()
}
