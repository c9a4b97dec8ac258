//! The actions of the operator and of users. Simulated time passes only while an action waits.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use hydrascale_cluster::{AuditEvent, Machine};
use hydrascale_raft::simulation::host::disk;
use hydrascale_raft::{Replica, StateMachine, recover, restore};
use hydrascale_runtime::chain;
use hydrascale_state::testing::{auth_key, op};
use hydrascale_types::NodeId;

use super::fleet::{Directory, Fleet, Zone};
use super::history::{ClusterHistory, Revocation, log};
use super::invariants::Observer;
use super::process::{Exit, Running, Task};
use super::view::View;
use crate::cluster::world::{chance, count, has_violation, passed, violation};

/// Number of nodes, and so the maximum number of revocations plus one.
const NODES: u8 = 16;
/// Number of turns between two observations.
const STEPS_PER_VIEW: u32 = 10;
/// Time for which the operator waits for a command or a start.
pub(super) const PATIENCE: Duration = Duration::from_secs(12);

/// Snapshot of a host's disk.
#[derive(Clone)]
pub(super) struct Image {
    pub(super) host: u64,
    directory: Directory,
}

/// Operator of all hosts, who never deletes a snapshot or a backup.
pub(super) struct Operator {
    pub(super) fleet: Fleet,
    pub(super) observer: Observer,
    pub(super) images: Vec<Image>,
    /// Backups, each with the time at which it was taken.
    pub(super) backups: Vec<(Duration, Vec<u8>)>,
}

impl Operator {
    pub(super) fn new(dir: &Path, size: u64) -> Self {
        let fleet = Fleet::new(dir, size);
        Self { fleet, observer: Observer::default(), images: Vec::new(), backups: Vec::new() }
    }

    /// Lets time pass until `is_done` returns true. Returns false after `limit` or a violation.
    pub(super) fn wait_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> bool {
        let deadline = passed() + limit;
        while passed() < deadline && !has_violation() {
            for _ in 0..STEPS_PER_VIEW {
                for (host, exit) in self.fleet.step() {
                    self.supervise(host, exit);
                }
            }
            self.observer.observe(self.fleet.views());
            if is_done(self) {
                return true;
            }
        }
        false
    }

    pub(super) fn wait(&mut self, duration: Duration) {
        self.wait_until(duration, |_| false);
    }

    /// Waits until a host is a ready voter in a stable membership, and returns false if it is not.
    pub(super) fn wait_ready(&mut self, host: u64, limit: Duration) -> bool {
        let is_ready = |view: &View| {
            let status = &view.status;
            view.is_ready()
                && !status.joint
                && status.member(status.replica_id).is_some_and(|member| member.voter)
        };
        self.wait_until(limit, |operator| {
            let view = operator.observer.view(host);
            !operator.fleet.is_up(host)
                || view.is_some_and(|view| is_ready(view) || view.yields.is_some())
        });
        self.observer.view(host).is_some_and(is_ready)
    }

    /// Reacts to the end of a process as the service manager does.
    fn supervise(&mut self, host: u64, exit: Exit) {
        log(match &exit {
            Exit::Joined => format!("    host {host} has a new identity"),
            Exit::Removed => format!("    host {host} learns that it was removed"),
            Exit::Failed(reason) => format!("    host {host} exits: {reason:.200}"),
        });
        self.observer.check_exit(host);
        self.observer.forget(host);
        self.fleet.stop(host, false);
        match exit {
            Exit::Joined => {
                self.fleet.directories.entry(host).and_modify(|dir| dir.copied_at = None);
                self.fleet.start(host, Task::Serve);
            }
            Exit::Removed => self.fleet.start(host, Task::Rejoin),
            Exit::Failed(_) => {}
        }
    }

    /// Runs a request in the process of a host. Returns `None` if there is no response.
    pub(super) fn call<T, F>(&mut self, host: u64, request: impl FnOnce(Running) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let running = self.fleet.running(host)?;
        let response = running.runtime.spawn(request(running.clone()));
        self.wait_until(PATIENCE, |_| response.is_finished());
        response.now_or_never()?.ok()
    }

    /// Creates the first cluster with its nodes, a backup, and a snapshot of each host.
    pub(super) fn install(&mut self) {
        self.wipe(1);
        let created = self.fleet.command(1, |config| Replica::init_cluster(&config));
        self.boot_new_cluster(1, created.expect("the directory is empty"), None, false);
        self.wait_until(PATIENCE, |operator| {
            operator.observer.view(1).is_some_and(|view| view.state.secret_pepper().is_some())
        });
        self.call(1, |Running { cluster, .. }| async move {
            let user = cluster.propose(op::create_user("alice")).await.expect("the name is free");
            cluster.propose(auth_key("alice", user.id).into()).await.expect("the key is valid");
            let register = |device: u8| cluster.propose(op::register(device, "alice"));
            join_all((1..=NODES).map(register)).await;
        });
        for host in 2..=self.fleet.size {
            self.join(host, 1);
        }
        let has_nodes = |view: &View| view.state.node(NodeId(NODES.into())).is_some();
        if !self.wait_until(PATIENCE, Self::is_healthy)
            || !self.observer.views.iter().all(has_nodes)
        {
            violation("installation: the first cluster is incomplete".to_owned());
        }
        self.back_up(1);
        for host in 1..=self.fleet.size {
            self.snapshot(host);
        }
    }

    /// Returns true if only one cluster has ever existed, and exactly its replicas run and are ready.
    pub(super) fn is_healthy(&self) -> bool {
        let Observer { history, views, .. } = &self.observer;
        let is_sound = |view: &View| {
            view.is_in_majority(views, View::is_ready)
                && view.status.members.len() == views.len()
                && history.is_intact(view)
        };
        history.clusters.len() == 1
            && views.iter().map(|view| view.host).eq(1..=self.fleet.size)
            && views.iter().all(is_sound)
    }

    pub(super) fn boot(&mut self, host: u64) {
        if !self.fleet.is_up(host) && self.fleet.directories.contains_key(&host) {
            log(format!("boot host {host}"));
            self.fleet.start(host, Task::Serve);
        }
    }

    pub(super) fn stop(&mut self, host: u64) {
        if self.fleet.is_up(host) {
            let loses_power = chance(50);
            log(format!("{} host {host}", if loses_power { "power off" } else { "kill" }));
            self.fleet.stop(host, loses_power);
            self.observer.forget(host);
        }
    }

    pub(super) fn partition(&mut self, hosts: &[u64]) {
        log(format!("isolated hosts: {hosts:?}"));
        self.fleet.partition(hosts);
        self.observer.partitioned_at = passed();
    }

    /// Takes a snapshot of a host's disk, whether or not its replica runs.
    pub(super) fn snapshot(&mut self, host: u64) -> Option<Image> {
        let mut directory = self.fleet.copy(self.fleet.directories.get(&host)?);
        directory.copied_at.get_or_insert_with(passed);
        log(format!("take snapshot {} of host {host}", self.images.len()));
        self.images.push(Image { host, directory });
        self.images.last().cloned()
    }

    /// Boots a host from a snapshot of any host.
    pub(super) fn boot_image(&mut self, host: u64, image: &Image) {
        self.stop(host);
        let is_same = |other: &Image| other.directory.path == image.directory.path;
        let number = self.images.iter().position(is_same).unwrap_or_default();
        log(format!("put snapshot {number} on host {host} ({:?})", Zone::of(host)));
        let directory = self.fleet.copy(&image.directory);
        self.fleet.directories.insert(host, directory);
        self.boot(host);
    }

    /// Stops a host and empties its data directory. Returns the former contents.
    pub(super) fn wipe(&mut self, host: u64) -> Option<Image> {
        self.stop(host);
        let image = self.snapshot(host);
        log(format!("wipe host {host}"));
        let directory = self.fleet.empty_directory();
        self.fleet.directories.insert(host, directory);
        image
    }

    /// Wipes a host, and joins it to the cluster of the host `member`.
    pub(super) fn join(&mut self, host: u64, member: u64) {
        let token = self.call(member, |Running { replica, .. }| async move {
            replica.create_join_token(Duration::from_secs(3600), None).await
        });
        if let Some(Ok(token)) = token {
            self.wipe(host);
            log(format!("join host {host} to the cluster of host {member}"));
            self.fleet.start(host, Task::Join(Box::new(token)));
            self.wait_until(PATIENCE, |operator| {
                !operator.fleet.is_up(host) || operator.observer.view(host).is_some()
            });
        }
    }

    pub(super) fn back_up(&mut self, host: u64) -> Option<()> {
        let now_ms = self.observer.view(host)?.status.time.unix_ms();
        let backup = disk(&self.fleet.directories[&host].path)?.backup(now_ms).ok()?;
        log(format!("back up host {host}"));
        self.backups.push((passed(), backup));
        Some(())
    }

    /// Wipes a host, and restores the backup with this index on it.
    pub(super) fn restore(&mut self, host: u64, index: usize, is_drill: bool) {
        self.wipe(host);
        let Some((taken_at, backup)) = self.backups.get(index) else { return };
        log(format!("restore the backup of {taken_at:?} on host {host}"));
        let restored = self.fleet.command(host, |mut config| {
            config.is_drill = is_drill;
            restore(&config, backup.as_slice(), &Machine::new())
        });
        match restored {
            Ok(new) => {
                count("restores");
                self.boot_new_cluster(host, new.cluster_id, Some(new.backup.cluster_id), is_drill);
            }
            Err(error) => violation(format!("restore: {}", chain(&error))),
        }
    }

    /// Runs `cluster recover` on a host.
    pub(super) fn recover(&mut self, host: u64, is_drill: bool) {
        self.stop(host);
        let Some(directory) = self.fleet.directories.get(&host) else { return };
        let origin = Replica::cluster_of(&directory.path).ok().flatten();
        log(format!("recover host {host}"));
        let machine: Arc<dyn StateMachine> = Arc::new(Machine::new());
        let recovered = self.fleet.command(host, |mut config| {
            config.is_drill = is_drill;
            recover(&config, &machine, None, || Ok(()))
        });
        match recovered {
            Ok(new) => {
                count("recoveries");
                self.boot_new_cluster(host, new.cluster_id, origin, is_drill);
            }
            Err(error) => log(format!("    the recovery fails: {}", chain(&error))),
        }
    }

    fn boot_new_cluster(&mut self, host: u64, id: String, origin: Option<String>, is_drill: bool) {
        let source = origin.as_deref().unwrap_or("nothing");
        log(format!("    cluster {id:.8} is created from {source:.8}; drill: {is_drill}"));
        let cluster =
            ClusterHistory { created_at: passed(), origin, is_drill, ..ClusterHistory::default() };
        self.observer.history.clusters.insert(id, cluster);
        self.fleet.directories.entry(host).and_modify(|dir| dir.copied_at = None);
        self.boot(host);
        self.wait_ready(host, PATIENCE);
    }

    /// Lets a user delete the next node through a host, if that host is ready.
    pub(super) fn revoke(&mut self, host: u64) -> Option<()> {
        let view = self.observer.view(host).filter(|view| view.is_ready())?.clone();
        let revocations = &mut self.observer.history.revocations;
        let node = Some(revocations.len() as u64 + 1).filter(|node| *node < u64::from(NODES))?;
        log(format!("revoke node {node} through {view}"));
        revocations.push(Revocation {
            node: NodeId(node),
            cluster: view.cluster.clone(),
            sent_at: passed(),
            acknowledged_at: None,
            witnesses: None,
            may_be_lost: false,
        });
        let event = AuditEvent {
            actor: "alice".to_owned(),
            source: None,
            action: "node.delete".to_owned(),
            target: format!("node {node}"),
        };
        let response = self.call(host, |Running { cluster, .. }| async move {
            cluster.propose_audited(op::delete_node(node), event).await
        });
        if view.is_original() && response?.is_ok() {
            count("revocations");
            log("    the revocation is acknowledged");
            self.observer.history.revocations.last_mut()?.acknowledged_at = Some(passed());
        }
        Some(())
    }
}
