//! Simulation of complete replicas in turmoil: consensus, log, state machine, services, HTTP/2,
//! exactly-once execution, read index and membership. Each replica runs on a simulated host with
//! its own clock, a disk that loses unsynced data, and a network that delays, partitions and breaks
//! connections. All of them run on one thread and one seed determines everything, so that a seed
//! reproduces a failure.
//!
//! The threads of a replica become tasks ([`crate::world::run_later`], the log's sync). Not simulated: TLS, whose
//! randomness does not depend on the seed, and RocksDB, which has its own threads.

mod clients;
mod cluster;
mod disk;
mod faults;
mod invariants;
mod machine;
mod network;
mod process;
mod replica;
mod scenario;
mod secrets;
mod tests;
mod wire;
