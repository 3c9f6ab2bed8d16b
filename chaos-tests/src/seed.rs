//! The one seed that all random choices of the tests follow.

/// `TEST_SEED`, or 0.
///
/// # Panics
/// If the variable is not a number.
pub fn seed() -> u64 {
    let parse = |text: String| text.parse().expect("TEST_SEED must be a whole number");
    std::env::var("TEST_SEED").map_or(0, parse)
}
