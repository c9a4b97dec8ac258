//! Description of the tailnet with which a test starts.

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::Timestamp;

use super::{START, Tailnet, auth_key, init, op};

/// Description of a tailnet. Users, their keys and nodes get IDs from 1, in the order of the calls.
#[must_use]
pub struct Builder {
    now: Timestamp,
    init: v1::InitTailnet,
    ops: Vec<Op>,
    users: Vec<String>,
    devices: u8,
}

impl Builder {
    pub(super) fn new() -> Self {
        Self { now: START, init: init(), ops: Vec::new(), users: Vec::new(), devices: 0 }
    }

    /// Sets the time at which the tailnet is created, in place of [`START`].
    pub fn at(self, now: Timestamp) -> Self {
        Self { now, ..self }
    }

    /// Gives nodes no IPv6 address.
    pub fn ipv4_only(mut self) -> Self {
        let settings = self.init.settings.get_or_insert_default();
        settings.ipv6_prefix.clear();
        self
    }

    /// Sets the stored Noise key, raw or sealed, in place of [`super::NOISE_KEY`].
    pub fn noise_key(mut self, key: impl Into<Bytes>) -> Self {
        self.init.noise_private_key = key.into();
        self
    }

    /// Adds a user with a reusable pre-auth key, which [`op::register`] uses.
    pub fn user(mut self, name: &str) -> Self {
        self.users.push(name.to_owned());
        let key = auth_key(name, self.users.len() as u64);
        self.with(op::create_user(name)).with(key)
    }

    /// Adds nodes of the last user, as [`op::register`] describes them.
    pub fn nodes(mut self, count: u8) -> Self {
        let user = self.users.last().expect("nodes need a user");
        let devices = (1..=count).map(|number| self.devices + number);
        self.ops.extend(devices.map(|device| op::register(device, user)));
        self.devices += count;
        self
    }

    /// Adds a command that must not be refused.
    pub fn with(mut self, op: impl Into<Op>) -> Self {
        self.ops.push(op.into());
        self
    }

    /// Returns the time of the first command.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the commands that create the tailnet.
    pub fn commands(self) -> impl Iterator<Item = Op> {
        std::iter::once(self.init.into()).chain(self.ops)
    }

    /// Applies the commands to an empty state.
    pub fn build(self) -> Tailnet {
        let mut tailnet = Tailnet::empty();
        tailnet.now = self.now;
        for op in self.commands() {
            tailnet.ok(op);
        }
        tailnet
    }
}
