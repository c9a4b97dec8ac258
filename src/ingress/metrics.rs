//! Metrics of an ingress. No label contains a name or an address.

use std::fmt;

use hydrascale_net::limit_counter::LimitCounter;
use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Reason why the ingress closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("too many connections have not sent their TLS ClientHello")]
    Handshakes,
    #[error("the source opens connections too fast")]
    SourceRate,
    #[error("the PROXY protocol header is missing or invalid")]
    ProxyHeader,
    #[error("the TLS ClientHello did not arrive in time")]
    HandshakeTimeout,
    #[error("the connection does not start with a TLS ClientHello")]
    NotTls,
    #[error("no node with Funnel on has the server name")]
    UnknownName,
    #[error("the policy does not open this port for the node")]
    Port,
    #[error("the limit --connections is reached")]
    Connections,
    #[error("the limit --node-connections is reached")]
    NodeConnections,
    #[error("the limit --source-connections is reached")]
    SourceConnections,
    #[error("the node does not answer")]
    NodeUnreachable,
    #[error("the node has no Funnel for this name and port")]
    NodeRefused,
    #[error("the node or its port is no longer published")]
    Withdrawn,
    #[error("the connection was idle for too long")]
    Idle,
}

impl EncodeLabelValue for Refusal {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        let label = match self {
            Self::Handshakes => "handshakes",
            Self::SourceRate => "source_rate",
            Self::ProxyHeader => "proxy_header",
            Self::HandshakeTimeout => "handshake_timeout",
            Self::NotTls => "not_tls",
            Self::UnknownName => "unknown_name",
            Self::Port => "port",
            Self::Connections => "connections",
            Self::NodeConnections => "node_connections",
            Self::SourceConnections => "source_connections",
            Self::NodeUnreachable => "node_unreachable",
            Self::NodeRefused => "node_refused",
            Self::Withdrawn => "withdrawn",
            Self::Idle => "idle",
        };
        label.encode(encoder)
    }
}

pub(crate) struct Metrics {
    pub(crate) nodes: Gauge,
    pub(crate) open: Gauge,
    pub(crate) passed: Counter,
    pub(crate) closed: LimitCounter<Refusal>,
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
    pub(crate) delays: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            nodes: Gauge::default(),
            open: Gauge::default(),
            passed: Counter::default(),
            closed: LimitCounter::with_label("reason"),
            received: Counter::default(),
            sent: Counter::default(),
            delays: Counter::default(),
        }
    }
}

impl Metrics {
    pub(crate) fn registry(&self) -> Registry {
        let mut registry = Registry::with_prefix("hydrascale_ingress");
        for (name, help, gauge) in [
            ("nodes", "Published nodes", &self.nodes),
            ("open_connections", "Open connections to nodes", &self.open),
        ] {
            registry.register(name, help, gauge.clone());
        }
        for (name, help, counter) in [
            (
                "passed_connections",
                "Connections that a node accepted",
                &self.passed,
            ),
            ("received_bytes", "Bytes from clients", &self.received),
            ("sent_bytes", "Bytes to clients", &self.sent),
            (
                "delayed_writes",
                "Writes that waited for a rate limit",
                &self.delays,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
        let help = "Connections that the ingress refused or ended";
        self.closed
            .register(&mut registry, "closed_connections", help);
        registry
    }
}
