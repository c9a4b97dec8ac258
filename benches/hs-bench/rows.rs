//! Table of all rows.

use anyhow::Result;
use futures::future::LocalBoxFuture;

use crate::bench::{Bench, Side, VERSIONS};
use crate::{
    budget, burst, calls, failover, headscale, reconnect, regions, registrations, relay, scale,
    small, tailnets,
};

/// Benchmark that the command line can name.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    /// Versions of the server that the row starts.
    pub(crate) servers: &'static [Side],
    pub(crate) run: for<'a> fn(&'a Bench) -> LocalBoxFuture<'a, Result<()>>,
}

macro_rules! rows {
    ($($name:expr, $servers:expr => $run:path;)*) => {
        &[$(Row { name: $name, servers: &$servers, run: |bench| Box::pin($run(bench)) }),*]
    };
}

const CURRENT: [Side; 1] = [Side::Current];

/// Rows that run if the command line names none.
const DEFAULT: &[Row] = rows! {
    "small", VERSIONS => small::run;
    "budget", VERSIONS => budget::run;
    "registrations", VERSIONS => registrations::run;
    "burst", CURRENT => burst::run;
    "reconnect", VERSIONS => reconnect::run;
    "relay", VERSIONS => relay::run;
    "scale", CURRENT => scale::run;
};

/// Rows that run only if they are named.
const OPTIONAL: &[Row] = rows! {
    "calls", VERSIONS => calls::run;
    "failover", VERSIONS => failover::run;
    "regions", VERSIONS => regions::run;
    "tailnets", CURRENT => tailnets::run;
    "hostile", CURRENT => tailnets::hostile::run;
    "headscale", headscale::SIDES => headscale::run;
    "idle", headscale::IDLE_SIDES => headscale::run_idle;
};

/// Returns all rows, in the order in which they run.
pub(crate) fn all() -> impl Iterator<Item = &'static Row> {
    DEFAULT.iter().chain(OPTIONAL)
}

/// Returns the names of all rows.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    all().map(|row| row.name)
}

/// Returns the names of the rows that run if the command line names none.
pub(crate) fn default_names() -> impl Iterator<Item = &'static str> {
    DEFAULT.iter().map(|row| row.name)
}
