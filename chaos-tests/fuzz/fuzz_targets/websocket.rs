//! The frames of a WebSocket client.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::websocket::examples),
    |bytes: &[u8]| fuzz::websocket::run(bytes)
);
