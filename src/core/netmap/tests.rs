//! Tests of full maps and deltas, merged by a model of the client.

mod aliases;
mod attributes;
mod audience;
mod authorization;
mod company;
mod connectors;
mod convergence;
mod dns_profiles;
mod exit_nodes;
mod followed;
mod funnel;
mod locked_out;
mod messages;
mod overrides;
mod policy;
mod rebuilds;
mod recorders;
mod router_choice;
mod routers;
mod rust_client;
mod scenarios;
mod self_description;
mod services;
mod shields;
mod stored_filter;
