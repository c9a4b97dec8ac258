//! Tests of full maps and deltas, merged by a model of the client.

mod connectors;
mod convergence;
mod messages;
mod policy;
mod routers;
mod scenarios;
