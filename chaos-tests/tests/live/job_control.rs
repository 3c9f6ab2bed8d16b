//! Tests of job control.
