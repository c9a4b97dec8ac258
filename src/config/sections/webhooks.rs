//! The `webhooks` block.

use ipnet::IpNet;

use crate::reader::Reader;

/// Delivery of events. The settings of the leader are in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhooksConfig {
    /// Networks in which endpoints can be private or use plain HTTP (`allowed_networks`).
    pub allowed_networks: Vec<IpNet>,
}

impl WebhooksConfig {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let parse = |text: &str| text.parse().or(Err("must be a network such as 10.0.0.7/32"));
        Self { allowed_networks: reader.parse_list("webhooks.allowed_networks", parse) }
    }
}
