//! The HAProxy configuration in `deploy/` works with the replicas' configuration as shipped, and
//! with TLS terminated at either place that its comments describe: an official client joins through
//! it, every replica passes its health checks, and port 80 does not delay clients that use TLS.

use std::time::Duration;

use anyhow::Result;
use futures::FutureExt as _;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{Caddy, ClientOptions};
use hydrascale_kit::cluster::{Cluster, Options, Tls};
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, wait};

const LIMIT: Duration = Duration::from_secs(120);
const FAST_LIMIT: Duration = Duration::from_secs(30);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Caddy];
const USER: u32 = 2001;

pub(crate) fn group() -> Group {
    Group::new("balancer").ci([
        Scenario::new(
            "a client joins over plain HTTP with the shipped configuration",
            LIMIT,
            NEEDS,
            |context| join(context, Tls::Off).boxed_local(),
        ),
        Scenario::new(
            "a client joins over TLS terminated by the replicas",
            LIMIT,
            NEEDS,
            |context| join(context, Tls::Replicas).boxed_local(),
        ),
        Scenario::new(
            "a client joins over TLS terminated by the balancer",
            LIMIT,
            NEEDS,
            |context| join(context, Tls::Balancer).boxed_local(),
        ),
    ])
}

async fn join(context: Context, tls: Tls) -> Result<()> {
    let options = Options {
        tls,
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let mut balancer = Balancer::start_with(&context, tls).await?;
    balancer.wait_checked().await?;
    if tls != Tls::Off {
        balancer.check_redirect().await?;
    }
    let launch = ClientOptions {
        hostname: "one".to_owned(),
        control_url: tls.url(),
        auth_key: cluster.create_auth_key("people").await?,
        user: USER,
        scratch: context.scratch().to_owned(),
    };
    let caddy = Caddy::start(&launch, &[])?;
    caddy.wait_up().await?;
    if tls == Tls::Replicas {
        let fast = async || (fast_starts(&cluster).await.ok()? >= 1.0).then_some(());
        wait::until(
            "the client opens a relay connection with fast start",
            FAST_LIMIT,
            fast,
        )
        .await?;
    }
    cluster.check_alive()?;
    balancer.check()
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
