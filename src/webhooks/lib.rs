//! Delivery of events to webhooks, in Tailscale's format and with its signature.
//!
//! Apply queues the events (`hydrascale_state::Webhooks`). The leader sends them, and removes
//! them from the queue when the endpoint has accepted them. Decisions: `DESIGN.md`.

mod delivery;
mod destination;
mod metrics;
mod options;
mod payload;
mod transport;

#[cfg(test)]
mod tests;

pub use self::delivery::{Delivery, failure_of};
pub use self::destination::{DestinationError, Destinations};
pub use self::metrics::WebhookMetrics;
pub use self::options::{Field, SecretError, WebhookOptions};
pub use self::payload::revealed_area;
pub use self::transport::Downloader;
