//! Tests of relays.
