//! The bytes of a write-ahead log.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::wal::examples),
    |bytes: &[u8]| fuzz::wal::run(bytes)
);
