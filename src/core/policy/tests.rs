//! Tests with complete policies on small tailnets.

mod appearance;
mod attributes;
mod bounds;
mod checks;
mod cost_limits;
mod effects;
mod email_case;
mod exit_nodes;
#[cfg(test)]
pub(crate) mod follow;
mod formats;
mod fuzz;
mod guests;
mod legacy_names;
mod legacy_tailnet;
mod offline;
mod own_tests;
mod posture;
mod recorder;
mod reference;
mod tailnet;
mod warnings;
