//! The ZMTP handshake, from both sides.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::zmtp_handshake::examples),
    |bytes: &[u8]| fuzz::zmtp_handshake::run(bytes)
);
