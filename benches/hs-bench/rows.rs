//! Table of all rows.

use anyhow::Result;
use futures::future::LocalBoxFuture;

use crate::bench::{Bench, Side, VERSIONS};
use crate::{
    api, budget, burst, client, company, failover, floor, headscale, isolated, logins, policy,
    regions, registrations, relay, scale, small, snapshot, start, storm, tailnets,
};

/// Rows that one function measures.
pub(crate) struct Rows {
    pub(crate) names: &'static [&'static str],
    /// Versions of the server that the rows start.
    pub(crate) servers: &'static [Side],
    pub(crate) run: for<'a> fn(&'a Bench) -> LocalBoxFuture<'a, Result<()>>,
}

macro_rules! rows {
    ($($names:expr, $servers:expr => $run:path;)*) => {
        &[$(Rows { names: &$names, servers: &$servers, run: |bench| Box::pin($run(bench)) }),*]
    };
}

const CURRENT: [Side; 1] = [Side::Current];

/// Rows that run if the command line names none.
const DEFAULT: &[Rows] = rows! {
    ["floor"], [] => floor::run;
    ["small"], VERSIONS => small::run;
    ["budget"], VERSIONS => budget::run;
    ["registrations"], VERSIONS => registrations::run;
    ["storm"], VERSIONS => storm::run;
    ["burst"], CURRENT => burst::run;
    ["client"], VERSIONS => client::run;
    isolated::ROWS, VERSIONS => isolated::run;
    ["relay"], VERSIONS => relay::run;
    ["start"], VERSIONS => start::run;
    ["scale"], CURRENT => scale::run;
};

/// Rows that run only if they are named. Together they take another hour.
const OPTIONAL: &[Rows] = rows! {
    ["failover"], VERSIONS => failover::leader;
    ["transfer"], CURRENT => failover::transfer;
    ["follower"], CURRENT => failover::follower;
    ["steady"], CURRENT => failover::steady;
    ["regions"], VERSIONS => regions::run;
    ["company"], VERSIONS => company::run;
    ["snapshot"], CURRENT => snapshot::run;
    ["logins"], CURRENT => logins::run;
    ["api"], CURRENT => api::run;
    ["policy"], [] => policy::run;
    ["preview"], [] => policy::preview::run;
    ["tailnets"], CURRENT => tailnets::run;
    ["hostile"], CURRENT => tailnets::hostile::run;
    ["headscale"], headscale::SIDES => headscale::run;
};

/// Returns all rows, in the order in which they run.
pub(crate) fn all() -> impl Iterator<Item = &'static Rows> {
    DEFAULT.iter().chain(OPTIONAL)
}

/// Returns the names of all rows.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    all().flat_map(|rows| rows.names).copied()
}

/// Returns the names of the rows that run if the command line names none.
pub(crate) fn default_names() -> impl Iterator<Item = &'static str> {
    DEFAULT.iter().flat_map(|rows| rows.names).copied()
}
