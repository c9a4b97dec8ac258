//! DERP relay: forwards packets between nodes that have no direct path.
//!
//! A client connects over TLS, upgrades an HTTP request to DERP (`http`), proves that it owns its
//! node key (`handshake`) and is admitted by the node table ([`Admission`]). It then sends frames
//! (`frame`) with packets for other keys. The relay puts the packets into the send queues of their
//! connections (`clients`), or forwards them to the relay that the keys are connected to (`mesh`).
//! Packets are encrypted between the nodes; the relay cannot read them.
//!
//! Every replica runs one relay, with its own key and DERP region, on the client port
//! (`client_port`) and optionally on a separate port. Other modules
//! implement the transport between relays, the DERP map and STUN ([`crate::stun`]).

mod admission;
mod bootstrap;
mod client;
mod client_io;
mod client_port;
mod clients;
mod close_reason;
mod connection;
mod files;
mod forwarding;
mod frame;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
mod handle;
mod handshake;
mod health;
mod http;
mod key;
mod limits;
mod listener;
mod mesh;
mod metrics;
mod queue;
mod relay;
mod server;
mod share;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, dead_code, reason = "other packages use a part of the helpers")]
pub mod testing;
#[cfg(test)]
mod tests;
mod tls;
mod websocket;

pub use self::admission::{Admission, DenyReason, OpenAdmission, Verdict};
pub use self::bootstrap::{BootstrapDns, NameSource, Names, ResolvedNames, StaticNames};
pub use self::handle::{RelayHandle, RelayStats};
pub use self::health::RelayHealth;
pub(crate) use self::http::PROBE_HEADER;
pub use self::key::{RelayKeyError, RelayPrivateKey};
pub use self::listener::RelayListener;
pub use self::mesh::Hub;
pub use self::mesh::receiver::MeshReceiver;
pub(crate) use self::metrics::CounterSet;
pub use self::metrics::{RelayMetrics, Traffic};
pub use self::relay::RelayConfig;
pub use self::server::RelayServer;
pub use self::share::TailnetShare;
pub(crate) use self::tls::pin_of;
pub use self::tls::{CertificateSource, RelayTls, TlsError};
