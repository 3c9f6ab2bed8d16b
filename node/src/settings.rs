//! The settings with all fields of this version. The crate `zmesh-node-data` defines them.

pub use zmesh_data::settings::*;
