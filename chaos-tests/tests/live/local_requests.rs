//! Tests of local requests.
