//! Metrics of the relay. They have the names of the reference relay where it has them.
//!
//! Every series is a field of its own, so that counting a packet needs no lookup by labels.

use std::fmt;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;

use super::admission::DenyReason;
use super::frame::PacketKind;

type Gauge = prometheus_client::metrics::gauge::Gauge<u64, AtomicU64>;

/// Packet counts by kind, and bytes.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Packets that are not disco.
    pub data: Counter,
    /// Disco packets.
    pub disco: Counter,
    /// Bytes of the packets, without keys and headers.
    pub bytes: Counter,
}

impl Traffic {
    /// Adds `packets` packets of one kind with `bytes` bytes in total.
    pub(crate) fn add(&self, kind: PacketKind, packets: u64, bytes: usize) {
        match kind {
            PacketKind::Data => self.data.inc_by(packets),
            PacketKind::Disco => self.disco.inc_by(packets),
        };
        self.bytes.inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Returns the packet counters with their values of the label `kind`.
    const fn kinds(&self) -> [(&'static str, &Counter); 2] {
        [("other", &self.data), ("disco", &self.disco)]
    }

    fn by_kind(&self) -> CounterSet {
        CounterSet::new("kind", self.kinds())
    }
}

/// Reason why a packet was not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// The destination's connection ended with the packet queued, or is closing.
    GoneDisconnected,
    /// The queue for another relay was full, or the stream to it ended.
    MeshQueue,
    /// The destination's queue was full, so that its oldest packet was dropped.
    QueueHead,
    /// The sender's tailnet exceeds its quota `relayed_bytes_per_second`.
    Quota,
    /// The destination is not connected here.
    UnknownDest,
    /// Another relay forwarded the packet, but the destination is not connected here any more.
    UnknownDestOnForward,
    /// Writing to the destination failed.
    WriteError,
}

hydrascale_net::metrics! {
    /// Counters and gauges of one relay.
    pub struct RelayMetrics {
        pub accepts: Counter = "derp_accepts", "Connections accepted";
        pub accept_errors: Counter = "derp_accept_errors", "Failed accepts of connections";
        pub connections_refused: Counter = "derp_connections_refused",
            "Connections refused because of a limit";
        pub tls_handshake_errors: Counter = "derp_tls_handshake_errors", "Failed TLS handshakes";
        pub http_requests: Counter = "derp_http_requests", "HTTP requests, including upgrades";
        pub http_errors: Counter = "derp_http_errors", "Connections closed on an HTTP error";
        pub fast_starts: Counter = "derp_fast_starts", "DERP upgrades with fast start";
        pub websocket_accepts: Counter = "derp_websocket_accepts", "DERP upgrades inside a WebSocket";
        pub handshake_errors: Counter = "derp_handshake_errors", "Failed DERP handshakes";
        pub write_timeouts: Counter = "derp_sclient_write_timeouts", "Connections closed on stalled writes";
        /// Denied clients with an unknown node key.
        pub denied_unknown: Counter;
        /// Denied clients with an expired node key.
        pub denied_expired: Counter;
        /// Denied clients that are not authorized.
        pub denied_unauthorized: Counter;
        /// Denied clients whose admission could not be decided.
        pub denied_unavailable: Counter;
        "derp_admission_denied", "Clients denied by admission", Self::denials;

        pub current_connections: Gauge = "derp_current_connections", "Connections of admitted clients";
        pub current_clients: Gauge = "derp_clients_local", "Node keys connected to this relay";
        pub current_home_connections: Gauge = "derp_current_home_connections",
            "Connections with this relay as home";
        pub current_dup_client_keys: Gauge = "derp_current_dup_client_keys",
            "Node keys with several connections";
        pub current_dup_client_conns: Gauge = "derp_current_dup_client_conns",
            "Connections of node keys that have several";
        pub total_dup_client_conns: Counter = "derp_total_dup_client_conns",
            "New connections of connected node keys";
        pub evicted_connections: Counter = "derp_evicted_connections",
            "Connections closed because their node key had too many";
        pub home_moves_in: Counter = "derp_home_moves_in", "Clients that moved their home here";
        pub home_moves_out: Counter = "derp_home_moves_out", "Clients that moved their home away";

        /// Packets from clients.
        pub received: Traffic;
        /// Packets to clients.
        pub sent: Traffic;
        "derp_packets_received_kind", "Packets received from clients",
        |metrics| metrics.received.by_kind();
        "derp_packets_sent_kind", "Packets sent to clients", |metrics| metrics.sent.by_kind();
        "derp_bytes_received", "Packet bytes received from clients",
        |metrics| metrics.received.bytes.clone();
        "derp_bytes_sent", "Packet bytes sent to clients", |metrics| metrics.sent.bytes.clone();
        pub queue_wait_us: Counter = "derp_queue_wait_microseconds", "Total time of packets in send queues";
        /// Packets for a connection that has ended.
        pub dropped_gone: Traffic;
        /// Packets that did not fit into the queue for another relay.
        pub dropped_mesh_queue: Traffic;
        /// Forwarded packets for a client that is not connected here.
        pub dropped_unknown_on_forward: Traffic;
        /// Packets that a full queue has dropped.
        pub dropped_queue_head: Traffic;
        /// Packets beyond the quota of a tailnet.
        pub dropped_quota: Traffic;
        /// Packets for an unknown client.
        pub dropped_unknown: Traffic;
        /// Packets that could not be written.
        pub dropped_write_error: Traffic;
        "derp_packets_dropped", "Dropped packets", Self::dropped_packets;
        "derp_bytes_dropped", "Bytes of dropped packets", Self::dropped_bytes;

        pub unknown_frames: Counter = "derp_unknown_frames", "Ignored frames of unknown types";
        pub frame_errors: Counter = "derp_frame_errors", "Connections closed on an invalid frame";
        pub got_ping: Counter = "derp_got_ping", "Pings received";
        pub sent_pong: Counter = "derp_sent_pong", "Pongs sent";
        pub keep_alives: Counter = "derp_keep_alives", "Keep-alive frames sent";
        pub peer_gone_disconnected: Counter = "derp_peer_gone_disconnected_frames",
            "PeerGone frames for disconnected peers";
        pub peer_gone_not_here: Counter = "derp_peer_gone_not_here_frames",
            "PeerGone frames for unknown peers";
        pub peer_gone_overflow: Counter = "derp_peer_gone_overflow", "PeerGone frames lost to full queues";
        pub peer_gone_rate_limited: Counter = "derp_peer_gone_rate_limited",
            "PeerGone frames suppressed by the rate limit";

        /// Packets from other relays.
        pub forwarded_in: Traffic;
        /// Packets to other relays.
        pub forwarded_out: Traffic;
        "derp_packets_forwarded_in", "Packets received from other relays",
        |metrics| metrics.forwarded_in.by_kind();
        "derp_packets_forwarded_out", "Packets sent to other relays",
        |metrics| metrics.forwarded_out.by_kind();
        "derp_bytes_forwarded_in", "Packet bytes received from other relays",
            |metrics| metrics.forwarded_in.bytes.clone();
        "derp_bytes_forwarded_out", "Packet bytes sent to other relays",
        |metrics| metrics.forwarded_out.bytes.clone();
        pub clients_remote: Gauge = "derp_clients_remote", "Node keys connected to other relays";
        pub mesh_links: Gauge = "derp_mesh_links", "Other relays with an open stream";
        pub mesh_clients_refused: Counter = "derp_mesh_clients_refused",
            "Clients of other relays not recorded because of a limit";
        pub mesh_malformed: Counter = "derp_mesh_malformed",
            "Malformed messages, or parts of them, from other relays";
    }
}

impl RelayMetrics {
    fn denials(&self) -> CounterSet {
        let reasons = [
            ("unknown_node", &self.denied_unknown),
            ("expired", &self.denied_expired),
            ("unauthorized", &self.denied_unauthorized),
            ("unavailable", &self.denied_unavailable),
        ];
        CounterSet::new("reason", reasons)
    }

    fn dropped_packets(&self) -> CounterSet {
        let mut packets = Vec::new();
        for (reason, traffic) in self.dropped() {
            for (kind, counter) in traffic.kinds() {
                packets.push((vec![("reason", reason), ("kind", kind)], counter.clone()));
            }
        }
        CounterSet(packets)
    }

    fn dropped_bytes(&self) -> CounterSet {
        let bytes = self.dropped().map(|(reason, counters)| (reason, &counters.bytes));
        CounterSet::new("reason", bytes)
    }

    /// Returns the counters of dropped packets with their values of the label `reason`.
    pub(crate) const fn dropped(&self) -> [(&'static str, &Traffic); 7] {
        [
            ("gone_disconnected", &self.dropped_gone),
            ("mesh_queue", &self.dropped_mesh_queue),
            ("queue_head", &self.dropped_queue_head),
            ("quota", &self.dropped_quota),
            ("unknown_dest", &self.dropped_unknown),
            ("unknown_dest_on_fwd", &self.dropped_unknown_on_forward),
            ("write_error", &self.dropped_write_error),
        ]
    }

    /// Counts a dropped packet.
    pub(crate) fn drop_packet(&self, reason: DropReason, kind: PacketKind, bytes: usize) {
        self.drop_packets(reason, kind, 1, bytes);
    }

    /// Counts dropped packets with `bytes` bytes in total.
    pub(crate) fn drop_packets(
        &self,
        reason: DropReason,
        kind: PacketKind,
        packets: u64,
        bytes: usize,
    ) {
        let traffic = match reason {
            DropReason::GoneDisconnected => &self.dropped_gone,
            DropReason::MeshQueue => &self.dropped_mesh_queue,
            DropReason::QueueHead => &self.dropped_queue_head,
            DropReason::Quota => &self.dropped_quota,
            DropReason::UnknownDest => &self.dropped_unknown,
            DropReason::UnknownDestOnForward => &self.dropped_unknown_on_forward,
            DropReason::WriteError => &self.dropped_write_error,
        };
        traffic.add(kind, packets, bytes);
    }

    /// Counts a denied client.
    pub(crate) fn deny(&self, reason: DenyReason) {
        match reason {
            DenyReason::UnknownNode => self.denied_unknown.inc(),
            DenyReason::Expired => self.denied_expired.inc(),
            DenyReason::Unauthorized => self.denied_unauthorized.inc(),
            DenyReason::Unavailable => self.denied_unavailable.inc(),
        };
    }
}

/// Existing counters that are exported under one name, each with fixed labels.
#[derive(Debug)]
pub(crate) struct CounterSet(Vec<(Labels, Counter)>);

type Labels = Vec<(&'static str, &'static str)>;

impl CounterSet {
    /// Creates a set of counters that differ in the value of `label`.
    pub(crate) fn new<const N: usize>(
        label: &'static str,
        counters: [(&'static str, &Counter); N],
    ) -> Self {
        let series = counters.map(|(value, counter)| (vec![(label, value)], counter.clone()));
        Self(series.into())
    }
}

impl EncodeMetric for CounterSet {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for (labels, counter) in &self.0 {
            counter.encode(encoder.encode_family(labels)?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn series_are_unique_and_show_the_counters() {
        let metrics = RelayMetrics::default();
        let mut registry = Registry::default();
        metrics.register(&mut registry);
        metrics.drop_packet(DropReason::QueueHead, PacketKind::Disco, 100);
        metrics.current_connections.inc();
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();

        let mut lines = BTreeSet::new();
        for line in text.lines() {
            assert!(lines.insert(line), "{line}");
        }
        for expected in [
            r#"derp_packets_dropped_total{reason="queue_head",kind="disco"} 1"#,
            r#"derp_packets_dropped_total{reason="queue_head",kind="other"} 0"#,
            r#"derp_bytes_dropped_total{reason="queue_head"} 100"#,
            "# TYPE derp_current_connections gauge",
            "derp_current_connections 1",
        ] {
            assert!(lines.contains(expected), "{expected} in {text}");
        }
    }
}
