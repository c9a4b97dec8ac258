//! Invariants of the product, which the simulation and the runs with real processes both check.

pub mod revocation;
