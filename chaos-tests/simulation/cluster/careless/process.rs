//! Process of a replica on a simulated host. It takes the same steps as `hydrascale serve`.

use std::sync::Arc;

use hydrascale_cluster::{
    Cluster, ConflictSearch, Machine, spawn_announcer, spawn_membership_task, spawn_presence,
    spawn_repair_reports,
};
use hydrascale_config::ServerUrl;
use hydrascale_raft::simulation::{Network, host};
use hydrascale_raft::{Fatal, JoinToken, Replica, ReplicaConfig, StartError};
use hydrascale_runtime::chain;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::balancer::{Balancer, SearchIo};
use crate::cluster::process::announcement;
use crate::cluster::world::{count, violation};

/// A replica that accepts clients.
#[derive(Clone)]
pub(super) struct Running {
    pub(super) replica: Replica,
    pub(super) cluster: Cluster,
    pub(super) runtime: Handle,
}

impl Running {
    /// Returns the reason for which the readiness check fails.
    pub(super) fn unready(&self) -> Option<String> {
        let _entered = self.runtime.enter();
        match self.cluster.outage() {
            Some(outage) => Some(outage.reason),
            None => (!self.cluster.has_caught_up()).then(|| "it has not caught up".to_owned()),
        }
    }
}

/// Purpose of a process.
pub(super) enum Task {
    Serve,
    Join(Box<JoinToken>),
    Rejoin,
}

/// Reason for which a process has ended by itself.
#[derive(Debug)]
pub(super) enum Exit {
    /// The directory has a new identity, with which the next process serves.
    Joined,
    /// The cluster has removed the replica, so the next process rejoins.
    Removed,
    /// The replica needs an operator.
    Failed(String),
}

/// Surroundings of a process.
pub(super) struct Server {
    pub(super) host: u64,
    pub(super) config: ReplicaConfig,
    pub(super) network: Arc<dyn Network>,
    pub(super) balancer: Arc<Mutex<Balancer>>,
}

impl Server {
    pub(super) async fn run(self, task: Task) -> Exit {
        let has_data = Replica::is_initialised(&self.config.data_dir).unwrap_or(true);
        let joined = match task {
            Task::Serve if has_data => return Box::pin(self.start()).await,
            Task::Join(token) => Box::pin(Replica::join_cluster(&self.config, &token)).await,
            Task::Serve | Task::Rejoin => {
                let rejoining = host::rejoin(&self.config, Arc::clone(&self.network));
                Box::pin(rejoining).await.inspect(|_| count("rejoins"))
            }
        };
        joined.map_or_else(|error| Exit::Failed(chain(&error)), |_| Exit::Joined)
    }

    async fn start(&self) -> Exit {
        let machine = Arc::new(Machine::new());
        let starting = host::start(self.config.clone(), Arc::clone(&self.network), machine.clone());
        let replica = match Box::pin(starting).await {
            Ok(replica) => replica,
            Err(StartError::Removed { .. }) => return Exit::Removed,
            Err(error) => return Exit::Failed(chain(&error)),
        };
        let fatal = tokio::select! {
            biased;
            fatal = replica.fatal() => fatal,
            reason = Box::pin(self.serve(&replica, machine)) => return Exit::Failed(reason),
        };
        self.balancer.lock().running.remove(&self.host);
        replica.shutdown().await;
        if matches!(fatal, Fatal::Removed) {
            return Exit::Removed;
        }
        if matches!(fatal, Fatal::WentBack { .. }) {
            count("rollbacks caught");
        }
        Exit::Failed(fatal.to_string())
    }

    /// Runs the tasks of a replica until one fails, and returns the reason.
    async fn serve(&self, replica: &Replica, machine: Arc<Machine>) -> String {
        let cluster =
            Cluster::new(Arc::new(replica.clone()), machine, replica.id(), replica.incarnation());
        let mut tasks = JoinSet::new();
        let (_certificate, pin) = watch::channel(None);
        let refused = spawn_announcer(cluster.clone(), announcement(&cluster), pin, &mut tasks);
        spawn_presence(cluster.clone(), 1, &mut tasks);
        spawn_membership_task(cluster.clone(), &mut tasks);
        spawn_repair_reports(cluster.clone(), &mut tasks);
        let url = ServerUrl::parse("https://hs.example.org").expect("the URL is valid");
        replica.set_introducer(cluster.introducer(&url));
        let io = SearchIo {
            host: self.host,
            balancer: Arc::clone(&self.balancer),
            file: self.config.data_dir.join("conflicts"),
        };
        let search = ConflictSearch::new(&cluster, self.config.peers.clone(), Arc::new(io));
        search.ask_at_start().await;
        tasks.spawn(search.run());
        let runtime = Handle::current();
        let running = Running { replica: replica.clone(), cluster: cluster.clone(), runtime };
        self.balancer.lock().running.insert(self.host, running);
        let reason = tokio::select! {
            biased;
            Ok(refused) = refused => return refused.to_string(),
            reason = cluster.ended() => reason,
            ended = tasks.join_next() => format!("{ended:?}"),
        };
        violation(format!("no fatal: a task on host {} has ended: {reason}", self.host));
        reason
    }
}
