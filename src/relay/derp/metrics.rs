//! Metrics of the relay. They have the names of the reference relay where it has them.

use std::sync::atomic::{AtomicU64, Ordering};

use super::admission::DenyReason;
use super::frame::PacketKind;

/// Counter or gauge that other tasks may read at any time.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Returns the value.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Adds one.
    pub(crate) fn increment(&self) {
        self.add(1);
    }

    /// Adds `n`.
    pub(crate) fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Subtracts one. For gauges only, after an `increment`.
    pub(crate) fn decrement(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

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
            PacketKind::Data => self.data.add(packets),
            PacketKind::Disco => self.disco.add(packets),
        }
        self.bytes.add(u64::try_from(bytes).unwrap_or(u64::MAX));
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
#[expect(missing_docs, reason = "`samples` has a help text for each field")]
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
    pub current_connections: Counter,
    pub current_clients: Counter,
    pub current_home_connections: Counter,
    pub current_dup_client_keys: Counter,
    pub current_dup_client_conns: Counter,
    pub total_dup_client_conns: Counter,
    pub evicted_connections: Counter,
    pub received: Traffic,
    pub sent: Traffic,
    pub forwarded_in: Traffic,
    pub forwarded_out: Traffic,
    pub clients_remote: Counter,
    pub mesh_links: Counter,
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

/// Value returned by [`RelayMetrics::samples`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Prometheus name, without the `_total` that the text format adds to counters.
    pub name: &'static str,
    /// Help text.
    pub help: &'static str,
    /// Label names and values; values are from closed sets.
    pub labels: &'static [(&'static str, &'static str)],
    /// True for a gauge, false for a counter.
    pub is_gauge: bool,
    /// Value.
    pub value: u64,
}

macro_rules! samples {
    ($metrics:expr; $($name:literal $help:literal {
        $($field:ident $(.$part:ident)? $({$($label:literal = $value:literal),+})? $($gauge:ident)?;)+
    })+) => {
        vec![$($(Sample {
            name: $name,
            help: $help,
            labels: &[$($(($label, $value)),+)?],
            is_gauge: false $(|| samples!(@ $gauge))?,
            value: $metrics.$field$(.$part)?.value(),
        }),+),+]
    };
    (@ gauge) => { true };
}

impl RelayMetrics {
    /// Returns all values in a fixed order. Samples of the same name are adjacent.
    pub fn samples(&self) -> Vec<Sample> {
        samples! { self;
            "derp_accepts" "Connections accepted" { accepts; }
            "derp_accept_errors" "Failed accepts of connections" { accept_errors; }
            "derp_connections_refused" "Connections refused because of a limit" {
                connections_refused;
            }
            "derp_tls_handshake_errors" "Failed TLS handshakes" { tls_handshake_errors; }
            "derp_http_requests" "HTTP requests, including upgrades" { http_requests; }
            "derp_http_errors" "Connections closed on an HTTP error" { http_errors; }
            "derp_fast_starts" "DERP upgrades with fast start" { fast_starts; }
            "derp_websocket_accepts" "DERP upgrades inside a WebSocket" { websocket_accepts; }
            "derp_handshake_errors" "Failed DERP handshakes" {
                handshake_errors;
            }
            "derp_admission_denied" "Clients denied by admission" {
                denied_unknown {"reason" = "unknown_node"};
                denied_expired {"reason" = "expired"};
                denied_unauthorized {"reason" = "unauthorized"};
                denied_unavailable {"reason" = "unavailable"};
            }
            "derp_current_connections" "Connections of admitted clients" {
                current_connections gauge;
            }
            "derp_clients_local" "Node keys connected to this relay" { current_clients gauge; }
            "derp_current_home_connections" "Connections with this relay as home" {
                current_home_connections gauge;
            }
            "derp_current_dup_client_keys" "Node keys with several connections" {
                current_dup_client_keys gauge;
            }
            "derp_current_dup_client_conns" "Connections of node keys that have several" {
                current_dup_client_conns gauge;
            }
            "derp_total_dup_client_conns" "New connections of connected node keys" {
                total_dup_client_conns;
            }
            "derp_evicted_connections" "Connections closed because their node key had too many" {
                evicted_connections;
            }
            "derp_packets_received_kind" "Packets received from clients" {
                received.data {"kind" = "other"};
                received.disco {"kind" = "disco"};
            }
            "derp_bytes_received" "Packet bytes received from clients" { received.bytes; }
            "derp_packets_sent_kind" "Packets sent to clients" {
                sent.data {"kind" = "other"};
                sent.disco {"kind" = "disco"};
            }
            "derp_bytes_sent" "Packet bytes sent to clients" { sent.bytes; }
            "derp_packets_forwarded_in" "Packets received from other relays" {
                forwarded_in.data {"kind" = "other"};
                forwarded_in.disco {"kind" = "disco"};
            }
            "derp_packets_forwarded_out" "Packets sent to other relays" {
                forwarded_out.data {"kind" = "other"};
                forwarded_out.disco {"kind" = "disco"};
            }
            "derp_bytes_forwarded_in" "Packet bytes received from other relays" {
                forwarded_in.bytes;
            }
            "derp_bytes_forwarded_out" "Packet bytes sent to other relays" {
                forwarded_out.bytes;
            }
            "derp_clients_remote" "Node keys connected to other relays" {
                clients_remote gauge;
            }
            "derp_mesh_links" "Other relays with an open stream" { mesh_links gauge; }
            "derp_mesh_clients_refused" "Clients of other relays not recorded because of a limit" {
                mesh_clients_refused;
            }
            "derp_mesh_malformed" "Malformed messages, or parts of them, from other relays" {
                mesh_malformed;
            }
            "derp_packets_dropped" "Dropped packets" {
                dropped_gone.data {"reason" = "gone_disconnected", "kind" = "other"};
                dropped_gone.disco {"reason" = "gone_disconnected", "kind" = "disco"};
                dropped_mesh_queue.data {"reason" = "mesh_queue", "kind" = "other"};
                dropped_mesh_queue.disco {"reason" = "mesh_queue", "kind" = "disco"};
                dropped_queue_head.data {"reason" = "queue_head", "kind" = "other"};
                dropped_queue_head.disco {"reason" = "queue_head", "kind" = "disco"};
                dropped_unknown.data {"reason" = "unknown_dest", "kind" = "other"};
                dropped_unknown.disco {"reason" = "unknown_dest", "kind" = "disco"};
                dropped_unknown_on_forward.data {
                    "reason" = "unknown_dest_on_fwd", "kind" = "other"
                };
                dropped_unknown_on_forward.disco {
                    "reason" = "unknown_dest_on_fwd", "kind" = "disco"
                };
                dropped_write_error.data {"reason" = "write_error", "kind" = "other"};
                dropped_write_error.disco {"reason" = "write_error", "kind" = "disco"};
            }
            "derp_bytes_dropped" "Bytes of dropped packets" {
                dropped_gone.bytes {"reason" = "gone_disconnected"};
                dropped_mesh_queue.bytes {"reason" = "mesh_queue"};
                dropped_queue_head.bytes {"reason" = "queue_head"};
                dropped_unknown.bytes {"reason" = "unknown_dest"};
                dropped_unknown_on_forward.bytes {"reason" = "unknown_dest_on_fwd"};
                dropped_write_error.bytes {"reason" = "write_error"};
            }
            "derp_queue_wait_microseconds" "Total time of packets in send queues" {
                queue_wait_us;
            }
            "derp_unknown_frames" "Ignored frames of unknown types" { unknown_frames; }
            "derp_frame_errors" "Connections closed on an invalid frame" { frame_errors; }
            "derp_home_moves_in" "Clients that moved their home here" { home_moves_in; }
            "derp_home_moves_out" "Clients that moved their home away" { home_moves_out; }
            "derp_got_ping" "Pings received" { got_ping; }
            "derp_sent_pong" "Pongs sent" { sent_pong; }
            "derp_keep_alives" "Keep-alive frames sent" { keep_alives; }
            "derp_peer_gone_disconnected_frames" "PeerGone frames for disconnected peers" {
                peer_gone_disconnected;
            }
            "derp_peer_gone_not_here_frames" "PeerGone frames for unknown peers" {
                peer_gone_not_here;
            }
            "derp_peer_gone_overflow" "PeerGone frames lost to full queues" { peer_gone_overflow; }
            "derp_peer_gone_rate_limited" "PeerGone frames suppressed by the rate limit" {
                peer_gone_rate_limited;
            }
            "derp_sclient_write_timeouts" "Connections closed on stalled writes" {
                write_timeouts;
            }
        }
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
            DenyReason::UnknownNode => self.denied_unknown.increment(),
            DenyReason::Expired => self.denied_expired.increment(),
            DenyReason::Unauthorized => self.denied_unauthorized.increment(),
            DenyReason::Unavailable => self.denied_unavailable.increment(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn samples_are_unique_and_show_the_counters() {
        let metrics = RelayMetrics::default();
        metrics.drop_packet(DropReason::QueueHead, PacketKind::Disco, 100);
        metrics.current_connections.increment();
        let samples = metrics.samples();
        let unique = samples
            .iter()
            .map(|s| (s.name, s.labels))
            .collect::<BTreeSet<_>>();
        assert_eq!(unique.len(), samples.len());
        let value = |name: &str, labels: &[(&str, &str)]| {
            samples
                .iter()
                .find(|s| s.name == name && s.labels == labels)
                .unwrap()
                .value
        };
        let disco_head = [("reason", "queue_head"), ("kind", "disco")];
        assert_eq!(value("derp_packets_dropped", &disco_head), 1);
        assert_eq!(value("derp_bytes_dropped", &disco_head[..1]), 100);
        assert_eq!(value("derp_current_connections", &[]), 1);
        assert!(
            samples
                .iter()
                .any(|s| s.name == "derp_current_connections" && s.is_gauge)
        );
    }
}
