//! Opens the archive of connections and sessions, and starts its maintenance.

use std::sync::Arc;

use hydrascale_archive::{Archive, Store};
use hydrascale_backups::{ArchiveBucket, Variables};
use hydrascale_cluster::Cluster;
use hydrascale_config::Config;
use hydrascale_raft::Replica;
use tokio::task::JoinSet;

use crate::sealing;

/// Directory of the archive in the data directory.
const DIR: &str = "archive";

/// Returns the bucket of the archive, if one is configured. Reads files, but sends no request.
pub(super) fn bucket(config: &Config) -> Option<ArchiveBucket> {
    let url = config.archive.url.as_deref();
    url.map(|url| ArchiveBucket::new(url, &Variables::of_process()))
}

pub(super) fn start(
    config: &Config,
    replica: &Replica,
    cluster: &Cluster,
    tasks: &mut JoinSet<()>,
) -> Archive {
    let dir = config.cluster.data_dir.join(DIR);
    let store = match bucket(config) {
        Some(bucket) => Store::in_bucket(bucket, Some(dir), config.archive.bytes_max),
        None => Store::on_disks(dir, Arc::new(replica.clone()), config.archive.bytes_max),
    };
    let noise_key = sealing::noise_key_source(replica.keyring().clone());
    let archive = Archive::new(store, cluster.clone(), noise_key);
    // A drill shares the bucket with its origin, and must delete nothing there.
    tasks.spawn(cluster.unless_drill(archive.clone().maintain(cluster.clone())));
    archive
}
