//! Metrics of an ingress. No label contains a name or an address.

use std::fmt;

use hydrascale_net::metrics::CounterBy;
use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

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

hydrascale_net::metrics! {
    pub(crate) struct Metrics, prefix "hydrascale_ingress" {
        pub(crate) nodes: Gauge = "nodes", "Published nodes";
        pub(crate) open: Gauge = "open_connections", "Open connections to nodes";
        pub(crate) passed: Counter = "passed_connections", "Connections that a node accepted";
        pub(crate) received: Counter = "received_bytes", "Bytes from clients";
        pub(crate) sent: Counter = "sent_bytes", "Bytes to clients";
        pub(crate) delays: Counter = "delayed_writes", "Writes that waited for a rate limit";
        pub(crate) closed: CounterBy<Refusal> = "closed_connections",
            "Connections that the ingress refused or ended", CounterBy::new("reason");
    }
}
