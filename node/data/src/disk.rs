//! The disk of a node: its data folder, the database in it, and the thread that writes to it.
//!
//! The core decides what is stored (`zmesh_core::disk`). A backup is a database, too.

mod anchor;
mod checksums;
mod file;
mod folder;
mod guard;
mod members;
mod memory;
mod overlay;
mod paced;
mod progress;
mod reserve;
mod table;
mod upkeep;
mod writer;

pub use self::file::{DataFile, FileError};
pub use self::folder::{Folder, FolderError, stored_name};
pub use self::members::stored_members;
pub(crate) use self::writer::Writer;
