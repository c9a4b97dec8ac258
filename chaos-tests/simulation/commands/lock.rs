//! Tailnet Lock, with real signatures. A key is named by the byte from which it is derived.

use std::sync::LazyLock;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Node;
use hydrascale_state::lock::Authority;
use hydrascale_state::lock::testing::{add, by_auth_key, direct, genesis, key, remove, rotated};
use hydrascale_types::{LockKey, NodeKey};

use super::draw::{Draw, Drawn, Needs};
use super::logins::bytes;

/// Keys that a lock can trust.
static SIGNERS: LazyLock<[(u8, LockKey); 4]> =
    LazyLock::new(|| [1, 2, 3, 4].map(|seed| (seed, key(seed))));
/// Key with which every node extends its signature.
const ROTATION_KEY: u8 = 9;
/// Number of different disablement secrets. With so few, some locks reuse a public one.
const SECRETS: u8 = 40;

impl Draw<'_> {
    pub(super) fn begin_lock(&self) -> Drawn<v1::BeginLock> {
        let node_id = self.node_id()?;
        let keys: &[u8] = self.one_of([&[1][..], &[1, 2], &[2, 3, 4]]);
        let first = genesis(keys, disablement_value(self.range(0..SECRETS)));
        Ok(v1::BeginLock { node_id, genesis: first.bytes().clone() })
    }

    /// Returns a trusted key, or rarely any key.
    fn signer(&self, chain: &Authority) -> u8 {
        let takes_any = self.chance(self.mix.unknown);
        let signers = SIGNERS.iter();
        let trusted = signers.filter(|(_, key)| takes_any || chain.trusts(*key));
        self.pick(trusted).map_or(1, |(name, _)| *name)
    }

    pub(super) fn sign_nodes(&self) -> Drawn<v1::SignNodes> {
        let lock = self.state.lock();
        let pending = lock.pending().map(|(chain, _)| chain);
        let chain = lock.enabled().or(pending).ok_or(Needs("BeginLock"))?;
        let nodes = self.state.nodes();
        let unsigned = nodes.filter(|node| lock.signature(node).is_none() || self.chance(10));
        let signer = self.signer(chain);
        let sign = |node_key| direct(signer, node_key, ROTATION_KEY).bytes().clone();
        let node_keys = self.subset(90, unsigned.map(|node| node.node_key));
        let signatures = node_keys.into_iter().map(sign).collect();
        Ok(v1::SignNodes { signatures })
    }

    pub(super) fn enable_lock(&self) -> Drawn<v1::EnableLock> {
        let pending = self.state.lock().pending().filter(|(_, by)| self.state.node(*by).is_some());
        let genesis_hash = bytes(&pending.ok_or(Needs("BeginLock"))?.0.head().0);
        let enable = v1::EnableLock { genesis_hash };
        let op = Op::EnableLock(enable.clone());
        match self.state.would_refuse(&op, self.now).is_some() && self.chance(85) {
            true => Err(Needs("SignNodes")),
            false => Ok(enable),
        }
    }

    pub(super) fn update_lock(&self) -> Drawn<v1::UpdateLock> {
        let chain = self.state.lock().enabled().ok_or(Needs("EnableLock"))?;
        let is_fork = self.chance(25);
        let parent = match is_fork {
            true => self.one_of(chain.updates()),
            false => chain.updates().last().expect("a chain has an update"),
        };
        let mut signers = vec![self.signer(chain), self.signer(chain)];
        signers.dedup();
        let (name, key) = self.one_of(*SIGNERS);
        let update = match chain.trusts(key) {
            true => remove(parent, name, &signers),
            false => add(parent, name, &signers),
        };
        let mut updates = self.subset(20, [parent.bytes().clone()]);
        updates.push(update.bytes().clone());
        Ok(v1::UpdateLock { updates, may_fork: is_fork && self.chance(80) })
    }

    pub(super) fn disable_lock(&self) -> Drawn<v1::DisableLock> {
        let chain = self.state.lock().enabled().ok_or(Needs("EnableLock"))?;
        let right = (0..SECRETS).find(|secret| chain.is_disabled_by(&disablement_value(*secret)));
        let secret = right.filter(|_| self.chance(85)).unwrap_or(SECRETS);
        Ok(v1::DisableLock {
            secret: vec![secret; 32].into(),
            value: bytes(&disablement_value(secret)),
        })
    }

    pub(super) fn set_node_lock(&self) -> Drawn<v1::SetNodeLock> {
        let node = self.node()?;
        Ok(v1::SetNodeLock {
            node_id: self.id([node.id.0], "RegisterNode")?,
            lock: Some(self.node_lock(node.node_key, Some(node))),
        })
    }

    /// Returns the values of a client that extends its signature or has a signed auth key.
    pub(super) fn node_lock(&self, node_key: NodeKey, known: Option<&Node>) -> v1::NodeLock {
        static PUBLIC: LazyLock<LockKey> = LazyLock::new(|| key(ROTATION_KEY));
        let lock = self.state.lock();
        let last = known.and_then(|node| lock.last_signature(node.id));
        let signature = match (last.filter(|signature| signature.is_direct()), lock.enabled()) {
            (Some(last), _) => rotated(last, ROTATION_KEY, node_key).bytes().clone(),
            (None, Some(chain)) => by_auth_key(self.signer(chain), node_key).bytes().clone(),
            (None, None) => Bytes::new(),
        };
        v1::NodeLock { key: bytes(PUBLIC.as_bytes()), signature }
    }
}

/// Stands for the value that a proposer derives with Argon2, which takes too long here.
fn disablement_value(secret: u8) -> [u8; 32] {
    *blake3::hash(&[secret]).as_bytes()
}
