//! Deterministic simulation of the product.

mod cluster;
mod commands;
mod log;
mod netmaps;
mod planted;
mod series;
mod year;
