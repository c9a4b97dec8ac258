//! Search for other clusters under this `server_url`: before a cluster is created, and while a
//! replica runs.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use hydrascale_cluster::{Cluster, Place, anonymous_question, read_introduction};
use hydrascale_config::{Config, ServerUrl};
use hydrascale_doctor::{ask_url, resolve_url};
use hydrascale_raft::{Replica, ask_introduction};
use hydrascale_runtime::timers::next_tick;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Time limit of the questions of a running replica, and so of the delay of its start.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit of the questions before a cluster is created. It allows for two lost SYN packets.
const CREATION_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval between rounds after a start and while there is a conflicting cluster. It doubles after
/// each round without one.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Interval in a settled cluster. A new cluster asks by itself, and introduces itself.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Questions to each address of the URL in a thorough round, because a balancer picks any replica.
const URL_QUESTIONS: usize = 6;

/// No cluster was created, because one is running.
#[derive(Debug, thiserror::Error)]
#[error(
    "no new cluster created, because a replica of cluster {cluster_id} answers at {place}{}. For a \
     drill, set another server_url and pass --drill to `backup restore`, `cluster init` or `cluster \
     recover`",
    if *has_quorum { JOIN_IT } else { STOP_IT }
)]
pub struct ClusterIsLive {
    cluster_id: String,
    place: String,
    has_quorum: bool,
}

const JOIN_IT: &str = ", and that cluster has a quorum. To add this host to it, run `cluster replace \
    REPLICA` there for a replica that has lost its data, or else `cluster join-token create`, and run \
    `cluster join` here. To abandon that cluster, stop all its replicas first";
const STOP_IT: &str = ", without a quorum. Start the other replicas if they still have their data. If \
    they are lost, stop that replica; then run `cluster recover` on it, which keeps its newer data, or \
    repeat this command";

/// Checks that no cluster answers at `server_url`, at `cluster.peers` or at `former_addrs`.
///
/// # Errors
/// A replica of Hydrascale answers. No answer, or the answer of another program, is no error.
pub async fn check_no_live_cluster(
    config: &Config,
    former_addrs: Vec<String>,
) -> Result<(), ClusterIsLive> {
    let url = &config.server_url;
    let found = Mutex::new(Vec::new());
    let mut places = configured_places(config);
    places.extend(former_addrs.into_iter().map(Place::FormerMember));
    let note = |route: Route| {
        let found = &found;
        async move {
            let answer = route.ask(url, anonymous_question()).await;
            if let Some(other) = answer.and_then(|answer| read_introduction(&answer)) {
                found.lock().push(ClusterIsLive {
                    cluster_id: other.cluster_id,
                    place: route.name(url),
                    has_quorum: other.has_quorum,
                });
            }
        }
    };
    let asking = visit(url, &places, URL_QUESTIONS, |_, route| note(route));
    // The answers up to the timeout count.
    let _ = timeout(CREATION_TIMEOUT, asking).await;
    let found = found.into_inner().into_iter();
    found.max_by_key(|other| other.has_quorum).map_or(Ok(()), Err)
}

/// Makes the replica answer questions, and starts the task that asks them. A cluster that is a copy
/// or has no nodes asks before this returns, so that it serves no client in place of its origin.
pub(super) async fn start(
    config: &Config,
    replica: &Replica,
    cluster: &Cluster,
    tasks: &mut JoinSet<()>,
) {
    replica.set_introducer(cluster.introducer(&config.server_url));
    let search = Search {
        cluster: cluster.clone(),
        url: config.server_url.clone(),
        configured: configured_places(config),
    };
    if !cluster.lineage().origins.is_empty() || cluster.state().node_count() == 0 {
        search.ask(&search.places(), URL_QUESTIONS).await;
    }
    tasks.spawn(search.run());
}

fn configured_places(config: &Config) -> Vec<Place> {
    let peers = config.cluster.peers.iter().map(|peer| Place::Peer(peer.to_string()));
    peers.chain([Place::Url]).collect()
}

/// Questions of a running replica.
struct Search {
    cluster: Cluster,
    url: ServerUrl,
    configured: Vec<Place>,
}

impl Search {
    async fn run(self) {
        let mut interval = INTERVAL_MIN;
        let mut due = Instant::now();
        loop {
            next_tick(INTERVAL_MIN).await;
            if self.cluster.conflict_count() > 0 {
                (interval, due) = (INTERVAL_MIN, Instant::now());
            }
            let mut places = self.places();
            if Instant::now() < due {
                places.retain(|place| matches!(place, Place::Member(_)));
                self.ask(&places, 0).await;
                continue;
            }
            let questions = if interval == INTERVAL_MIN { URL_QUESTIONS } else { 1 };
            self.ask(&places, questions).await;
            self.cluster.forget_old_conflicts();
            interval = INTERVAL_MAX.min(interval * 2);
            due = Instant::now() + interval;
        }
    }

    /// Returns all places except the addresses at which members respond.
    fn places(&self) -> Vec<Place> {
        let members = self.cluster.status().members;
        let is_free =
            |addr: &String| !members.iter().any(|member| member.reachable && member.addr == *addr);
        let silent = members.iter().map(|member| member.addr.clone()).filter(is_free);
        let former = self.cluster.lineage().former_addrs.into_iter().filter(is_free);
        let mut places = self.configured.clone();
        places.retain(|place| !matches!(place, Place::Peer(addr) if !is_free(addr)));
        places.extend(silent.map(Place::Member));
        places.extend(former.map(Place::FormerMember));
        places
    }

    async fn ask(&self, places: &[Place], url_questions: usize) {
        let meet = |place: Place, route: Route| async move {
            let ask = |question| route.ask(&self.url, question);
            self.cluster.meet(&place, ask).await;
        };
        // The answers up to the timeout count.
        let _ = timeout(ROUND_TIMEOUT, visit(&self.url, places, url_questions, meet)).await;
    }
}

/// Calls `ask` concurrently for each peer address, and `url_questions` times for each address of
/// the URL.
async fn visit<F: Future<Output = ()>>(
    url: &ServerUrl,
    places: &[Place],
    url_questions: usize,
    ask: impl Fn(Place, Route) -> F,
) {
    let mut at_peers = Vec::new();
    for place in places {
        if let Place::Peer(addr) | Place::Member(addr) | Place::FormerMember(addr) = place {
            at_peers.push(ask(place.clone(), Route::Peer(addr.clone())));
        }
    }
    let at_url = async {
        if places.contains(&Place::Url) {
            let ips = resolve_url(url).await.repeat(url_questions);
            join_all(ips.into_iter().map(|ip| ask(Place::Url, Route::Url(ip)))).await;
        }
    };
    join(join_all(at_peers), at_url).await;
}

/// Destination of one question.
enum Route {
    /// An address of `server_url`.
    Url(IpAddr),
    /// A peer port.
    Peer(String),
}

impl Route {
    async fn ask(&self, url: &ServerUrl, question: Vec<u8>) -> Option<Bytes> {
        match self {
            Self::Url(ip) => Box::pin(ask_url(url, *ip, question)).await,
            Self::Peer(addr) => ask_introduction(addr, question, CREATION_TIMEOUT).await,
        }
    }

    fn name(&self, url: &ServerUrl) -> String {
        match self {
            Self::Url(_) => url.to_string(),
            Self::Peer(addr) => addr.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::post;
    use hydrascale_cluster::testing::{Start as _, Tailnet};
    use hydrascale_config::Environment;
    use hydrascale_control::INTRODUCTION_PATH;
    use tokio::net::TcpListener;

    use super::*;

    /// Returns the result of the check while `router` answers at `server_url`.
    async fn check_with(router: Router) -> Result<(), ClusterIsLive> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let text = format!(
            "server_url: http://{}\nprefixes: {{v4: 100.64.0.0/10}}\n\
             dns: {{magic_dns: false, override_local_dns: false}}",
            listener.local_addr().unwrap()
        );
        let config = Config::from_text(&Environment::default(), "/c.yaml".as_ref(), &text).unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(crate::listeners::http::serve(listener, router));
        check_no_live_cluster(&config, Vec::new()).await
    }

    #[tokio::test]
    async fn a_cluster_at_the_url_prevents_a_new_one_and_another_program_does_not() {
        check_with(Router::new()).await.unwrap();
        let page = Router::new().fallback(async || "<html></html>");
        check_with(page).await.unwrap();

        let (cluster, _control) = Tailnet::builder().start().await;
        drop(cluster.introducer(&ServerUrl::parse("http://hs.test").unwrap()));
        let answer = async move |question: Bytes| cluster.introduce(&question).unwrap();
        let replica = Router::new().route(INTRODUCTION_PATH, post(answer));
        let refused = check_with(replica).await.unwrap_err().to_string();
        assert!(refused.contains("`cluster replace REPLICA`"), "{refused}");
    }
}
