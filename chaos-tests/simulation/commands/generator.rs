//! Choice of the next command.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use hydrascale_proto::state::v1::Tick;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_state::secret::SecretText;
use hydrascale_types::Timestamp;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::draw::{Draw, Needs};
use super::mix::Mix;
use super::policy::Policy;
use super::{KINDS, Kind};

/// Number of earlier states that are kept. Clones of a state share their rows.
const EARLIER_STATES: usize = 24;
/// Number of secrets above which those of deleted credentials are forgotten.
const SECRETS_MAX: usize = 1024;
/// Longest chain of commands that need each other, such as user, key, node, lock and signature.
const NEEDS_MAX: usize = 8;

/// Source of commands. Equal seeds and states give equal commands.
pub struct Generator {
    pub(super) mix: Mix,
    pub(super) earlier: Vec<State>,
    secrets: Vec<SecretText>,
    pub(super) rng: RefCell<StdRng>,
    /// Secrets of the command that is being made.
    pub(super) new_secrets: RefCell<Vec<SecretText>>,
    /// IDs of the newest sign-ins, which the state does not list.
    pub(super) sign_ins: RefCell<VecDeque<String>>,
    pub(super) policy: RefCell<Policy>,
    pub(super) invented_replicas: Cell<u64>,
}

impl Generator {
    /// Creates a generator with the mix of this seed. Any field can have any value.
    pub fn new(seed: u64) -> Self {
        Self::with_mix(seed, |mix| mix)
    }

    /// Creates a generator whose commands leave live replicas usable. It damages no field, names
    /// only invented replicas, keeps the Noise key, the prefixes and the grace periods, and sets
    /// the time by at most two seconds.
    pub fn for_cluster(seed: u64) -> Self {
        Self::with_mix(seed, Mix::for_cluster)
    }

    /// Like [`Self::for_cluster`], but with all commands at their usual weights.
    pub fn steady(seed: u64) -> Self {
        Self::with_mix(seed, |mix| mix.for_cluster().with_all_commands())
    }

    fn with_mix(seed: u64, change: fn(Mix) -> Mix) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        Self {
            mix: change(Mix::random(&mut rng)),
            earlier: Vec::new(),
            secrets: Vec::new(),
            rng: rng.into(),
            new_secrets: RefCell::default(),
            sign_ins: RefCell::default(),
            policy: RefCell::default(),
            invented_replicas: Cell::default(),
        }
    }

    /// Returns the next command: `InitTailnet` in most cases in which the state has no tailnet.
    pub fn next(&mut self, state: &State, now: Timestamp) -> Op {
        let draw = Draw::new(self, state, now);
        let is_first = state.tailnet().is_none() && (self.mix.is_for_cluster || draw.chance(60));
        let op = match is_first {
            true => draw.command("InitTailnet"),
            false => draw.varied(draw.name()),
        };
        self.remember(state);
        op
    }

    /// Returns a command with this name, or one that creates an object which it needs.
    pub fn next_of(&mut self, name: &str, state: &State, now: Timestamp) -> Op {
        let draw = Draw::new(self, state, now);
        let mut op = draw.command(name);
        if needs_caller(&op) {
            op = Op::Audited(draw.with_record(op));
        }
        self.remember(state);
        op
    }

    /// Returns the secrets in the commands so far; [`State::has_secret`] tells which exist.
    pub fn secrets(&self) -> &[SecretText] {
        &self.secrets
    }

    fn remember(&mut self, state: &State) {
        if self.secrets.len() > SECRETS_MAX {
            let exists = |secret: &SecretText| {
                state.has_secret(secret) || state.unverified_hash(secret).is_some()
            };
            self.secrets.retain(exists);
        }
        self.secrets.append(self.new_secrets.get_mut());
        if state.tailnet().is_none() {
            return;
        }
        // Replacing a random entry keeps both recent and old states.
        let position = self.rng.get_mut().random_range(0..EARLIER_STATES);
        match self.earlier.get_mut(position) {
            Some(entry) => entry.clone_from(state),
            None => self.earlier.push(state.clone()),
        }
    }
}

impl Draw<'_> {
    /// Returns the name of a command of the mix, or of one that keeps the state small.
    pub(super) fn name(&self) -> &'static str {
        if let Some(deletion) = self.due_deletion().filter(|_| self.chance(20)) {
            return deletion;
        }
        let weights = &self.mix.weights;
        let mut rest = self.range(0..weights.iter().sum::<u32>());
        for (kind, weight) in KINDS.iter().zip(weights) {
            if rest < *weight {
                return kind.name;
            }
            rest -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }

    fn due_deletion(&self) -> Option<&'static str> {
        let state = self.state;
        let max = self.mix.population;
        let webhooks = state.webhooks();
        let events = webhooks.iter().map(|webhook| webhooks.queue_len(webhook.id));
        let counts = [
            ("DeleteNode", state.node_count()),
            ("DestroyUser", state.users().count() / 2),
            ("DeletePreAuthKey", state.pre_auth_keys().count()),
            ("DeleteApiKey", state.api_keys().count()),
            ("DeleteOauthClient", state.oauth_clients().count()),
            ("DeleteDnsChallenge", state.dns_challenges().count()),
            ("DequeueEvents", events.sum::<usize>() / 8),
        ];
        let due = self.pick(counts.into_iter().filter(|(_, count)| *count > max));
        due.map(|(name, _)| name)
    }

    /// Returns a command that may be outdated, damaged or audited.
    pub(super) fn varied(&self, name: &str) -> Op {
        let op = self.possibly_invalid(name);
        match !is_wrapper(super::name(&op)) && (needs_caller(&op) || self.chance(self.mix.audited))
        {
            true => Op::Audited(self.with_record(op)),
            false => op,
        }
    }

    pub(super) fn possibly_invalid(&self, name: &str) -> Op {
        let earlier = self.pick(&self.generator.earlier);
        let state = earlier.filter(|_| self.chance(self.mix.stale));
        let op = Draw::new(self.generator, state.unwrap_or(self.state), self.now).command(name);
        match !is_wrapper(super::name(&op)) && self.chance(self.mix.damaged) {
            true => self.damage(&op),
            false => op,
        }
    }

    /// Returns the command with this name, or the first one that it needs; `Tick` if the chain
    /// of needs is too long.
    fn command(&self, mut name: &str) -> Op {
        for _ in 0..NEEDS_MAX {
            match (kind(name).draw)(self) {
                Ok(op) => return op,
                Err(Needs(other)) => name = other,
            }
        }
        Op::Tick(Tick {})
    }
}

/// Returns true for the commands that are accepted only inside `Audited`.
const fn needs_caller(op: &Op) -> bool {
    matches!(op, Op::RedeemSignInLink(_) | Op::RequestAccess(_) | Op::DecideReview(_))
}

/// Returns true for the commands that contain other commands.
pub(super) fn is_wrapper(name: &str) -> bool {
    matches!(name, "Batch" | "Audited")
}

fn kind(name: &str) -> &'static Kind {
    let kind = KINDS.iter().find(|kind| kind.name == name);
    kind.unwrap_or_else(|| panic!("no command is named {name}"))
}
