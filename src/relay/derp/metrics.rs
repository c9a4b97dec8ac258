//! Metrics of the relay. They have the names of the reference relay where it has them.
//!
//! Every series is a field of its own, so that counting a packet needs no lookup by labels.

use std::fmt;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::admission::DenyReason;
use super::frame::PacketKind;

/// Packet counts by kind, and bytes.
#[derive(Debug, Default)]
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
    /// The destination is not connected here.
    UnknownDest,
    /// Another relay forwarded the packet, but the destination is not connected here any more.
    UnknownDestOnForward,
    /// Writing to the destination failed.
    WriteError,
}

/// Counters and gauges of one relay.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "`register` has a help text for each field")]
pub struct RelayMetrics {
    pub accepts: Counter,
    pub accept_errors: Counter,
    pub connections_refused: Counter,
    pub tls_handshake_errors: Counter,
    pub http_requests: Counter,
    pub http_errors: Counter,
    pub fast_starts: Counter,
    pub websocket_accepts: Counter,
    pub handshake_errors: Counter,
    pub denied_unknown: Counter,
    pub denied_expired: Counter,
    pub denied_unauthorized: Counter,
    pub denied_unavailable: Counter,
    pub current_connections: Gauge<u64, AtomicU64>,
    pub current_clients: Gauge<u64, AtomicU64>,
    pub current_home_connections: Gauge<u64, AtomicU64>,
    pub current_dup_client_keys: Gauge<u64, AtomicU64>,
    pub current_dup_client_conns: Gauge<u64, AtomicU64>,
    pub total_dup_client_conns: Counter,
    pub evicted_connections: Counter,
    pub received: Traffic,
    pub sent: Traffic,
    pub forwarded_in: Traffic,
    pub forwarded_out: Traffic,
    pub clients_remote: Gauge<u64, AtomicU64>,
    pub mesh_links: Gauge<u64, AtomicU64>,
    pub mesh_clients_refused: Counter,
    pub mesh_malformed: Counter,
    pub dropped_gone: Traffic,
    pub dropped_mesh_queue: Traffic,
    pub dropped_unknown_on_forward: Traffic,
    pub dropped_queue_head: Traffic,
    pub dropped_unknown: Traffic,
    pub dropped_write_error: Traffic,
    pub queue_wait_us: Counter,
    pub unknown_frames: Counter,
    pub frame_errors: Counter,
    pub home_moves_in: Counter,
    pub home_moves_out: Counter,
    pub got_ping: Counter,
    pub sent_pong: Counter,
    pub keep_alives: Counter,
    pub peer_gone_disconnected: Counter,
    pub peer_gone_not_here: Counter,
    pub peer_gone_overflow: Counter,
    pub peer_gone_rate_limited: Counter,
    pub write_timeouts: Counter,
}

impl RelayMetrics {
    /// Registers all metrics in `registry`, which must have no prefix.
    pub fn register(&self, registry: &mut Registry) {
        self.register_connections(registry);
        self.register_clients(registry);
        self.register_packets(registry);
        self.register_frames(registry);
        self.register_mesh(registry);
    }

    fn register_connections(&self, registry: &mut Registry) {
        let help = "Connections accepted";
        registry.register("derp_accepts", help, self.accepts.clone());
        let help = "Failed accepts of connections";
        registry.register("derp_accept_errors", help, self.accept_errors.clone());
        let help = "Connections refused because of a limit";
        registry.register(
            "derp_connections_refused",
            help,
            self.connections_refused.clone(),
        );
        let help = "Failed TLS handshakes";
        registry.register(
            "derp_tls_handshake_errors",
            help,
            self.tls_handshake_errors.clone(),
        );
        let help = "HTTP requests, including upgrades";
        registry.register("derp_http_requests", help, self.http_requests.clone());
        let help = "Connections closed on an HTTP error";
        registry.register("derp_http_errors", help, self.http_errors.clone());
        let help = "DERP upgrades with fast start";
        registry.register("derp_fast_starts", help, self.fast_starts.clone());
        let help = "DERP upgrades inside a WebSocket";
        registry.register(
            "derp_websocket_accepts",
            help,
            self.websocket_accepts.clone(),
        );
        let help = "Failed DERP handshakes";
        registry.register("derp_handshake_errors", help, self.handshake_errors.clone());
        let help = "Connections closed on stalled writes";
        registry.register(
            "derp_sclient_write_timeouts",
            help,
            self.write_timeouts.clone(),
        );
        let reasons = [
            ("unknown_node", &self.denied_unknown),
            ("expired", &self.denied_expired),
            ("unauthorized", &self.denied_unauthorized),
            ("unavailable", &self.denied_unavailable),
        ];
        let help = "Clients denied by admission";
        registry.register(
            "derp_admission_denied",
            help,
            CounterSet::new("reason", reasons),
        );
    }

    fn register_clients(&self, registry: &mut Registry) {
        let help = "Connections of admitted clients";
        registry.register(
            "derp_current_connections",
            help,
            self.current_connections.clone(),
        );
        let help = "Node keys connected to this relay";
        registry.register("derp_clients_local", help, self.current_clients.clone());
        let help = "Connections with this relay as home";
        registry.register(
            "derp_current_home_connections",
            help,
            self.current_home_connections.clone(),
        );
        let help = "Node keys with several connections";
        registry.register(
            "derp_current_dup_client_keys",
            help,
            self.current_dup_client_keys.clone(),
        );
        let help = "Connections of node keys that have several";
        registry.register(
            "derp_current_dup_client_conns",
            help,
            self.current_dup_client_conns.clone(),
        );
        let help = "New connections of connected node keys";
        registry.register(
            "derp_total_dup_client_conns",
            help,
            self.total_dup_client_conns.clone(),
        );
        let help = "Connections closed because their node key had too many";
        registry.register(
            "derp_evicted_connections",
            help,
            self.evicted_connections.clone(),
        );
        let help = "Clients that moved their home here";
        registry.register("derp_home_moves_in", help, self.home_moves_in.clone());
        let help = "Clients that moved their home away";
        registry.register("derp_home_moves_out", help, self.home_moves_out.clone());
    }

    fn register_packets(&self, registry: &mut Registry) {
        let help = "Packets received from clients";
        registry.register("derp_packets_received_kind", help, self.received.by_kind());
        let help = "Packets sent to clients";
        registry.register("derp_packets_sent_kind", help, self.sent.by_kind());
        let help = "Packet bytes received from clients";
        registry.register("derp_bytes_received", help, self.received.bytes.clone());
        let help = "Packet bytes sent to clients";
        registry.register("derp_bytes_sent", help, self.sent.bytes.clone());
        let help = "Total time of packets in send queues";
        registry.register(
            "derp_queue_wait_microseconds",
            help,
            self.queue_wait_us.clone(),
        );

        let mut packets = Vec::new();
        for (reason, traffic) in self.dropped() {
            for (kind, counter) in traffic.kinds() {
                packets.push((vec![("reason", reason), ("kind", kind)], counter.clone()));
            }
        }
        registry.register(
            "derp_packets_dropped",
            "Dropped packets",
            CounterSet(packets),
        );
        let bytes = self
            .dropped()
            .map(|(reason, traffic)| (reason, &traffic.bytes));
        let help = "Bytes of dropped packets";
        registry.register("derp_bytes_dropped", help, CounterSet::new("reason", bytes));
    }

    fn register_frames(&self, registry: &mut Registry) {
        let help = "Ignored frames of unknown types";
        registry.register("derp_unknown_frames", help, self.unknown_frames.clone());
        let help = "Connections closed on an invalid frame";
        registry.register("derp_frame_errors", help, self.frame_errors.clone());
        let help = "Pings received";
        registry.register("derp_got_ping", help, self.got_ping.clone());
        let help = "Pongs sent";
        registry.register("derp_sent_pong", help, self.sent_pong.clone());
        let help = "Keep-alive frames sent";
        registry.register("derp_keep_alives", help, self.keep_alives.clone());
        let help = "PeerGone frames for disconnected peers";
        registry.register(
            "derp_peer_gone_disconnected_frames",
            help,
            self.peer_gone_disconnected.clone(),
        );
        let help = "PeerGone frames for unknown peers";
        registry.register(
            "derp_peer_gone_not_here_frames",
            help,
            self.peer_gone_not_here.clone(),
        );
        let help = "PeerGone frames lost to full queues";
        registry.register(
            "derp_peer_gone_overflow",
            help,
            self.peer_gone_overflow.clone(),
        );
        let help = "PeerGone frames suppressed by the rate limit";
        registry.register(
            "derp_peer_gone_rate_limited",
            help,
            self.peer_gone_rate_limited.clone(),
        );
    }

    fn register_mesh(&self, registry: &mut Registry) {
        let help = "Packets received from other relays";
        registry.register(
            "derp_packets_forwarded_in",
            help,
            self.forwarded_in.by_kind(),
        );
        let help = "Packets sent to other relays";
        registry.register(
            "derp_packets_forwarded_out",
            help,
            self.forwarded_out.by_kind(),
        );
        let help = "Packet bytes received from other relays";
        registry.register(
            "derp_bytes_forwarded_in",
            help,
            self.forwarded_in.bytes.clone(),
        );
        let help = "Packet bytes sent to other relays";
        registry.register(
            "derp_bytes_forwarded_out",
            help,
            self.forwarded_out.bytes.clone(),
        );
        let help = "Node keys connected to other relays";
        registry.register("derp_clients_remote", help, self.clients_remote.clone());
        let help = "Other relays with an open stream";
        registry.register("derp_mesh_links", help, self.mesh_links.clone());
        let help = "Clients of other relays not recorded because of a limit";
        registry.register(
            "derp_mesh_clients_refused",
            help,
            self.mesh_clients_refused.clone(),
        );
        let help = "Malformed messages, or parts of them, from other relays";
        registry.register("derp_mesh_malformed", help, self.mesh_malformed.clone());
    }

    /// Returns the counters of dropped packets with their values of the label `reason`.
    pub(crate) const fn dropped(&self) -> [(&'static str, &Traffic); 6] {
        [
            ("gone_disconnected", &self.dropped_gone),
            ("mesh_queue", &self.dropped_mesh_queue),
            ("queue_head", &self.dropped_queue_head),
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

    use super::*;

    #[test]
    fn series_are_unique_and_show_the_counters() {
        let (metrics, mut registry) = (RelayMetrics::default(), Registry::default());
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
