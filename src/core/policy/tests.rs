//! Tests with complete policies on small tailnets.

mod attributes;
mod bounds;
mod checks;
mod exit_nodes;
mod fuzz;
mod legacy_names;
mod legacy_tailnet;
mod posture;
mod recorder;
mod tailnet;
mod via;
mod warnings;
