//! The disk of a node: its data folder, the database and the write-ahead log in it, and the thread
//! that writes to them.
//!
//! The core decides what is stored (`zmesh_core::disk`). A backup is a database, too.

mod anchor;
mod checksums;
mod device;
mod file;
mod folder;
mod guard;
mod members;
mod memory;
mod overlay;
mod paced;
mod progress;
#[doc(hidden)]
pub mod records;
mod reserve;
mod table;
#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests;
mod upkeep;
mod wal;
mod writer;

pub use self::file::{DataFile, FileError};
pub use self::folder::{Folder, FolderError, stored_name};
pub use self::members::stored_members;
pub(crate) use self::writer::Writer;
