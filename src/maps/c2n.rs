//! Requests from the control plane to clients ("c2n"), the probes of subnet routers, the reports of
//! the hosts of services, serial numbers, and confirmations of changes.
//!
//! ```text
//! asking replica --Request--> replica with the map stream --PingRequest--> client
//!        ^------------Answer-- any replica <--POST /machine/c2n/REPLICA/TOKEN--'
//! ```
//!
//! None of these messages is in the log. Design decisions: `c2n/DESIGN.md`.

mod answer;
mod confirmations;
mod exchange;
mod inbox;
mod links;
mod local_probes;
mod metrics;
mod pending;
mod probes;
mod serial_numbers;
mod service_reports;

pub use self::answer::split_answer;
pub use self::confirmations::Unconfirmed;
pub use self::exchange::{ANSWER_BYTES_MAX, AnswerError, AskError, C2n, ECHO};
pub(crate) use self::inbox::{Inbox, QueuedRequest};
pub use self::local_probes::LocalProber;
pub use self::metrics::C2nMetrics;
pub use self::probes::Prober;
pub use self::serial_numbers::SerialCollector;
pub use self::service_reports::ServiceReporter;
