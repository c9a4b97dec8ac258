//! Measurements of `hs-load`: rate of registrations, map streams, and the limits of the machine
//! for comparison.

mod closed_loop;
mod figure;
pub mod floor;
mod process;
mod register;
mod statistics;
mod streams;
mod threads;

pub use closed_loop::{Rate, closed_loop};
pub use figure::Figure;
pub use process::{
    cpu_time, peak_resident_bytes, raise_open_files_limit, reset_peak_resident_bytes,
    resident_bytes, thread_cpu_time,
};
pub use register::{Connected, Registrations};
pub use statistics::{millis, quantile};
pub use streams::Streams;
pub use threads::Activity;
