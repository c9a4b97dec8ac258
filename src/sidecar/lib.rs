//! What the programs beside an official client share: its local API, uploads to the archive in the
//! name of its node, and a listener for `/health` and `/metrics`. Invariants and decisions:
//! `DESIGN.md`.

mod listen;
mod monitoring;
mod status;
pub mod tailscaled;
#[cfg(test)]
mod tests;
mod uploader;

pub use self::listen::{ListenError, accept, bind};
pub use self::monitoring::serve_monitoring;
pub use self::status::{NotRunning, check_running};
pub use self::tailscaled::{DEFAULT_SOCKET, RequestError, Tailscaled};
pub use self::uploader::{UploadError, Uploader};
