//! ACME DNS-01 challenges (RFC 8555, section 8.4), with which nodes get certificates for their
//! names. A node talks to the certificate authority itself; the cluster only publishes a TXT record.
//!
//! ```text
//! set-dns -> publisher -> state <- zone <- name_server <- certificate authority
//!                      -> provider (rfc2136) -> other name servers <- certificate authority
//! ```
//!
//! The same name servers get the addresses of the names that have Funnel on (`funnel`).

mod funnel;
mod metrics;
mod name_server;
mod provider;
mod publisher;
mod rfc2136;
mod tcp;
mod zone;

#[cfg(test)]
mod tests;

pub use self::funnel::{FunnelNames, FunnelPublisher, NetmapInputSource};
pub use self::metrics::DnsMetrics;
pub use self::name_server::NameServer;
pub use self::provider::{AddressUpdate, Provider, ProviderError, TxtRecord};
pub use self::publisher::{PublishError, Publisher};
pub use self::rfc2136::Rfc2136;
pub use self::zone::AdditionalZones;
