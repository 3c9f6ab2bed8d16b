//! Request/reply at one node.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::requests::examples),
    |bytes: &[u8]| fuzz::requests::run(bytes)
);
