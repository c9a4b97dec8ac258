//! Tests of the state machine as a whole.

mod golden;
mod properties;
#[cfg(test)]
mod refusals;
