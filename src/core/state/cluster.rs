//! Data that all tailnets share: replicas, relays, the certificate, alarms and the time.

mod acme;
mod alarms;
mod derp_map;
pub(crate) mod derp_sources;
mod new_cluster;
pub(crate) mod new_keys;
pub(crate) mod replicas;
pub(crate) mod reset_time;
pub(crate) mod rows;
pub(crate) mod running_time;
