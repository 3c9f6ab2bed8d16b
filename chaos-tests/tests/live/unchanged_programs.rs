//! Tests of unchanged programs.
