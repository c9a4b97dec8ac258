//! Delivery of records to other systems: events to webhooks, and the audit log to streams and to
//! `audit.syslog`. All of them are feeds of one loop. The poller of device inventories shares their
//! transport and their encrypted settings. Decisions: `DESIGN.md`.

mod delivery;
mod destination;
mod feed;
mod inventories;
mod message;
mod metrics;
mod options;
mod streams;
mod syslog;
mod transport;
mod webhooks;

pub use self::delivery::{Delivery, failure_of};
pub use self::destination::{DestinationError, Destinations};
pub use self::inventories::{InventoryPoller, Provider, ProviderClient, alarm_subject};
pub use self::metrics::WebhookMetrics;
pub use self::options::{Field, SecretError, WebhookOptions};
pub use self::streams::{InvalidField, Receiver, StreamHealth, waiting_since};
pub use self::syslog::SyslogExport;
pub use self::transport::Downloader;
pub use self::webhooks::revealed_area;
