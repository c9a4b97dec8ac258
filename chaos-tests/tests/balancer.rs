//! The HAProxy configuration in `deploy/` works with the replicas' configuration as shipped, and
//! with TLS terminated at either place that its comments describe: an official client joins through
//! it, every replica passes its health checks, and port 80 does not delay clients that use TLS.

use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::cluster::{Cluster, Options, Tls};
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Group, scenarios, wait};

const LIMIT: Duration = Duration::from_secs(180);
const STEP_LIMIT: Duration = Duration::from_secs(60);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Tailscale];

pub(crate) fn group() -> Group {
    Group::new("balancer")
        .test(scenarios! {
            LIMIT, NEEDS;
            "a client joins over TLS terminated by the replicas" => tls_at_replicas,
        })
        .release(scenarios! {
            LIMIT, NEEDS;
            "a client joins over plain HTTP with the shipped configuration" => plain,
            "a client joins over TLS terminated by the balancer" => tls_at_balancer,
        })
}

async fn plain(context: Context) -> Result<()> {
    join(&context, Tls::Off).await
}

async fn tls_at_replicas(context: Context) -> Result<()> {
    join(&context, Tls::Replicas).await
}

async fn tls_at_balancer(context: Context) -> Result<()> {
    join(&context, Tls::Balancer).await
}

async fn join(context: &Context, tls: Tls) -> Result<()> {
    let options = Options { tls, ..Options::default() };
    let mut tailnet = Tailnet::start_with(context, options).await?;
    if tls != Tls::Off {
        // A loaded machine may delay an attempt, but a wrong configuration delays all of them.
        let redirect = async || tailnet.balancer.check_redirect().await;
        wait::until_ok("port 80 redirects at once", STEP_LIMIT, redirect).await?;
    }
    let _client = tailnet.join("one", "").await?;
    if tls == Tls::Replicas {
        let fast = async || (fast_starts(&tailnet.cluster).await.ok()? >= 1.0).then_some(());
        let what = "the client opens a relay connection with fast start";
        wait::until(what, STEP_LIMIT, fast).await?;
    }
    tailnet.check_alive()
}

/// Returns the number of relay connections that clients started without waiting for the server's
/// answer, because the relay's certificate contained its key (DERP fast start).
async fn fast_starts(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for replica in cluster.replicas() {
        sum += replica.metric("derp_fast_starts_total").await?;
    }
    Ok(sum)
}
