//! API v2, compatible with Tailscale's public API. The value for `{tailnet}` in a path is `-`.

pub mod devices;
pub mod dns;
pub mod keys;
pub mod log_streams;
pub mod policy;
pub mod posture;
pub mod services;
pub mod settings;
pub mod tailnets;
pub mod users;
pub mod webhooks;

use crate::parameter::{Kind, Parameter, path};

/// Value for `{tailnet}` in a path that names the tailnet of the caller.
pub const OWN_TAILNET: &str = "-";

const TAILNET: Parameter = path("tailnet", Kind::Text, "Use - for the caller's tailnet.");
const DEVICE: Parameter = path("id", Kind::Id, "Id of the device.");
