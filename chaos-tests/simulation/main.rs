//! Deterministic simulation of the product.

mod commands;
mod log;
