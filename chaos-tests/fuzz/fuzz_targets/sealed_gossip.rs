//! Encrypted packets on the gossip port.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::sealed_gossip::examples),
    |bytes: &[u8]| fuzz::sealed_gossip::run(bytes)
);
