//! Additional tailnets on this replica. One has tasks only while it is in use: while it has clients
//! or requests here, or while this replica leads and the tailnet has work.

mod idle;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use hydrascale_acme::dns_challenge::AdditionalZones;
use hydrascale_api::OpenRoutes;
use hydrascale_cluster::{Applied, AppliedChange, Cluster, Limit};
use hydrascale_config::{Config, ServiceConfig};
use hydrascale_control::ControlLease;
use hydrascale_proto::state::v1::TailnetEntry;
use hydrascale_runtime::tasks::{Tasks, joined};
use hydrascale_runtime::timers::ticks;
use hydrascale_state::{State, is_in_domain};
use hydrascale_types::TailnetId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::tailnet_services::{Shared, TailnetServices};

/// Interval at which tailnets are started and stopped without a change or a request.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time after its last use for which a tailnet keeps running: longer than a request, and than the
/// delay of the records that the request leaves to background tasks.
const LINGER: Duration = Duration::from_secs(75);
/// Maximum number of tailnets that a new leader starts in one check.
const STARTS_MAX: usize = 128;
/// Time for which a DNS query waits for its tailnet to start. The name server has a limited number of
/// queries in progress, for all tailnets together.
const ZONE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of handles of evicted tailnets: enough for 50 evictions per second.
const EVICTED_MAX: usize = 4096;

type Starting = idle::Starting<TailnetServices>;

/// Running additional tailnets.
pub(super) struct AdditionalTailnets {
    shared: Arc<Shared>,
    /// Handle of the first tailnet, which opens the others.
    cluster: Cluster,
    running: Mutex<BTreeMap<TailnetId, Running>>,
    /// Handles of the tailnets that were stopped early, oldest first. They stay for `LINGER`, because
    /// they have the queued records and the debts of CPU time and log time.
    evicted: Mutex<VecDeque<(Instant, Cluster)>>,
    /// Notified when a task of a tailnet has ended, which only a fault causes.
    failed: Arc<Notify>,
}

struct Running {
    services: Starting,
    /// File and entry with which `config` was last compared.
    file: Arc<Config>,
    entry: Arc<TailnetEntry>,
    config: ServiceConfig,
    used_at: Instant,
    /// Last time at which the tailnet had work for this replica as the leader.
    work_at: Option<Instant>,
    /// Retires the services.
    _guard: DropGuard,
}

impl Running {
    fn started(&self) -> Option<&Arc<TailnetServices>> {
        self.services.peek()?.as_ref()
    }

    fn had_work_within(&self, period: Duration) -> bool {
        self.work_at.is_some_and(|at| at.elapsed() < period)
    }

    /// Returns false if the services need another configuration, or their tailnet was deleted meanwhile.
    fn follow(&mut self, file: &Arc<Config>, entry: &Arc<TailnetEntry>) -> bool {
        let old_file = std::mem::replace(&mut self.file, Arc::clone(file));
        let old_entry = std::mem::replace(&mut self.entry, Arc::clone(entry));
        let is_same = Arc::ptr_eq(&old_file, file) && Arc::ptr_eq(&old_entry, entry);
        // Other probes are no reason for clients to reconnect.
        self.config.probes = file.probes;
        is_same
            || old_entry.deleted_at_ms == entry.deleted_at_ms
                && self.config == file.of_additional_tailnet(entry)
    }
}

/// Configuration whose base domain contains that of an additional tailnet, or lies inside it.
#[derive(Debug, thiserror::Error)]
#[error(
    "dns.base_domain overlaps {}, the base domain of the tailnet {}: choose another domain",
    .0.base_domain,
    .0.name
)]
pub struct NestedDomain(Arc<TailnetEntry>);

/// Checks the base domain of a configuration. A new tailnet's domain is checked when it is created.
pub(super) fn check_base_domain(config: &Config, state: &State) -> Result<(), NestedDomain> {
    let other = state.additional_tailnets().overlapping(&config.dns.base_domain);
    other.map_or(Ok(()), |domain| Err(NestedDomain(Arc::clone(domain))))
}

impl AdditionalTailnets {
    /// Lets the sessions of the first tailnet reach the others, and starts the tasks for all of them.
    pub(super) fn spawn(first: &Arc<TailnetServices>, tasks: &mut JoinSet<()>) -> Arc<Self> {
        let this = Arc::new(Self {
            shared: Arc::new(Shared {
                first: Some(Arc::clone(first)),
                ..Shared::clone(&first.shared)
            }),
            cluster: first.cluster.clone(),
            running: Mutex::default(),
            evicted: Mutex::default(),
            failed: Arc::default(),
        });
        let weak = Arc::downgrade(&this);
        first.control.serve_additional_tailnets(move |id| {
            open(&weak, id)
                .map(|services| services.map(|services| -> ControlLease { services }))
                .boxed()
        });
        tasks.spawn(Arc::clone(&this).run());
        this
    }

    /// Returns the source of the tailnets' HTTP routes.
    pub(super) fn routes(self: &Arc<Self>) -> OpenRoutes {
        let weak = Arc::downgrade(self);
        Arc::new(move |id| {
            let opening = open(&weak, id);
            async move {
                let services = opening.await?;
                let routes = services.http().routes.clone();
                Some(idle::holding(routes, services))
            }
            .boxed()
        })
    }

    /// Returns the source of the tailnets' DNS zones.
    pub(super) fn zones(self: &Arc<Self>) -> AdditionalZones {
        let weak = Arc::downgrade(self);
        let cluster = self.cluster.clone();
        Arc::new(move |name| {
            let state = cluster.state();
            let entry = state.additional_tailnets().overlapping(name);
            match entry.filter(|entry| entry.certificates && is_in_domain(name, &entry.base_domain))
            {
                Some(entry) => {
                    let opening = timeout(ZONE_TIMEOUT, open(&weak, TailnetId(entry.id)));
                    opening.map(|services| Some(services.ok()??.zone())).boxed()
                }
                None => std::future::ready(None).boxed(),
            }
        })
    }

    /// Waits for the token refreshes in progress, and starts no more.
    pub(super) async fn stop_refreshing(&self) {
        let all =
            Vec::from_iter(self.running.lock().values().filter_map(Running::started).cloned());
        join_all(all.iter().map(|services| services.sso.stop_refreshing())).await;
    }

    /// Starts a tailnet unless it runs with its current configuration, and notes its use.
    fn start(&self, id: TailnetId) -> Option<Starting> {
        let mut running = self.running.lock();
        let file = self.shared.config.get();
        let state = self.cluster.state();
        let entry = state.additional_tailnets().get(id)?;
        if let Some(current) = running.get_mut(&id)
            && current.follow(&file, entry)
        {
            current.used_at = Instant::now();
            return Some(current.services.clone());
        }
        let config = file.of_additional_tailnet(entry);
        let retired = CancellationToken::new();
        let services = self.spawn_services(self.cluster.open(id)?, config.clone(), retired.clone());
        let new = Running {
            services: services.clone(),
            file,
            entry: Arc::clone(entry),
            config,
            used_at: Instant::now(),
            work_at: running.get(&id).and_then(|outdated| outdated.work_at),
            _guard: retired.drop_guard(),
        };
        running.insert(id, new);
        drop(running);
        self.evict_idle();
        Some(services)
    }

    /// Starts a tailnet that has work for the leader, and protects it from eviction.
    fn start_work(&self, id: TailnetId) {
        let _held = self.start(id);
        if let Some(running) = self.running.lock().get_mut(&id) {
            running.work_at = Some(Instant::now());
        }
    }

    /// Stops the least recently used idle tailnets if there are too many.
    fn evict_idle(&self) {
        let all = self.cluster.tailnets();
        let me = self.cluster.replica_id();
        let mut running = self.running.lock();
        let unused = running.iter().filter(|(id, tailnet)| {
            !idle::is_held(&tailnet.services)
                && !tailnet.had_work_within(LINGER)
                && all.get(**id).is_none_or(|state| state.nodes_on(me).next().is_none())
        });
        let excess = idle::excess(unused.map(|(id, tailnet)| (tailnet.used_at, *id)).collect());
        let stopped = Vec::from_iter(excess.iter().filter_map(|id| running.remove(id)));
        drop(running);
        for tailnet in stopped {
            self.cluster.metrics().limit_hit(Limit::IdleTailnets);
            if let Some(services) = tailnet.started() {
                let mut evicted = self.evicted.lock();
                if evicted.len() == EVICTED_MAX {
                    evicted.pop_front();
                }
                evicted.push_back((Instant::now(), services.cluster.clone()));
            }
        }
    }

    /// Starts the services on a thread of the tailnet. Their tasks run until `retired` is cancelled.
    fn spawn_services(
        &self,
        cluster: Cluster,
        config: ServiceConfig,
        retired: CancellationToken,
    ) -> Starting {
        let shared = Arc::clone(&self.shared);
        let failed = Arc::clone(&self.failed);
        let cpu = cluster.cpu().clone();
        let starting = cpu.spawn(move || {
            let mut tasks = JoinSet::new();
            let services =
                TailnetServices::start(shared, cluster, config, retired.clone(), &mut tasks);
            supervise(&services, Tasks::new("an additional tailnet", tasks), retired, failed);
            services
        });
        starting.map(joined).boxed().shared()
    }

    /// Follows the changes and the leadership. Returns only after a fault.
    async fn run(self: Arc<Self>) {
        let mut changes = self.cluster.subscribe_additional();
        let mut ticks = ticks(CHECK_INTERVAL);
        loop {
            tokio::select! {
                biased;
                () = self.failed.notified() => return,
                _ = ticks.tick() => self.check(),
                // After a lag, the next check finds the tailnets that matter.
                received = changes.recv() => if let Ok(applied) = received {
                    self.follow(&applied);
                },
            }
        }
    }

    fn follow(&self, applied: &Applied) {
        let AppliedChange::Change(change) = &applied.change else {
            return;
        };
        let id = applied.state.id();
        let has_work = change.policy
            || change.services
            || !change.nodes.is_empty()
            || !change.users.is_empty();
        let had_work =
            self.running.lock().get(&id).map(|running| running.had_work_within(CHECK_INTERVAL));
        let is_running = had_work.is_some();
        if has_work && had_work != Some(true) && self.cluster.leads() {
            self.start_work(id);
        } else if is_running && !change.tailnets.is_empty() {
            self.start(id);
        }
    }

    /// Stops the tailnets that are unused or outdated, and starts those that have work for the leader.
    fn check(&self) {
        let all = self.cluster.tailnets();
        let file = self.shared.config.get();
        let me = self.cluster.replica_id();
        self.running.lock().retain(|id, running| {
            // A start that nobody awaits has no result until it is polled.
            let _ = running.services.clone().now_or_never();
            let state = all.get(*id);
            let has_records = state.is_some_and(|state| state.nodes_on(me).next().is_some());
            if has_records || idle::is_held(&running.services) {
                running.used_at = Instant::now();
            }
            let entry = state.and_then(|state| state.entry());
            running.used_at.elapsed() < LINGER
                && entry.is_none_or(|entry| running.follow(&file, entry))
        });
        self.evict_idle();
        self.evicted.lock().retain(|(at, _)| at.elapsed() < LINGER);
        if all.is_single() || !self.cluster.leads() {
            return;
        }
        let room = self.running.lock().len() + STARTS_MAX;
        for id in all.with_background_work() {
            let running = self.running.lock();
            let has_room = running.len() < room || running.contains_key(&id);
            drop(running);
            if has_room {
                self.start_work(id);
            }
        }
    }
}

/// Keeps `tasks` running until `retired` is cancelled, and notifies `failed` if one ends earlier. It
/// holds no reference to `services`, because each reference counts as a use.
fn supervise(
    services: &TailnetServices,
    tasks: Tasks,
    retired: CancellationToken,
    failed: Arc<Notify>,
) {
    let id = services.cluster.state().id();
    let sso = Arc::clone(&services.sso);
    let ended = services.ended();
    tokio::spawn(async move {
        let fault = tokio::select! {
            biased;
            // A refresh that is dropped could lose a rotated token.
            () = retired.cancelled() => return sso.stop_refreshing().await,
            fault = tasks.ended() => fault,
            fault = ended => fault,
        };
        if !retired.is_cancelled() {
            tracing::error!(tailnet.id = id.0, fault, "task of a tailnet ended");
            failed.notify_one();
        }
    });
}

fn open(
    tailnets: &Weak<AdditionalTailnets>,
    id: TailnetId,
) -> impl Future<Output = Option<Arc<TailnetServices>>> + use<> {
    let starting = tailnets.upgrade().and_then(|strong| strong.start(id));
    async move { starting?.await }
}
