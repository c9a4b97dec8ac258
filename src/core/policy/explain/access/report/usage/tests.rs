//! Tests of the last use.
