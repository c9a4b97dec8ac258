//! Deterministic simulation of the product.

mod attacker;
mod cluster;
mod log;
mod netmaps;
mod planted;
#[cfg(test)]
mod restores;
mod series;
mod tailnets;
mod year;
