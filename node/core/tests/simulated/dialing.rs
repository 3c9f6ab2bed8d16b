//! Tests of dialing.
