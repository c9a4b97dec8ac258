//! Start of the background tasks that read and change the cluster's state.

use std::sync::Arc;

use hydrascale_cluster::{
    Announcement, AnnouncementRefused, Cluster, JoinSettings, spawn_announcer, spawn_audit_spool,
    spawn_membership_task, spawn_presence, spawn_repair_reports, spawn_silent_relays,
};
use hydrascale_config::Config;
use hydrascale_delivery::SyslogExport;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1 as pb;
use hydrascale_raft::{FEATURE_LEVELS, SealingKeys};
use hydrascale_relay::derp::RelayHandle;
use hydrascale_state::settings::FileSettings;
use hydrascale_types::RegionId;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::error::ServeError;
use super::reload::Reloader;
use super::{alternatives, boot, relay};
use crate::boot::noise_key;

/// Starts the tasks that keep the cluster's records of this replica and its nodes up to date.
pub(super) fn spawn_cluster_tasks(
    reloader: &mut Reloader,
    cluster: &Cluster,
    relay: &RelayHandle,
    keys: &Arc<SealingKeys>,
    tasks: &mut JoinSet<()>,
) -> Result<oneshot::Receiver<AnnouncementRefused>, ServeError> {
    let config = &*reloader.config().get();
    cluster.set_join_settings(JoinSettings {
        non_voting: config.cluster.non_voting,
        region_id: config.derp.region_id.map(RegionId),
    });
    let up = pb::ReplicaUp {
        replica_id: cluster.replica_id().0,
        incarnation: cluster.incarnation(),
        name: config.cluster.replica_name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        level_min: FEATURE_LEVELS.min,
        level_max: config.cluster.feature_level_max,
        relay: Some(relay::announcement(config, relay)),
        ..pb::ReplicaUp::default()
    };
    let (noise_key, init_check) = noise_key::initial(config.noise_key_import.as_deref());
    if let Some(path) = config.noise_key_import.clone() {
        noise_key::spawn_comparison(path, cluster.clone(), Arc::clone(keys), tasks);
    }
    let init = boot::init_tailnet(config, &noise_key, keys)?;
    let of = move |config: &Config| Announcement {
        init: pb::InitTailnet {
            settings: Some(FileSettings::new(&config.tailnet.initial_settings()).to_proto()),
            ..init.clone()
        },
        init_check: init_check.clone(),
        undecided: config.undecided.clone(),
        up: pb::ReplicaUp { config: Some(config.summary()), ..up.clone() },
    };
    let announcement = Reloadable::from(of(config));
    let reloaded = announcement.clone();
    // A reload of an unchanged file also counts, because it applies what most replicas have.
    reloader.apply(move |config| reloaded.replace(of(config)));
    let cert_name = relay::cert_name(config, relay);
    let announcement_refused = spawn_announcer(cluster.clone(), announcement, cert_name, tasks);
    spawn_presence(cluster.clone(), config.cluster.timing_multiplier, tasks);
    spawn_audit_spool(cluster.clone(), config.cluster.data_dir.clone(), tasks);
    spawn_audit_export(reloader, cluster, tasks);
    spawn_membership_task(cluster.clone(), tasks);
    spawn_repair_reports(cluster.clone(), tasks);
    spawn_silent_relays(cluster.clone(), config.cluster.timing_multiplier, tasks);
    alternatives::spawn(config, cluster.clone(), tasks);
    relay::spawn_check(config, cluster.clone(), tasks);
    relay::spawn_drainer(cluster.clone(), relay.clone(), tasks);
    relay::hand_off::spawn(config, cluster.clone(), relay.clone(), tasks);
    Ok(announcement_refused)
}

fn spawn_audit_export(reloader: &mut Reloader, cluster: &Cluster, tasks: &mut JoinSet<()>) {
    let config = reloader.config().get();
    let export = SyslogExport {
        cluster: cluster.clone(),
        host_name: config.cluster.replica_name.clone(),
        position_file: config.cluster.data_dir.join("audit_syslog_position"),
    };
    let address = reloader.select(|config| config.audit.syslog.clone());
    tasks.spawn(
        cluster
            .unless_drill(address.run(move |address| export.clone().run(Option::clone(&address)))),
    );
}
