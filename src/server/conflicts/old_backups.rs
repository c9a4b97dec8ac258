//! Detection of a cluster that has formed by itself, without data, in place of one that left
//! backups. Its data volumes may just not be mounted.

use std::time::Duration;

use futures::future::join_all;
use hydrascale_backups::{Location, Name};
use hydrascale_cluster::Cluster;
use hydrascale_config::{BackupConfig, Config};
use hydrascale_net::blocking::spawn_blocking;
use tokio::time::timeout;

/// Longest delay of the start of an empty replica by a location that does not respond.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Tells an empty cluster if all existing backups belong to other clusters. Call it before the
/// first scheduled backup, and before the replica answers questions. Returns true if it has looked.
pub(crate) async fn check(config: &Config, cluster: &Cluster) -> bool {
    let forms_by_itself = config.cluster.bootstrap.is_some() || !config.cluster.explicit;
    let is_suspect = forms_by_itself && !config.new_tailnet && cluster.is_new_and_empty();
    let Some(backup) = config.backup.as_ref().filter(|_| is_suspect) else {
        return false;
    };
    let names = list_all(backup.clone()).await;
    let own_id = cluster.status().cluster_id;
    if names.iter().all(|name| name.cluster_id != own_id)
        && let Some(newest) = names.iter().max_by_key(|name| name.taken_at)
    {
        cluster.note_backups_of(&newest.cluster_id);
    }
    true
}

/// Lists the locations that can be read. The schedule raises an alarm about the others.
async fn list_all(config: BackupConfig) -> Vec<Name> {
    let locations = spawn_blocking(move || Location::configured(&config)).await.unwrap_or_default();
    let listings = join_all(locations.into_iter().flatten().map(list));
    listings.await.into_iter().flatten().collect()
}

async fn list(location: Location) -> Vec<Name> {
    let Ok(Ok(names)) = timeout(LIST_TIMEOUT, location.list()).await else {
        tracing::warn!(%location, "cannot look for backups of an earlier cluster");
        return Vec::new();
    };
    names
}
