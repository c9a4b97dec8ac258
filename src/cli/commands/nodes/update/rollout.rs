//! Order and results of the updates of several nodes. Pure.

use std::collections::BTreeSet;

use hydrascale_api_types::nodes::updates::NodeClient;
use hydrascale_types::Release;
use serde::Serialize;

/// A stage has at most this many nodes for each one that has been updated, and at least one.
const GROWTH: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Outcome {
    Waiting,
    Skipped,
    Asked,
    Updated,
    /// Connected after the timeout, with its former version.
    Unchanged,
    Lost,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    id: String,
    pub(super) name: String,
    pub(super) version: String,
    pub(super) stage: Option<usize>,
    pub(super) result: Outcome,
    reason: Option<String>,
    #[serde(skip)]
    client: NodeClient,
}

impl Entry {
    pub(super) fn describe(&self) -> String {
        match self.result {
            Outcome::Waiting => "not asked yet".to_owned(),
            Outcome::Skipped => format!("skipped, {}", self.reason.as_deref().unwrap_or_default()),
            Outcome::Asked => "asked, result unknown".to_owned(),
            Outcome::Updated => format!("updated from {}", self.client.version),
            Outcome::Unchanged => "no newer version was installed: see its log".to_owned(),
            Outcome::Lost => "did not come back".to_owned(),
        }
    }
}

#[derive(Clone)]
pub(super) struct Rollout {
    entries: Vec<Entry>,
    stage_size: usize,
    stage: usize,
}

impl Rollout {
    /// Routers come last, so that a bad version shows on nodes on which fewer others depend.
    pub(super) fn new(mut clients: Vec<NodeClient>, stage_size: usize) -> Self {
        clients.sort_by_key(|client| (client.obstacle.is_some(), !client.subnets.is_empty()));
        let entry = |client: NodeClient| Entry {
            id: client.node_id.to_string(),
            name: client.name.clone(),
            version: client.version.clone(),
            stage: None,
            result: if client.obstacle.is_some() { Outcome::Skipped } else { Outcome::Waiting },
            reason: client.obstacle.clone(),
            client,
        };
        Self { entries: clients.into_iter().map(entry).collect(), stage_size, stage: 0 }
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    fn with(&self, result: Outcome) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.result == result)
    }

    fn with_mut(&mut self, result: Outcome) -> impl Iterator<Item = &mut Entry> {
        self.entries.iter_mut().filter(move |entry| entry.result == result)
    }

    pub(super) fn waiting(&self) -> usize {
        self.with(Outcome::Waiting).count()
    }

    pub(super) fn finished(&self) -> usize {
        self.entries.len() - self.waiting() - self.with(Outcome::Asked).count()
    }

    /// Returns the IDs of the nodes that the current stage waits for.
    pub(super) fn asked(&self) -> Vec<u64> {
        self.with(Outcome::Asked).map(|entry| entry.client.node_id).collect()
    }

    /// Returns the entries with the stages that they get if every update succeeds.
    pub(super) fn planned(&self) -> Vec<Entry> {
        let mut plan = self.clone();
        while plan.start_stage().is_some() {
            plan.with_mut(Outcome::Asked).for_each(|entry| entry.result = Outcome::Updated);
        }
        plan.with_mut(Outcome::Updated).for_each(|entry| entry.result = Outcome::Waiting);
        plan.entries
    }

    /// Chooses the next nodes, with at most one router of each subnet. Returns the stage's number.
    pub(super) fn start_stage(&mut self) -> Option<usize> {
        let size = (GROWTH * self.with(Outcome::Updated).count()).clamp(1, self.stage_size);
        let stage = (self.waiting() > 0).then_some(self.stage + 1)?;
        self.stage = stage;
        let mut busy = BTreeSet::new();
        let chosen = self.with_mut(Outcome::Waiting).filter(|entry| {
            let is_free = !entry.client.subnets.iter().any(|subnet| busy.contains(subnet));
            if is_free {
                busy.extend(entry.client.subnets.iter().cloned());
            }
            is_free
        });
        for entry in chosen.take(size) {
            entry.result = Outcome::Asked;
            entry.stage = Some(stage);
        }
        Some(stage)
    }

    pub(super) fn skip(&mut self, id: u64, reason: String) {
        if let Some(entry) = self.with_mut(Outcome::Asked).find(|entry| entry.client.node_id == id)
        {
            entry.result = Outcome::Skipped;
            entry.reason = Some(reason);
        }
    }

    /// Records the current clients of the asked nodes. A deleted node counts as offline.
    pub(super) fn observe(&mut self, clients: &[NodeClient]) {
        for entry in self.with_mut(Outcome::Asked) {
            let mut connected = clients.iter().filter(|client| client.online);
            let current = connected.find(|client| client.node_id == entry.client.node_id);
            entry.client.online = current.is_some();
            if let Some(current) = current
                && Release::parse(&current.version) > Release::parse(&entry.version)
            {
                entry.version.clone_from(&current.version);
                entry.result = Outcome::Updated;
            }
        }
    }

    /// Gives up on the remaining nodes of the stage. Returns the names of those that are offline.
    pub(super) fn end_stage(&mut self) -> Vec<String> {
        for entry in self.with_mut(Outcome::Asked) {
            entry.result = if entry.client.online { Outcome::Unchanged } else { Outcome::Lost };
        }
        self.with(Outcome::Lost).map(|entry| entry.name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(node_id: u64, version: &str, subnets: &[&str]) -> NodeClient {
        NodeClient {
            node_id,
            name: format!("n{node_id}"),
            version: version.to_owned(),
            online: true,
            subnets: subnets.iter().map(|subnet| (*subnet).to_owned()).collect(),
            obstacle: None,
        }
    }

    fn stages(clients: Vec<NodeClient>, stage_size: usize) -> Vec<String> {
        let plan = Rollout::new(clients, stage_size).planned();
        let stages = plan.chunk_by(|one, other| one.stage == other.stage);
        stages.map(|stage| stage.iter().map(|entry| entry.id.as_str()).collect()).collect()
    }

    #[test]
    fn stages_start_with_one_node_and_grow_to_their_limit() {
        let clients = Vec::from_iter((0..60).map(|id| client(id % 10, "1.98.0", &[])));
        assert_eq!(Vec::from_iter(stages(clients, 30).iter().map(String::len)), [1, 4, 20, 30, 5]);
    }

    #[test]
    fn routers_come_last_and_those_of_one_subnet_never_share_a_stage() {
        let subnets: [&[&str]; 6] = [&["a"], &["c"], &[], &[], &["a", "b"], &["b"]];
        let clients = (1..).zip(subnets).map(|(id, subnets)| client(id, "1.98.0", subnets));
        let plan = Rollout::new(clients.collect(), 50).planned();
        let stages = plan.iter().map(|entry| format!("{}:{}", entry.id, entry.stage.unwrap()));
        assert_eq!(Vec::from_iter(stages), ["3:1", "4:2", "1:2", "2:2", "5:3", "6:2"]);
    }

    #[test]
    fn only_a_node_that_is_back_with_a_newer_version_lets_the_stages_grow() {
        let mut rollout = Rollout::new((1..=9).map(|id| client(id, "1.98.9", &[])).collect(), 50);
        let offline = NodeClient { online: false, ..client(5, "1.100.0", &[]) };
        for (asked, current, lost) in [
            (vec![1], vec![client(1, "1.98.9", &[])], ""),
            (vec![2], vec![client(2, "1.90.0", &[])], ""),
            (vec![3], vec![client(3, "1.98.10", &[])], ""),
            (vec![4, 5, 6, 7], vec![client(4, "1.100.0", &[]), offline], "n5 n6 n7"),
        ] {
            rollout.start_stage();
            assert_eq!(rollout.asked(), asked);
            rollout.observe(&current);
            assert_eq!(rollout.end_stage().join(" "), lost);
        }
        assert_eq!((rollout.finished(), rollout.waiting()), (7, 2));
    }
}
