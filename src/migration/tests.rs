//! Tests from a database file to a state.

mod copies;
mod databases;
mod repeats;
mod world;
