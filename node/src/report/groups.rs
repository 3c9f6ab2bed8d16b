//! The JSON type of `/api/v1/group`.

use serde::{Deserialize, Serialize};

/// `GET /api/v1/group?queue=NAME`: whether one prefix of a group collects messages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Group {
    /// Whether its queue gets new messages.
    pub collecting: bool,
    /// If it collects: `attended` with consumers, or `absent` without. Otherwise `covered` if a
    /// shorter prefix of the group gets its messages, `expired` if consumers that ack have not
    /// returned in time, or else `unknown`.
    pub state: String,
    /// In the state `absent`, for how many more seconds it collects.
    pub absence_left_seconds: Option<f64>,
    /// Names of members that did not answer: the absence may last longer.
    pub silent: Vec<String>,
}
