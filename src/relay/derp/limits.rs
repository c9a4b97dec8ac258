//! Limits and intervals of the relay, each with its source.
//!
//! "derper" is the reference relay (`derp/derpserver`), "client" the official client (`derp`,
//! `derp/derphttp`).

use std::time::Duration;

use hydrascale_net::keep_alive::SILENCE_MAX;

/// Maximum length of a packet in a frame, without keys (`derp.MaxPacketSize`).
pub(crate) const PACKET_BYTES_MAX: usize = 64 * 1024;

/// Maximum length of a frame that is skipped; longer ones are refused. Clients apply the same limit
/// to relays.
pub(crate) const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Maximum length of a `ClientInfo` payload in the protocol, as in derper.
pub(crate) const CLIENT_INFO_BYTES_MAX: usize = 256 * 1024;

/// Maximum length of a `ClientInfo` payload that this relay buffers. The sender is not
/// authenticated yet, and real payloads are below 300 bytes.
pub(crate) const CLIENT_INFO_READ_BYTES_MAX: usize = 8 * 1024;

/// Maximum length of a `Ping` payload (derper refuses longer ones).
pub(crate) const PING_BYTES_MAX: usize = 1000;

/// Time without a frame to a client after which the relay sends a keep-alive; [`KEEP_ALIVE_JITTER`]
/// is added to it.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = SILENCE_MAX.saturating_sub(KEEP_ALIVE_JITTER);

/// Maximum random addition to [`KEEP_ALIVE_INTERVAL`], drawn per connection, so that a relay's
/// clients do not wake up at the same time.
pub(crate) const KEEP_ALIVE_JITTER: Duration = Duration::from_secs(5);

/// Time without a received frame after which a client closes the connection.
const CLIENT_READ_TIMEOUT: Duration = Duration::from_secs(120);

const _: () = assert!(
    KEEP_ALIVE_INTERVAL.as_secs() + KEEP_ALIVE_JITTER.as_secs() + WRITE_STALL_TIMEOUT.as_secs()
        < CLIENT_READ_TIMEOUT.as_secs()
);

/// Time limit of the TLS handshake; the client's whole connection timeout is 10 s.
pub(crate) const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limit from the first byte of a request head to its last.
pub(crate) const HTTP_HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum idle time between two requests (derper's read timeout).
pub(crate) const HTTP_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Time limit to write one response.
pub(crate) const HTTP_WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of a request head. Browsers and proxies stay below 8 KiB.
pub(crate) const HTTP_HEAD_BYTES_MAX: usize = 16 * 1024;

/// Maximum number of header lines of a request.
pub(crate) const HTTP_HEADERS_MAX: usize = 64;

/// Maximum number of requests on one connection. A latency check sends only a few.
pub(crate) const HTTP_REQUESTS_MAX: usize = 1000;

/// Time limit from the relay's `ServerKey` to the end of the client's `ClientInfo`, as in derper.
pub(crate) const CLIENT_INFO_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limit of the [`super::Admission`] decision; derper's limit for its verification URL.
pub(crate) const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of queued packets per client, for each of the two queues (derper's default).
pub(crate) const QUEUE_PACKETS_MAX: usize = 32;

/// Maximum number of bytes in a client's data queue: 180 ordinary packets, or four of maximum
/// length.
pub(crate) const DATA_QUEUE_BYTES_MAX: usize = 256 * 1024;

/// Maximum number of bytes in a client's disco queue; disco packets are below 300 bytes.
pub(crate) const DISCO_QUEUE_BYTES_MAX: usize = 128 * 1024;

const _: () = assert!(DATA_QUEUE_BYTES_MAX > PACKET_BYTES_MAX + 37);
const _: () = assert!(DISCO_QUEUE_BYTES_MAX > PACKET_BYTES_MAX + 37);

/// Maximum number of read buffers that the frames of one queue may keep allocated; later frames are
/// copied out. Otherwise a queued frame of 1 KiB would keep [`READ_SLAB_BYTES`] allocated.
pub(crate) const PINNED_SLABS_MAX: usize = 4;

/// Maximum number of queued `PeerGone` frames per client. If one is lost, the client keeps a stale
/// route until it tries that peer again.
pub(crate) const PEER_GONE_QUEUE_MAX: usize = 1024;

/// Number of `PeerGone` frames that a sender to unconnected destinations gets in a burst, before
/// the limit of one per [`NOT_HERE_INTERVAL`] applies (derper).
pub(crate) const NOT_HERE_BURST: u32 = 3;

/// Interval between `PeerGone` frames after [`NOT_HERE_BURST`].
pub(crate) const NOT_HERE_INTERVAL: Duration = Duration::from_secs(1);

/// Time in which a client must send something after a ping; clients allow 3 s for their own pings.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Time without write progress after which a connection is closed (derper).
pub(crate) const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Time that a draining relay waits for its last connections to end.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Time limit to send close_notify and FIN.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Size of the read buffer of a receiving connection, twice a TLS record; an idle connection has
/// none.
pub(crate) const READ_SLAB_BYTES: usize = 32 * 1024;

/// Maximum number of read buffers that each worker thread keeps for reuse.
pub(crate) const POOLED_SLABS_MAX: usize = 16;

/// Length below which frames are copied out of the read buffer instead of keeping it allocated.
pub(crate) const COPY_BELOW_BYTES: usize = 256;

/// Number of frames that a reader handles before it yields: half a queue, so that a receiver on
/// the same thread drains before its queue overflows.
pub(crate) const FRAMES_PER_TURN: usize = QUEUE_PACKETS_MAX / 2;

/// Number of batches that a writer sends before it yields to its reader, if the queue never gets
/// empty.
pub(crate) const BATCHES_PER_TURN: usize = 16;

/// Minimum time between two polls of the sockets by a forwarding thread. Linux extends a pause by up
/// to 50 µs.
pub(crate) const POLL_INTERVAL_MIN: Duration = Duration::from_micros(250);

/// Number of packets that a pause must collect to be worth its delay.
pub(crate) const BATCH_PACKETS_MIN: usize = 4;

/// Maximum number of pauses that a thread skips before it tries one again: so few packets are
/// delayed that the 99th percentile of the latency does not change.
pub(crate) const SKIPPED_PAUSES_MAX: u32 = 1024;

/// Number of processor cores per forwarding thread; the other cores are left to the control
/// server and Raft.
pub(crate) const CORES_PER_THREAD: usize = 2;

/// Maximum number of frames in one vectored write.
pub(crate) const SLICES_PER_WRITE: usize = 64;

/// Maximum number of connections per key. A roaming client has two; a cloned host a few. Above the
/// limit, the least recently active one is closed.
pub(crate) const CONNECTIONS_PER_KEY_MAX: usize = 16;

/// Time after connecting before which a home change is not counted as a move (derper).
pub(crate) const HOME_MOVE_AFTER: Duration = Duration::from_secs(5);

/// Upper bound on the connections of any relay; its own limit depends on its host.
const CONNECTIONS_MAX: usize = 65_536;

/// Backlog of the listener; after a relay restart all clients reconnect within a second.
pub(crate) const LISTEN_BACKLOG: i32 = 4096;

/// Delay after a failed accept (out of file descriptors).
pub(crate) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// TCP keep-alive time of idle connections (derper).
pub(crate) const TCP_KEEP_ALIVE: Duration = Duration::from_secs(600);

/// Maximum time that sent data may stay unacknowledged (derper). With the relay's keep-alive
/// frames, a vanished client is detected within 80 s.
pub(crate) const TCP_USER_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of unsent bytes in the kernel, per connection. Above it the relay's own queue
/// fills, which drops the oldest packets, while the kernel would delay all of them. A client that
/// reads less than 8 KiB/s may run into [`WRITE_STALL_TIMEOUT`], as the kernel reports progress at
/// half of this value.
pub(crate) const TCP_NOTSENT_LOWAT: u32 = 32 * 1024;

/// Number of independently locked parts of the registry.
pub(crate) const REGISTRY_SHARDS: usize = 64;

/// Interval at which the end of a self-signed certificate is checked.
pub(crate) const SELF_SIGNED_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// Validity of a self-signed certificate in days; derper uses a year as well.
pub(crate) const CERTIFICATE_DAYS: i64 = 365;

/// Remaining days below which a self-signed certificate is replaced.
pub(crate) const CERTIFICATE_RENEW_DAYS: i64 = 30;

/// Interval at which names for `/bootstrap-dns` are resolved (derper).
pub(crate) const BOOTSTRAP_REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// Time limit to resolve one name for `/bootstrap-dns`.
pub(crate) const BOOTSTRAP_RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reconnect delay that a draining relay sends to its clients; official clients ignore it.
pub(crate) const RESTART_RECONNECT_IN: Duration = Duration::from_secs(1);

/// Retry period that a draining relay sends to its clients; see [`RESTART_RECONNECT_IN`].
pub(crate) const RESTART_TRY_FOR: Duration = Duration::from_secs(30);

/// Maximum length of a WebSocket message from a client, in bytes: the longest packet with its
/// frame.
pub(crate) const WEBSOCKET_MESSAGE_BYTES_MAX: usize = PACKET_BYTES_MAX + 8 * 1024;

/// Size of the read buffer of a WebSocket, in bytes.
pub(crate) const WEBSOCKET_READ_BYTES: usize = 8 * 1024;

/// Maximum number of queued packets per other relay. Its stream serves all clients there; a stall
/// of one second at 50 Mbit/s queues as many.
pub(crate) const MESH_QUEUE_PACKETS_MAX: usize = 4096;

/// Maximum number of queued bytes per other relay.
pub(crate) const MESH_QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Number of packet bytes after which a message to another relay is complete; its last packet may
/// exceed it.
pub(crate) const MESH_BATCH_BYTES: usize = 256 * 1024;

/// Maximum number of presences in one message to another relay, of about 40 bytes each.
pub(crate) const MESH_BATCH_KEYS: usize = 4096;

/// Maximum number of keys whose presence is queued for another relay; above it the stream ends.
pub(crate) const MESH_KEYS_WAITING_MAX: usize = 2 * CONNECTIONS_MAX;

/// Maximum number of clients that this relay records per other relay; 100 bytes each.
pub(crate) const MESH_CLIENTS_MAX: usize = CONNECTIONS_MAX;
