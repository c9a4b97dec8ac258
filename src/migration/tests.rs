//! Tests from a database file to a state.

mod databases;
mod repeats;
mod world;
