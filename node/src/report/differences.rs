//! The JSON types of the settings that differ between members.

use serde::{Deserialize, Serialize};
use zmesh_core::rules::Difference;

/// The part of `GET /api/v1/mesh` that [`super::Mesh`] lacks: the settings that differ between
/// members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Differences {
    /// At most 32; those of topics come first.
    #[serde(default)]
    pub differences: Vec<Difference>,
}
