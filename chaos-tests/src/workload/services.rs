//! Parts of a run outside its clients: the servers that replicas call, and the last observations.

mod audit;
mod backup;
mod webhook;

use std::time::Duration;

use anyhow::{Context as _, Result};
use hydrascale_kit::{
    Context,
    cluster::{Cluster, Options, Tls},
    wait,
};
use serde_json::Value;
use tokio::task::JoinSet;

pub(super) use audit::address_of;

use super::{
    Workload,
    acme::{self, Authority},
    api::{Api, ApiRequest},
    scim,
};
use crate::history::Recorder;
use webhook::Webhook;

/// Time limit for a request to a cluster without faults, with all its attempts.
const REQUEST_LIMIT: Duration = Duration::from_secs(45);

/// Servers and settings that the workloads of a run need.
pub struct Services {
    workloads: Vec<Workload>,
    /// Blocks of the replicas' configuration.
    blocks: String,
    authority: Option<Authority>,
    webhook: Option<Webhook>,
    tasks: JoinSet<()>,
}

impl Services {
    /// Starts what must exist before the first replica.
    pub async fn start(context: &Context, workloads: &[Workload]) -> Result<Self> {
        let mut services = Self {
            workloads: workloads.to_vec(),
            blocks: [audit::CONFIGURATION, webhook::CONFIGURATION].concat(),
            authority: None,
            webhook: None,
            tasks: JoinSet::new(),
        };
        if Workload::Scim.is_in(workloads) {
            services.blocks += &scim::configure(context.scratch())?;
        }
        if Workload::Acme.is_in(workloads) {
            services.blocks += acme::CONFIGURATION;
            services.authority = Some(Authority::start(context, &mut services.tasks).await?);
        }
        Ok(services)
    }

    /// Adds the settings of the workloads.
    pub fn configure(&self, options: Options) -> Options {
        Options {
            blocks: format!("{}{}", self.blocks, options.blocks).leak(),
            tls: self.authority.as_ref().map_or(options.tls, |_| Tls::Acme),
            ..options
        }
    }

    /// Prepares a new cluster, before its first user is created.
    pub async fn prepare(&mut self, cluster: &Cluster, recorder: &Recorder) -> Result<()> {
        if let Some(authority) = &self.authority {
            authority.prepare(cluster).await?;
        }
        if Workload::Scim.is_in(&self.workloads) {
            request(cluster, &scim::import()).await?;
        }
        if Workload::Webhooks.is_in(&self.workloads) {
            self.webhook = Some(Webhook::start(cluster, recorder, &mut self.tasks).await?);
        }
        Ok(())
    }

    /// Records the last observations, after the clients have ended and the replicas are equal.
    pub async fn finish(mut self, cluster: &Cluster, recorder: &Recorder) -> Result<()> {
        if let Some(authority) = &self.authority {
            recorder.fact(authority.finish(cluster).await?);
        }
        if let Some(webhook) = &self.webhook {
            webhook.drain(cluster).await?;
        }
        recorder.fact(audit::read(cluster).await?);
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
