//! Payloads that compress like those of users.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Quotes of 500 symbols as JSON, with random prices and sizes. Each has about 130 bytes.
#[must_use]
pub fn quotes(count: usize) -> Vec<Vec<u8>> {
    let (mut rng, mut time) = (StdRng::seed_from_u64(1), 1_790_000_000_000u64);
    let quote = |number| {
        let symbol = rng.random_range(0..500u32);
        let bid = f64::from(2000 + 61 * symbol + rng.random_range(0..50)) / 100.0;
        let ask = bid + f64::from(rng.random_range(1..5)) / 100.0;
        let [bid_size, ask_size] = [0; 2].map(|_| 100 * rng.random_range(1..50));
        let exchange = ["NYSE", "NASDAQ", "ARCA"][rng.random_range(0..3)];
        time += rng.random_range(0..3);
        let prices = format!(r#""symbol":"S{symbol:03}","bid":{bid:.2},"ask":{ask:.2}"#);
        let sizes = format!(r#""bid_size":{bid_size},"ask_size":{ask_size}"#);
        let rest = format!(r#""exchange":"{exchange}","time":{time},"sequence":{number}"#);
        format!("{{{prices},{sizes},{rest}}}").into_bytes()
    };
    (0..count).map(quote).collect()
}
