//! Hydrascale: a self-hosted control plane for official Tailscale clients, without a single point
//! of failure.
//!
//! Three or more equal replicas replicate the tailnet's state in one Raft group; any replica
//! terminates any client's Noise session and streams its netmap.
//!
//! Each line of this map depends only on lines below it:
//!
//! ```text
//! fuzz                  fuzz targets, in tests and with the feature `fuzz`
//! demo                  a small cluster on one host
//! cli                   command line
//! server                composition root: starts the parts of a replica, and stops them in order
//! debug                 debug pages
//! console               web console
//! scim                  provisioning of users and groups by identity providers
//! api                   REST API v1 for administrators
//! audit                 verification, retention and export of the audit log
//! migration             import from headscale, and export
//! oidc                  single sign-on
//! webhooks              delivery of events
//! control               HTTP and Noise sessions for clients
//! acme                  certificate of the cluster: orders, challenges, renewal
//! dns_challenge         DNS records with which nodes get certificates
//! map_stream            netmaps and their changes for connected nodes
//! c2n                   requests to clients; probes of subnet routers
//! cluster               typed proposals to and reads from the replicated state
//! stun, telemetry       STUN server; logs and traces
//! derp                  relay
//! backup, config        backup files; configuration
//! page                  web pages
//! acceptor, proxy_protocol   source and limits of the connections of public listeners
//! http2                 transport of gRPC
//! noise                 encrypted transport of the sessions
//! certificate, encryption, imported_hash, reloadable, retry_after, tasks, timers, unverified_tls,
//! websocket, write_progress   helpers for secrets, tasks and transports
//! hydrascale_raft       replication, storage, membership        package in raft/
//! hydrascale_core       state, policy, netmaps                  package in src/core/
//! hydrascale_budget     limits on connections by source         package in raft/budget/
//! hydrascale_machine    interface of the state machine          package in raft/machine/
//! hydrascale_rpc        services between replicas               package in proto/rpc/
//! hydrascale_proto      messages and stored rows                package in proto/
//! ```
//!
//! `hydrascale_core` and the modules `map_stream::stream`, `noise::{handshake, record}`,
//! `derp::frame` and `stun::message` are pure: no async, clock, randomness, IO or lock. Thin
//! drivers do the IO.

#![cfg_attr(
    feature = "fuzz",
    allow(
        dead_code,
        unused_imports,
        reason = "the targets use a part of the test helpers"
    )
)]

pub mod acceptor;
pub mod acme;
pub mod api;
mod audit;
pub mod backup;
pub mod c2n;
pub mod certificate;
pub mod cli;
pub mod cluster;
pub mod config;
mod console;
pub mod control;
pub mod debug;
pub mod demo;
pub mod derp;
pub mod dns_challenge;
pub mod encryption;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod http2;
pub mod imported_hash;
pub mod map_stream;
mod migration;
pub mod noise;
pub mod oidc;
pub mod page;
pub mod proxy_protocol;
pub mod reloadable;
mod retry_after;
pub mod scim;
pub mod server;
pub mod stun;
pub mod tasks;
pub mod telemetry;
mod timers;
mod unverified_tls;
pub mod webhooks;
mod websocket;
mod write_progress;
