//! Traffic that runs in the background of a scenario.

pub mod flood;
pub mod flow;
pub mod joins;
pub mod requests;
pub mod writes;
