//! The bytes of a backup.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::backup::examples),
    |bytes: &[u8]| fuzz::backup::run(bytes)
);
