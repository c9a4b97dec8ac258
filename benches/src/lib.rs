//! Loads that `hs-load` and `hs-bench` share. `benches/DESIGN.md` explains them.

mod closed_loop;
mod register;
pub mod relay;

pub use closed_loop::{Rate, closed_loop};
pub use register::{Connected, Registrations};
