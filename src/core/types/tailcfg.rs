//! JSON messages of the control protocol (`tailcfg` of tailscale/tailscale, capability version
//! 152), one file per message family. Only serde types: no behaviour besides encoding and decoding.
//!
//! Encoding: field names and their presence are the same as in Go. A field that Go omits when empty
//! is omitted here, and a field that Go always writes is always written. `Option<Vec<_>>`
//! distinguishes "unchanged" (`None`, omitted) from "now empty" (`Some([])`, written as `[]`),
//! which Go's own types cannot.
//!
//! Decoding uses [`decode`]: field names are case-insensitive, unknown fields are ignored, the last
//! duplicate wins and `null` is the empty value, as in Go's encoding/json. tailscale-rs needs this:
//! it writes `HostInfo`, `IpnVersion` or `PreferredDerp`.

mod absent;
mod base64;
mod decode;
mod derp;
mod dns;
mod filter;
mod hostinfo;
mod map;
mod map_request;
mod node;
mod notice;
mod precise_time;
mod register;
mod services;
mod ssh;
mod text;
mod tka;
mod user;

pub use base64::Base64;
pub use decode::{DecodeError, MAX_REQUEST_BYTES, decode, decode_up_to};
pub use derp::{DerpHomeParams, DerpMap, DerpNode, DerpRegion};
pub use dns::{DnsConfig, DnsRecord, Resolver};
pub use filter::{CapGrant, FilterRule, NetPortRange, PortRange};
pub use hostinfo::{Hostinfo, Location, NetInfo, Service, TpmInfo};
pub use map::{MapResponse, TkaInfo};
pub use map_request::MapRequest;
pub use node::{CapMap, Node, PeerChange};
pub use notice::{
    ClientVersion, ControlDialPlan, ControlIpCandidate, Debug, DisplayMessage,
    DisplayMessageAction, PingRequest, Severity,
};
pub use precise_time::PreciseTime;
pub use register::{AuthSecret, RegisterAuth, RegisterRequest, RegisterResponse};
pub use services::{VipService, VipServicesResponse};
pub use ssh::{SshAction, SshPolicy, SshPrincipal, SshRecorderFailureAction, SshRule};
pub use text::{needs_escape, plain};
pub use tka::{TkaRequest, TkaResponse, TkaSignInfo};
pub use user::{Login, User, UserProfile};

/// Newest capability version that these types support.
pub const CURRENT_CAPVER: u16 = 152;

/// Returns true if Go's `omitempty` and `omitzero` omit the value.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
