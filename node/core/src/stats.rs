//! Types for the statistics of all messaging patterns: counts of messages and bytes, and histograms
//! of durations.

mod times;

use serde::{Deserialize, Serialize};

pub use self::times::Times;

/// A number of messages, and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    /// The number of messages.
    pub messages: u64,
    /// The total size of the messages.
    pub bytes: u64,
}

impl Amount {
    /// Adds messages and their bytes.
    pub fn add(&mut self, messages: u64, bytes: usize) {
        self.messages += messages;
        self.bytes += bytes as u64;
    }

    /// The sum of several amounts.
    pub fn sum<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for amount in all {
            sum.messages += amount.messages;
            sum.bytes += amount.bytes;
        }
        sum
    }
}
