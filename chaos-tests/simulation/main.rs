//! Deterministic simulation of the product.

mod attacker;
mod cluster;
mod log;
mod netmaps;
mod planted;
mod series;
mod tailnets;
mod year;
