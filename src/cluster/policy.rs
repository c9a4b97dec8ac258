//! Parsed form of the policy in force, shared by all callers.

use hydrascale_net::blocking::spawn_blocking;
use hydrascale_policy::{Owner, ParsedPolicy};
use hydrascale_proto::state::v1::AddressPools;
use hydrascale_state::State;
use tokio::sync::Mutex;

use super::handle::Cluster;

impl Cluster {
    /// Returns the ranges for the IPv4 address of a new node of this owner; `None` if the policy
    /// in force in `state` has no pools, or this version cannot parse it.
    pub async fn address_pools(&self, state: &State, owner: Owner<'_>) -> Option<AddressPools> {
        state.policy()?;
        let permissions = self.policy(state).await.permissions();
        permissions.ok()?.address_pools(owner)
    }
}

/// Newest parsed policy. A caller that needs it while it is being parsed waits for the result.
#[derive(Default)]
pub(super) struct PolicyReader(Mutex<Option<ParsedPolicy>>);

impl PolicyReader {
    /// Returns the parsed policy in force in `state`; parses it if it is not the newest known one.
    pub(super) async fn read(&self, state: &State) -> ParsedPolicy {
        let mut known = self.0.lock().await;
        if let Some(known) = known.as_ref().filter(|known| known.is_of(state)) {
            return known.clone();
        }
        let task = {
            let (state, earlier) = (state.clone(), known.clone());
            move || ParsedPolicy::of(&state, earlier.as_ref())
        };
        let reading = match spawn_blocking(task).await {
            Ok(reading) => reading,
            // The runtime is shutting down and accepts no more blocking tasks.
            Err(_) => ParsedPolicy::of(state, known.as_ref()),
        };
        *known = Some(reading.clone());
        reading
    }
}
