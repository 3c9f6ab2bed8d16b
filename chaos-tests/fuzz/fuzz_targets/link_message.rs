//! A message on a link.

#![no_main]

use chaos_tests::fuzz;

libfuzzer_sys::fuzz_target!(
    init: fuzz::save_examples(fuzz::link_message::examples),
    |bytes: &[u8]| fuzz::link_message::run(bytes)
);
