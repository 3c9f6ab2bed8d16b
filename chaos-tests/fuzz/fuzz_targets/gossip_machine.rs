//! The membership of a node with arbitrary input.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::gossip_machine::examples),
    |bytes: &[u8]| fuzz::gossip_machine::run(bytes)
);
