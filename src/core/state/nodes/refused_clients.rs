//! Queries about clients that were refused because their version is too old.

mod apply;

use std::time::Duration;

use hydrascale_proto::state::v1::RefusedClient;
use hydrascale_types::{MachineKey, Release, Timestamp};

use crate::State;

/// Maximum number of listed clients: few enough to read.
pub(crate) const CLIENTS_MAX: usize = 32;
/// Time for which a client is listed after its refusal.
pub(crate) const LISTED_FOR: Duration = Duration::from_hours(24);
/// Age at which the entry of a client that is still refused is written again.
const RENEW_AFTER: Duration = Duration::from_hours(1);

impl State {
    /// Returns the clients that were refused in the last day and were not upgraded since, the
    /// oldest entry first.
    pub fn refused_clients(&self, now: Timestamp) -> impl Iterator<Item = &RefusedClient> {
        let clients = self.refused_clients.clients.iter();
        clients.filter(move |client| age(client, now) < LISTED_FOR && !self.is_upgraded(client))
    }

    /// Returns true if recording this refusal would add something to the list.
    pub fn lacks_refused_client(&self, client: &RefusedClient, now: Timestamp) -> bool {
        let clients = self.refused_clients.clients.iter();
        let mut recent = clients.filter(|listed| age(listed, now) < RENEW_AFTER);
        let has_no_place =
            |listed: &&RefusedClient| listed.has_credential || !client.has_credential;
        // Clients do not replace each other in turns while more are refused than can be listed.
        recent.clone().filter(has_no_place).count() < CLIENTS_MAX
            && !recent.any(|listed| listed.machine_key == client.machine_key)
    }

    /// Returns true if a node of the device has been online or was created since the refusal, and
    /// has reported a newer version.
    fn is_upgraded(&self, client: &RefusedClient) -> bool {
        let refused_at = Timestamp::from_unix_ms(client.refused_at_ms);
        let keys = MachineKey::from_slice(&client.machine_key).into_iter();
        let mut nodes = keys.flat_map(|key| self.nodes_by_machine(key));
        nodes.any(|node| {
            let seen = node.last_seen.unwrap_or(node.created_at);
            let refused = Release::parse(&client.version);
            (self.is_online(node.id) || seen >= refused_at)
                && (refused.is_none() || Release::parse(&node.hostinfo.ipn_version) > refused)
        })
    }
}

/// Returns the distance in time, also to an entry from before the clock was set back.
pub(crate) fn age(client: &RefusedClient, now: Timestamp) -> Duration {
    Duration::from_millis(now.unix_ms().abs_diff(client.refused_at_ms))
}
