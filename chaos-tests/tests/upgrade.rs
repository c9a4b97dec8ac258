//! Three replicas with the previous feature level are upgraded one after another while nodes
//! register. No acknowledged registration is lost. One replica can be downgraded before the feature
//! level is raised; after that, the previous version refuses to start and logs the reason.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::cluster::{Cluster, Options, check_addresses};
use hydrascale_kit::program::Program;
use hydrascale_kit::traffic::joins::{Load, check_kept};
use hydrascale_kit::{Context, Group, Scenario, wait};

const LIMIT: Duration = Duration::from_secs(240);
/// Time limit for an expected cluster status.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for a replica to catch up.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);
/// Minimum number of registrations; a run with fewer proves nothing.
const REGISTERED_MIN: usize = 50;
/// Configuration with the feature level of the previous version.
const OLD: &str = "\n  auto_upgrade: false\n  feature_level_max: 5";
const NEW: &str = "\n  auto_upgrade: false";

pub(crate) fn group() -> Group {
    Group::new("upgrade").ci([Scenario::new(
        "replicas are upgraded one by one under load, and one is downgraded in between",
        LIMIT,
        &[Program::Server],
        |context| drill(context).boxed_local(),
    )])
}

async fn drill(context: Context) -> Result<()> {
    let options = Options { cluster_lines: OLD, ..Options::default() };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let auth_key = cluster.create_auth_key("people").await?;
    let load = Load::start(cluster.replica(0)?.client_address(), auth_key);
    for index in 1..3 {
        load.add_server(cluster.replica(index)?.client_address());
    }
    let begin = Instant::now();

    for index in 0..3 {
        wait_phase(&cluster, if index == 0 { "finished" } else { "rolling" }).await?;
        restart(&mut cluster, index, NEW).await?;
    }
    wait_phase(&cluster, "raising").await?;
    context.step("all replicas run the new version with the previous feature level");

    restart(&mut cluster, 1, OLD).await?;
    let refused = async || {
        let finalize = ["cluster", "upgrade", "finalize"];
        let refused = cluster.replica(2).ok()?.command(&finalize).await.err()?;
        let reason = format!("{refused:#}");
        let named = reason.contains("replica b supports no feature level above 5");
        named.then_some(())
    };
    let what = "raising the feature level is refused because b does not support it";
    wait::until(what, SETTLE_LIMIT, refused).await?;
    restart(&mut cluster, 1, NEW).await?;
    wait_phase(&cluster, "raising").await?;
    context.step("one replica was downgraded and upgraded again");

    let raised = cluster.finalize_upgrade(2).await?;
    ensure!(raised == 6, "the cluster was raised to feature level {raised}, expected 6");
    wait_phase(&cluster, "finished").await?;
    context.measured(
        "time of the rolling upgrade of three replicas with one downgrade",
        format!("{:.1?}", begin.elapsed()),
    );

    cluster.terminate(0).await?;
    cluster.configure(0, OLD)?;
    let told = |line: &str| {
        line.contains("the cluster has feature level 6") && line.contains("start it with")
    };
    cluster.start_expecting_exit(0, told).await?;
    cluster.configure(0, NEW)?;
    cluster.up(0).await?;
    context.step("the previous version refuses to start");
    finish(&context, &mut cluster, load).await
}

/// Stops a replica as soon as it is safe, and starts it with another configuration.
async fn restart(cluster: &mut Cluster, index: usize, lines: &'static str) -> Result<()> {
    cluster.wait_restartable(index).await?;
    cluster.terminate(index).await?;
    cluster.configure(index, lines)?;
    cluster.up(index).await.map(drop)
}

/// Waits until all replicas report this phase of the upgrade.
async fn wait_phase(cluster: &Cluster, phase: &str) -> Result<()> {
    let there = async || {
        for index in 0..3 {
            let status = cluster.status(index).await.ok()?;
            if status["upgrade"]["phase"] != phase {
                return None;
            }
        }
        Some(())
    };
    let what = format!("the upgrade is in phase {phase}");
    wait::until(&what, SETTLE_LIMIT, there).await.map(drop)
}

/// Checks that all replicas have the same state with all acknowledged registrations.
async fn finish(context: &Context, cluster: &mut Cluster, load: Load) -> Result<()> {
    let acknowledged = load.finish().await?;
    let nodes = cluster.wait_equal(EQUAL_LIMIT).await?;
    check_addresses(&nodes)?;
    check_kept(&acknowledged, &nodes)?;
    ensure!(
        acknowledged.len() >= REGISTERED_MIN,
        "too few registrations to prove anything: {}",
        acknowledged.len()
    );
    context.measured(
        "registrations acknowledged and kept during the upgrade",
        acknowledged.len().to_string(),
    );
    cluster.check_alive()
}
