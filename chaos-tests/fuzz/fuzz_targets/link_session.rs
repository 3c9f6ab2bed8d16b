//! A forwarding core, other nodes and clients.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::link_session::examples),
    |bytes: &[u8]| fuzz::link_session::run(bytes)
);
