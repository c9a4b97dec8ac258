//! Official and independent Tailscale clients as processes, each running as a separate user.

mod ark;
mod caddy;
mod forwarder;
mod go_log;
mod local_api;
mod options;
mod tailscaled;

pub use ark::Ark;
pub use caddy::{Caddy, SINGLE_PORT};
pub use forwarder::Forwarder;
pub use go_log::{direct_path_found, netmap_received, registered, stream_loops, stream_opened};
pub use local_api::LocalApi;
pub use options::ClientOptions;
pub use tailscaled::Tailscaled;
