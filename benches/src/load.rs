//! Measurements of `hs-load`: rate of registrations, idle map streams, and the limits of the machine
//! for comparison.

pub mod floor;
mod process;
mod register;
mod statistics;
mod streams;

pub use process::{cpu_time, raise_open_files_limit, resident_bytes, thread_cpu_time};
pub use register::{RegisterRate, Registrations};
pub use statistics::{millis, quantile};
pub use streams::Streams;
