//! Parts of a run outside its clients: the certificate authority, and the last observations.

mod backup;

use std::time::Duration;

use anyhow::{Context as _, Result};
use hydrascale_kit::{
    Context,
    cluster::{Cluster, Options, Tls},
    wait,
};
use serde_json::Value;
use tokio::task::JoinSet;

use super::{
    Workload,
    acme::{self, Authority},
    api::{Api, ApiRequest},
};
use crate::history::Recorder;

/// Time limit for a request to a cluster without faults, with all its attempts.
const REQUEST_LIMIT: Duration = Duration::from_secs(45);

/// Servers and settings that the workloads of a run need.
pub struct Services {
    authority: Option<Authority>,
    tasks: JoinSet<()>,
}

impl Services {
    /// Starts what must exist before the first replica.
    pub async fn start(context: &Context, workloads: &[Workload]) -> Result<Self> {
        let mut tasks = JoinSet::new();
        let authority = match Workload::Acme.is_in(workloads) {
            true => Some(Authority::start(context, &mut tasks).await?),
            false => None,
        };
        Ok(Self { authority, tasks })
    }

    /// Adds the settings of the workloads.
    pub fn configure(&self, options: Options) -> Options {
        if self.authority.is_none() {
            return options;
        }
        let blocks = format!("{}{}", acme::CONFIGURATION, options.blocks).leak();
        Options { blocks, tls: Tls::Acme, ..options }
    }

    /// Prepares a new cluster, before its first user is created.
    pub async fn prepare(&self, cluster: &Cluster) -> Result<()> {
        match &self.authority {
            Some(authority) => authority.prepare(cluster).await,
            None => Ok(()),
        }
    }

    /// Records the last observations, after the clients have ended and the replicas are equal.
    pub async fn finish(mut self, cluster: &Cluster, recorder: &Recorder) -> Result<()> {
        if let Some(authority) = &self.authority {
            recorder.fact(authority.finish(cluster).await?);
        }
        for (_, replica) in cluster.running() {
            recorder.fact(backup::check(replica).await);
        }
        self.tasks.shutdown().await;
        Ok(())
    }
}

/// Repeats a request at the local socket of a replica until it succeeds, and returns its body.
pub(super) async fn request(cluster: &Cluster, call: &ApiRequest) -> Result<Value> {
    let (_, replica) = cluster.running().next().context("no replica runs")?;
    let api = Api::local(&replica.socket());
    let mut last = String::new();
    let send = async || {
        let sent = api.send_within(REQUEST_LIMIT, call).await;
        last = format!("{:?}", sent.as_ref().map(|reply| reply.text()));
        sent.ok().filter(|reply| reply.status < 300)
    };
    let done = wait::until(&format!("{} succeeds", call.path), REQUEST_LIMIT, send).await;
    Ok(done.context(last)?.0.body)
}
