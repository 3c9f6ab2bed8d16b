//! Tests of member changes.
