//! Parses the values of flags that several commands have.

use std::time::Duration;

use crate::settings::units;

/// Parses a flag that is a duration.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    units::parse_duration(text)
}

/// Parses how many commands a worker runs at a time. Each takes two processes and four threads.
pub(crate) fn concurrency(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|it| (1..=1000).contains(it));
    count.ok_or_else(|| "must be a number from 1 to 1000".into())
}

/// Parses an idempotency key.
pub(crate) fn idempotency_key(text: &str) -> Result<String, String> {
    let key = (1..=255).contains(&text.len()).then(|| text.into());
    key.ok_or_else(|| "must have 1 to 255 bytes".into())
}

/// Parses a flag that is a size in bytes.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    units::parse_size(text)
}
