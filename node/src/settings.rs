//! The settings with all fields of this version. The message path defines them.

pub use zmesh_data::settings::*;
