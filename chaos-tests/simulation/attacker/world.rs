//! State of one simulation, and the course of a step.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_state::{Node, State};
use hydrascale_types::{NodeId, UserId};
use serde_json::Value;

use super::devices::{ACCOUNT, Device, profile};
use super::dice::Dice;
use super::oracle::{Oracle, Step, Violation};
use super::replica::Replica;
use super::{STEPS, settings, start};
use crate::cluster::entropy;

/// Everything that the attacker holds.
#[derive(Default)]
pub(super) struct Attacker {
    /// Role of its account at the identity provider.
    pub(super) role: Option<&'static str>,
    /// The credential that it was given, such as `api-key:2`.
    pub(super) stolen: Option<String>,
    /// The node on which that credential was stored.
    pub(super) given_node: Option<NodeId>,
    /// All secrets that it has seen.
    pub(super) secrets: BTreeSet<String>,
    pub(super) devices: Vec<Device>,
}

impl Attacker {
    /// Returns the user of its account. After a deletion, the next sign-in creates another one.
    pub(super) fn user(state: &State) -> Option<UserId> {
        let id = profile(ACCOUNT, "", "", "member").provider_id;
        state.user_by_provider_id(&id).map(|user| user.id)
    }

    /// Returns the nodes of its devices.
    pub(super) fn nodes<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Arc<Node>> {
        let devices = self.devices.iter();
        devices.flat_map(|device| state.nodes_by_machine(device.machine_key))
    }

    pub(super) fn has_node(&self, state: &State, id: NodeId) -> bool {
        self.nodes(state).any(|node| node.id == id)
    }

    /// Returns its secrets that start with one of these texts.
    pub(super) fn secrets<'a>(&'a self, starts: &'a [&str]) -> impl Iterator<Item = &'a String> {
        let secrets = self.secrets.iter();
        secrets.filter(|secret| starts.iter().any(|start| secret.starts_with(start)))
    }
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) replica: Replica,
    pub(super) attacker: Attacker,
    pub(super) oracle: Oracle,
    /// Choices of the running step.
    pub(super) dice: Dice,
    /// Steps that had an effect, by their numbers. The first describes the start.
    pub(super) trace: Vec<(u64, String)>,
}

impl World {
    pub(super) async fn start(seed: u64) -> Self {
        let replica = Replica::start().await;
        let dice = Dice::new(seed, 0);
        settings::set_limits(&replica).await;
        Box::pin(start::tailnet(&replica, &dice)).await;
        let (attacker, given, text) = Box::pin(start::attacker(&replica, &dice)).await;
        replica.settle().await;
        Self {
            oracle: Oracle::new(given, &replica, &attacker),
            trace: vec![(0, text)],
            seed,
            replica,
            attacker,
            dice,
        }
    }

    /// Lets the attacker or the administrator act, and judges the result.
    pub(super) async fn step(&mut self, number: u64) -> Result<(), Violation> {
        self.dice = Dice::new(self.seed, number);
        entropy::fix(self.dice.roll());
        rand::rng().reseed().unwrap();
        self.replica.pass(Duration::from_secs(3)).await;
        let before = self.replica.state();
        let step = match self.dice.roll() % 130 {
            _ if number == STEPS => Box::pin(self.revoke_access()).await,
            0..15 if number < STEPS => Box::pin(self.administer()).await,
            15 if number < STEPS => Box::pin(self.ask_as_colleague()).await,
            100..110 => Box::pin(self.delete_or_restore()).await,
            110.. => Box::pin(self.use_undo()).await,
            roll if roll < 50 || !self.has_api_access() => Box::pin(self.use_device()).await,
            _ => Box::pin(self.use_api()).await,
        };
        let Some(step) = step else { return Ok(()) };
        self.judge(number, &before, step).await
    }

    async fn judge(&mut self, number: u64, before: &State, step: Step) -> Result<(), Violation> {
        let answered = self.replica.state();
        self.replica.settle().await;
        let (replica, attacker) = (&self.replica, &self.attacker);
        let verdict = self.oracle.judge(&step, before, &answered, replica, attacker);
        if verdict != Ok(false) {
            self.trace.push((number, step.text));
        }
        verdict.map(drop)
    }

    fn has_api_access(&self) -> bool {
        let starts = ["hskey-api-", "hskey-client-"];
        self.attacker.secrets(&starts).next().is_some()
    }

    /// Keeps the secrets in a response.
    pub(super) fn harvest(&mut self, response: &Value) {
        self.attacker.secrets.extend(secrets_in(response));
    }
}

/// Returns the public part of a secret, by which the state finds its credential.
pub(super) fn prefix_of(secret: &str) -> &str {
    secret.split('-').nth(2).unwrap_or_default()
}

/// Returns all whole secrets in a response.
pub(super) fn secrets_in(response: &Value) -> Vec<String> {
    let text = response.to_string();
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
    let secrets = words.filter(|word| word.starts_with("hskey-") && word.len() > 64);
    secrets.map(str::to_owned).collect()
}
