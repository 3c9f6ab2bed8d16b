//! Tests of dead nodes.
