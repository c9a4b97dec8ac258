//! Cache of a sender's last few destinations, which saves a registry lookup per packet.

use std::sync::Arc;

use hydrascale_types::NodeKey;

use crate::derp::client::Client;

/// Number of slots; a node talks to few peers at a time.
const SLOTS: usize = 8;

/// Direct-mapped cache, indexed by the first byte of the key, which is random. An entry is valid
/// while its connection is the active one of its key.
#[derive(Debug, Default)]
pub(super) struct Routes {
    slots: [Option<Arc<Client>>; SLOTS],
}

impl Routes {
    /// Returns the active connection of `key` if it is cached.
    pub(super) fn find(&self, key: &NodeKey) -> Option<&Arc<Client>> {
        let client = self.slots.get(slot(key))?.as_ref()?;
        (client.key == *key && client.is_active()).then_some(client)
    }

    /// Caches the connection as the destination for its key.
    pub(super) fn cache(&mut self, client: Arc<Client>) {
        if let Some(entry) = self.slots.get_mut(slot(&client.key)) {
            *entry = Some(client);
        }
    }
}

fn slot(key: &NodeKey) -> usize {
    usize::from(key.as_bytes()[0]) % SLOTS
}
