//! The first bytes of a connection to the client port.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::http_sniff::examples),
    |bytes: &[u8]| fuzz::http_sniff::run(bytes)
);
