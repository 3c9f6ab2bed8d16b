//! Tests of command faults.
