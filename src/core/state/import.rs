//! Import of a tailnet from headscale or from an export.

pub(crate) mod apply;
pub(crate) mod origins;
