//! Chain of updates, and the keys that are trusted after each of them (`tka.Authority`).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_types::LockKey;
use imbl::OrdMap;

use super::crypto::UpdateHash;
use super::error::LockError;
use super::update::{Action, Checkpoint, Update, require};
use crate::reason;

/// Maximum number of trusted keys, as in clients.
const KEYS_MAX: usize = 512;
/// Maximum length of the chain: a client cannot load one of 2000 updates after a restart.
pub(super) const UPDATES_MAX: usize = 1950;
/// Length of the chain from which no key is added, so that all keys can still be removed.
pub(super) const ADDITIONS_END: usize = 1400;
/// Maximum size of the chain, in bytes: a new client gets it in base64, and reads 10 MiB.
const CHAIN_BYTES_MAX: usize = 7 << 20;

/// Chain of updates from the first (genesis) to the newest (head), without the branches that lost.
/// Callers verify the signatures of updates ([`Update::verify`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// Never empty.
    links: Vec<Arc<Link>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Link {
    update: Update,
    /// Result of the chain up to this update.
    trust: Trust,
    /// Size of the chain up to this update.
    chain_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Trust {
    votes: OrdMap<LockKey, u64>,
    disablement_values: Arc<[[u8; 32]]>,
    lock_id: [u64; 2],
}

impl Authority {
    /// Starts a chain.
    ///
    /// # Errors
    /// Fails unless the update is a checkpoint without a parent, signed by its own keys.
    pub fn new(genesis: Update) -> Result<Self, LockError> {
        let (None, Action::Checkpoint(checkpoint)) = (genesis.parent(), &genesis.content.action)
        else {
            return Err(LockError::Invalid(reason::lock_update_genesis_invalid()));
        };
        let link = Link {
            trust: Trust::of(checkpoint).after(&genesis)?,
            chain_bytes: genesis.bytes().len(),
            update: genesis,
        };
        Ok(Self { links: vec![Arc::new(link)] })
    }

    /// Makes the update the head, and returns its position. If its parent is not the head, it
    /// replaces all updates after the parent.
    ///
    /// # Errors
    /// Fails without a change if the update is invalid after its parent, or loses the fork.
    pub fn push(&mut self, update: Update) -> Result<usize, LockError> {
        let parent = update.parent().and_then(|parent| self.position(parent));
        let position = parent.ok_or(LockError::Outdated)? + 1;
        let parent = &self.links[position - 1];
        let trust = parent.trust.after(&update)?;
        if let Some(conflicting) = self.links.get(position).map(|link| &link.update) {
            if !update.signers().any(|key| self.trusts(key)) {
                return Err(LockError::Untrusted);
            }
            require(update.content != conflicting.content, reason::lock_update_applied)?;
            if parent.trust.rank(&update) < parent.trust.rank(conflicting) {
                return Err(LockError::Outvoted);
            }
        }
        let adds_key = matches!(update.content.action, Action::AddKey(_));
        let end = if adds_key { ADDITIONS_END } else { UPDATES_MAX };
        let chain_bytes = parent.chain_bytes + update.bytes().len();
        if position >= end || chain_bytes > CHAIN_BYTES_MAX {
            return Err(LockError::Full);
        }
        self.links.truncate(position);
        self.links.push(Arc::new(Link { update, trust, chain_bytes }));
        Ok(position)
    }

    /// Returns the first update.
    pub fn genesis(&self) -> &Update {
        &self.links[0].update
    }

    /// Returns the hash of the newest update.
    pub fn head(&self) -> UpdateHash {
        self.last().update.hash()
    }

    /// Returns the updates, the oldest first.
    pub fn updates(&self) -> impl ExactSizeIterator<Item = &Update> {
        self.links.iter().map(|link| &link.update)
    }

    /// Returns true if this update is in the chain.
    pub fn contains(&self, hash: UpdateHash) -> bool {
        self.position(hash).is_some()
    }

    /// Returns the newest of a client's updates that is in the chain, and all updates after it.
    pub fn missing(&self, known: &BTreeSet<UpdateHash>) -> Option<(UpdateHash, Vec<&Update>)> {
        let mut links = self.links.iter();
        let common = links.rposition(|link| known.contains(&link.update.hash()))?;
        let mut updates = self.updates().skip(common);
        Some((updates.next()?.hash(), updates.collect()))
    }

    /// Returns true if the key is trusted now.
    pub fn trusts(&self, key: LockKey) -> bool {
        self.last().trust.votes.contains_key(&key)
    }

    /// Returns true if the secret with this [`super::disablement_value`] disables the lock.
    pub fn is_disabled_by(&self, value: &[u8]) -> bool {
        let values = &self.last().trust.disablement_values;
        values.iter().any(|known| known == value)
    }

    fn position(&self, hash: UpdateHash) -> Option<usize> {
        self.links.iter().rposition(|link| link.update.hash() == hash)
    }

    fn last(&self) -> &Link {
        self.links.last().expect("a chain has a first update")
    }
}

impl Trust {
    fn of(checkpoint: &Checkpoint) -> Self {
        let keys = checkpoint.keys.iter();
        Self {
            votes: keys.map(|key| (key.public, key.votes)).collect(),
            disablement_values: checkpoint.disablement_values.as_slice().into(),
            lock_id: checkpoint.lock_id,
        }
    }

    fn after(&self, update: &Update) -> Result<Self, LockError> {
        let unknown_key = || LockError::Invalid(reason::lock_update_key_unknown());
        if !update.signers().all(|key| self.votes.contains_key(&key)) {
            return Err(LockError::Untrusted);
        }
        let mut next = self.clone();
        match &update.content.action {
            Action::AddKey(key) => {
                let replaced = next.votes.insert(key.public, key.votes);
                require(replaced.is_none(), reason::lock_update_key_exists)?;
            }
            Action::RemoveKey(key) => {
                next.votes.remove(key).ok_or_else(unknown_key)?;
            }
            Action::Nothing => {}
            Action::ChangeKey(key, votes, _) => {
                let current = next.votes.get_mut(key).ok_or_else(unknown_key)?;
                *current = votes.unwrap_or(*current);
            }
            Action::Checkpoint(checkpoint) => next = Self::of(checkpoint),
        }
        require(next.lock_id == self.lock_id, reason::lock_update_of_other_lock)?;
        let count = next.votes.len();
        require((1..=KEYS_MAX).contains(&count), reason::lock_update_key_count_invalid)?;
        Ok(next)
    }

    /// Returns the rank among updates with one parent. Clients follow the highest: the most votes,
    /// then the removal of a key, then the lowest hash.
    fn rank(&self, update: &Update) -> (u64, bool, Reverse<UpdateHash>) {
        let votes = update.signers().filter_map(|key| self.votes.get(&key));
        let removes_key = matches!(update.content.action, Action::RemoveKey(_));
        (votes.sum(), removes_key, Reverse(update.hash()))
    }
}
