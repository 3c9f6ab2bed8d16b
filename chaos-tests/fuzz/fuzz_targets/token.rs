//! The bytes of a token.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::token::examples),
    |bytes: &[u8]| fuzz::token::run(bytes)
);
