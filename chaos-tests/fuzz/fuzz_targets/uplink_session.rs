//! The packets between a hub and an edge.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::uplink_session::examples),
    |bytes: &[u8]| fuzz::uplink_session::run(bytes)
);
