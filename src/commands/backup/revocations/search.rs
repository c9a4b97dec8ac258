//! Search for the newest states of a cluster and its relatives in backups and data directories.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use hydrascale_cli::Context;
use hydrascale_cluster::backup::SavedState;
use hydrascale_config::Config;
use hydrascale_raft::{BackupInfo, Replica, ReplicaConfig, StateVersion};
use tokio::time::timeout;

use crate::backup::Source;
use crate::backup::source::{is_url, open_location};
use crate::data_owner::check_data_owner;

/// Time limit for one location, so that an unreachable bucket cannot block a restore.
const LOCATION_TIMEOUT: Duration = Duration::from_secs(120);

/// Search in progress.
pub(super) struct Search<'a> {
    pub(super) older: &'a StateVersion,
    /// The older state itself, if it is loaded. Its secrets identify related clusters.
    pub(super) backup: Option<&'a SavedState>,
    pub(super) raft: &'a ReplicaConfig,
    /// Newest state of each cluster with the same tailnets, by cluster ID.
    pub(super) found: BTreeMap<String, Found>,
}

/// State that a search has found.
pub(super) struct Found {
    /// Path or URL.
    pub(super) name: String,
    pub(super) state: SavedState,
}

impl<'a> Search<'a> {
    pub(super) const fn new(
        older: &'a StateVersion,
        backup: Option<&'a SavedState>,
        raft: &'a ReplicaConfig,
    ) -> Self {
        Self { older, backup, raft, found: BTreeMap::new() }
    }

    /// Considers a data directory, a backup, or the backups in a directory or bucket prefix.
    pub(super) async fn visit(
        &mut self,
        place: &Path,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        if is_data_dir(place) {
            return self.visit_data_dir(place, context).await;
        }
        if place.is_dir() {
            self.visit_files(place, context).await;
        } else if !is_url(place) || place.extension().is_some_and(|suffix| suffix == "age") {
            let source = Source::open(place, context).await?;
            return self.visit_backup(&source, context).await;
        }
        let location = open_location(place, context)?;
        let found = timeout(LOCATION_TIMEOUT, location.newest()).await.context("timed out")??;
        for (name, error) in found.skipped {
            warn_unreadable(&location.address(&name), &anyhow::Error::new(error), context);
        }
        for backup in found.backups.into_values() {
            let version = StateVersion {
                cluster_id: backup.contents.cluster_id,
                index: backup.contents.index,
                now_ms: backup.contents.changed_at.unix_ms(),
            };
            if self.is_newest(&version) {
                let address = location.address(&backup.name);
                self.visit_backup(&Source::Loaded { address, bytes: backup.bytes }, context)
                    .await?;
            }
        }
        Ok(())
    }

    async fn visit_data_dir(
        &mut self,
        dir: &Path,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        check_data_owner(dir)?;
        let raft = self.raft.clone();
        let path = dir.to_owned();
        let progress = context.out.progress();
        let reading =
            progress.run_blocking("reading", move |_| SavedState::of_data_dir(&raft, &path));
        let state = reading.await??;
        self.consider(dir.display().to_string(), state);
        Ok(())
    }

    /// Backups from `backup create` can have any name, so their headers decide.
    async fn visit_files(&mut self, dir: &Path, context: &mut Context<'_, '_>) {
        let files = entries(dir).into_iter().filter(|path| path.is_file());
        let mut backups = Vec::from_iter(files.filter_map(|path| Some((version_of(&path)?, path))));
        backups.sort_by_key(|(version, _)| version.index);
        let mut read_clusters = Vec::new();
        for (version, path) in backups.into_iter().rev() {
            if !self.is_newest(&version) || read_clusters.contains(&version.cluster_id) {
                continue;
            }
            let source = Source::File(path);
            match self.visit_backup(&source, context).await {
                Ok(()) => read_clusters.push(version.cluster_id),
                Err(error) => warn_unreadable(&source.name(), &error, context),
            }
        }
    }

    async fn visit_backup(
        &mut self,
        source: &Source,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        let progress = context.out.progress();
        let state =
            source.read("reading", progress, |input| SavedState::of_backup(input)).await??;
        self.consider(source.name(), state);
        Ok(())
    }

    fn consider(&mut self, name: String, state: SavedState) {
        let is_same_cluster = state.version.cluster_id == self.older.cluster_id;
        let is_related = self.backup.map_or(is_same_cluster, |backup| {
            backup.tailnets.first().is_same_tailnet(state.tailnets.first())
        });
        if is_related && self.is_newest(&state.version) {
            self.found.insert(state.version.cluster_id.clone(), Found { name, state });
        }
    }

    /// Within one cluster the log decides, because clocks can be wrong.
    fn is_newest(&self, version: &StateVersion) -> bool {
        match self.found.get(&version.cluster_id) {
            Some(known) => version.index > known.state.version.index,
            None if version.cluster_id == self.older.cluster_id => version.index > self.older.index,
            None => self.backup.is_some(),
        }
    }
}

pub(super) fn warn_unreadable(name: &str, error: &anyhow::Error, context: &mut Context<'_, '_>) {
    context.out.note(&format!("warning: cannot check {name} for later revocations: {error:#}"));
}

/// Returns the directory and the bucket of the scheduled backups.
pub(super) fn backup_locations(config: &Config) -> Vec<PathBuf> {
    let Some(backup) = &config.backup else { return Vec::new() };
    let directory = backup.directory.clone().filter(|path| path.is_dir());
    let bucket = backup.bucket.as_ref().map(|bucket| PathBuf::from(&bucket.url));
    directory.into_iter().chain(bucket).collect()
}

/// Returns the data directories whose paths start with this one, such as `data.old` for `data`.
pub(super) fn data_dirs_near(dir: &Path) -> Vec<PathBuf> {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut dirs = entries(&Path::new(".").join(dir.parent().unwrap_or(dir)));
    dirs.retain(|path| name(path).starts_with(&name(dir)) && is_data_dir(path));
    dirs
}

fn is_data_dir(path: &Path) -> bool {
    path.is_dir() && Replica::is_initialised(path).unwrap_or(false)
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn version_of(path: &Path) -> Option<StateVersion> {
    let info = BackupInfo::read(BufReader::new(File::open(path).ok()?)).ok()?;
    Some(StateVersion { cluster_id: info.cluster_id, index: info.index, now_ms: info.now_ms })
}
