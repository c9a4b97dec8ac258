//! What the digests say about the agents, and about the last use of each destination.

use std::collections::BTreeMap;

use hydrascale_api_types::archive::{AgentStatus, ArchiveStatus};
use hydrascale_peer_proto::archive::v1::{Block, Target, Usage, Use};
use hydrascale_policy::explain::{
    Agent, AgentView, Connection, Initiator, Observations, Place, SeenUse,
};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_types::{NodeId, Timestamp, UserId};

use crate::compaction::digests;
use crate::digest::unbroken;
use crate::key::USAGE;
use crate::segment::address;
use crate::tailnet::{age_max, by_dir};
use crate::{Error, TailnetArchive};

impl TailnetArchive {
    /// Returns the digest of each node, including the reports in the inbox.
    pub(super) async fn usage_with(
        &self,
        mut blocks: Vec<Block>,
    ) -> Result<BTreeMap<u64, Usage>, Error> {
        let dirs = by_dir(self.list(&self.dir(USAGE)).await?).into_iter();
        let reads = dirs.map(|(dir, objects)| async move { self.read_dir(&dir, objects).await });
        blocks.extend(futures::future::try_join_all(reads).await?.into_iter().flatten());
        let cutoff = self.cutoff;
        let merge = move || {
            let all = digests(&blocks)?.into_iter();
            Ok(all.filter_map(|(node, digest)| Some((node, digest.finish(cutoff)?))).collect())
        };
        spawn_blocking(merge).await?
    }

    /// Returns what the agents have seen, for access reports.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub async fn observations(&self) -> Result<Observations, Error> {
        let mut seen = Observations::default();
        for (node, usage) in self.usage_with(self.inbox().await?).await? {
            let node = NodeId(node);
            seen.agents.insert(node, agent(&usage, self.now));
            for stored in &usage.uses {
                let initiator = match (stored.user_id, stored.node_id) {
                    (0, 0) => Initiator::Unknown,
                    (0, id) => Initiator::Node(NodeId(id)),
                    (id, _) => Initiator::User(UserId(id)),
                };
                seen.uses.entry(initiator).or_default().push(seen_use(node, stored));
            }
        }
        Ok(seen)
    }

    /// Returns the size of the archive, and the state of the agents.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub async fn status(&self) -> Result<ArchiveStatus, Error> {
        let usage = self.usage_with(self.inbox().await?).await?;
        let mut agents = Vec::from_iter(usage.iter().filter_map(|(id, usage)| {
            let view =
                usage.coverage.last().and_then(|period| period.view.clone()).unwrap_or_default();
            Some(AgentStatus {
                node_id: id.to_string(),
                node: self.state.node(NodeId(*id))?.given_name.clone(),
                last_report: Timestamp::from_unix_ms(usage.last_report_ms),
                complete_since: unbroken(usage, self.now)
                    .last()
                    .map(|period| Timestamp::from_unix_ms(period.from_ms)),
                per_peer: view.is_per_peer,
                hidden_ports: ports(&view.hidden_ports),
            })
        }));
        agents.sort_by(|one, other| one.node.cmp(&other.node));
        let [used_bytes, max_bytes] = self.room().await?;
        self.warn_if_full().await;
        let settings = self.state.settings();
        Ok(ArchiveStatus {
            in_bucket: self.store().is_bucket(),
            used_bytes,
            max_bytes,
            max_age_ms: age_max(&self.state).as_millis().try_into().unwrap_or(u64::MAX),
            logs_connections: settings.is_some_and(|set| set.connection_logs),
            logs_internet_destinations: settings
                .is_some_and(|set| set.connection_logs && set.internet_destinations),
            agents,
            warnings: self.warnings(),
        })
    }
}

fn ports(stored: &[u32]) -> Vec<u16> {
    stored.iter().filter_map(|port| u16::try_from(*port).ok()).collect()
}

fn agent(usage: &Usage, now: Timestamp) -> Agent {
    let views = unbroken(usage, now).map_while(|period| {
        let view = period.view.as_ref().filter(|view| !view.is_per_peer)?;
        Some(AgentView {
            since: Timestamp::from_unix_ms(period.from_ms.max(usage.forgotten_ms)),
            hidden_ports: ports(&view.hidden_ports),
            routes: view.routes.iter().filter_map(|route| route.parse().ok()).collect(),
        })
    });
    Agent { tags: usage.names.clone(), views: views.collect() }
}

fn seen_use(node: NodeId, stored: &Use) -> SeenUse {
    SeenUse {
        place: match address(&stored.destination) {
            Some(destination) => Place::Address(destination),
            None if stored.target() == Target::Internet => Place::Internet,
            None => Place::Node(node),
        },
        connection: Connection {
            port: u16::try_from(stored.port).ok().filter(|port| *port != 0),
            protocol: u8::try_from(stored.protocol).ok(),
        },
        last: Timestamp::from_unix_ms(stored.last_ms),
    }
}
