//! Figures of processes and of a fleet under load.

mod figure;
mod process;
mod statistics;
mod streams;
mod threads;

pub use figure::Figure;
pub use process::{
    cpu_time, raise_open_files_limit, resident_bytes, thread_cpu_time, written_bytes,
};
pub use statistics::{millis, quantile};
pub use streams::Streams;
pub use threads::Activity;
