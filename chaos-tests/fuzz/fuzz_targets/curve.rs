//! The CURVE handshake, and the frames that follow it.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::curve::examples),
    |bytes: &[u8]| fuzz::curve::run(bytes)
);
