//! The `webhooks` block.

use ipnet::IpNet;

use crate::reader::Reader;

/// Delivery of events. The settings of the leader are in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhooksConfig {
    /// Networks in which endpoints can be private or use plain HTTP (`allowed_networks`).
    pub allowed_networks: Vec<IpNet>,
    /// Lowercase names that the proxy resolves, for all tailnets (`proxy_resolved_hosts`).
    pub proxy_resolved_hosts: Vec<String>,
}

impl WebhooksConfig {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let parse = |text: &str| text.parse().or(Err("must be a network such as 10.0.0.7/32"));
        Self {
            allowed_networks: reader.parse_list("webhooks.allowed_networks", parse),
            proxy_resolved_hosts: reader.parse_list("webhooks.proxy_resolved_hosts", parse_host),
        }
    }
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    is_name
        .then(|| text.to_ascii_lowercase())
        .ok_or("must be a host name such as hooks.slack.com, without a port or a wildcard")
}
