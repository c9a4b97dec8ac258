//! Measurements of `hs-load`: rate of registrations, idle map streams, and the limits of the machine
//! for comparison.

mod closed_loop;
pub mod floor;
mod process;
mod register;
mod statistics;
mod streams;

pub use closed_loop::{Rate, closed_loop};
pub use process::{cpu_time, raise_open_files_limit, resident_bytes, thread_cpu_time};
pub use register::{Connected, Registrations};
pub use statistics::{millis, quantile};
pub use streams::Streams;
