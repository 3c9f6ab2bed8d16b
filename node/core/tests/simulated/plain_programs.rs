//! Tests of plain programs.
