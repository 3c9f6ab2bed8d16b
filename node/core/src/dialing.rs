//! Decides which peers this node dials, when, and by which route.
