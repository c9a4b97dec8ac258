//! Runs the scheduled backups with the current configuration.

use hydrascale_backups::{BackupMetrics, Options};
use hydrascale_cluster::Cluster;
use tokio::task::JoinSet;

use super::conflicts::old_backups::may_form_by_accident;
use super::reload::Reloader;

/// Starts the task that creates backups while they are configured.
pub(super) fn spawn(
    reloader: &mut Reloader,
    cluster: &Cluster,
    tasks: &mut JoinSet<()>,
) -> BackupMetrics {
    let metrics = BackupMetrics::default();
    let options = reloader.select(|config| {
        Some(Options {
            config: config.backup.clone()?,
            replica_name: config.cluster.replica_name.clone(),
            verify_interval: config.cluster.verify_interval,
            may_form_by_accident: may_form_by_accident(config),
        })
    });
    let cluster = cluster.clone();
    let shared = metrics.clone();
    tasks.spawn(options.run(move |options| {
        let cluster = cluster.clone();
        let metrics = shared.clone();
        async move { hydrascale_backups::run((*options).as_ref(), &cluster, &metrics).await }
    }));
    metrics
}
