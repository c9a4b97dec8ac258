//! `hydrascale doctor`: checks of an installation, on the host of a replica or from outside.
//!
//! Each module is one check. It examines the host or the network and adds its findings to a
//! `Report`. [`run`] selects the checks and prints the report. Design decisions: `DESIGN.md`.

mod access;
mod balancer;
mod certificate;
mod cluster;
mod command;
mod files;
mod host;
mod local_haproxy;
mod new_host;
mod outbound_proxy;
mod policy;
mod port_80;
mod ports;
mod probe;
mod provider;
pub mod relay_check;
mod relays;
mod report;
mod server_url;
mod storage;

#[cfg(test)]
mod tests;

pub use self::certificate::certificate_problems;
pub use self::command::{DoctorArgs, run};
pub use self::host::{ConfigCheck, Configtest};
pub use self::new_host::{HostCheck, NewHost, closed_addresses};
pub use self::ports::check_collisions;
pub use self::probe::{ask_url, resolve_url};
pub use self::report::Found;
