//! Parsed form of the policy in force, shared by all callers.

use hydrascale_policy::{Owner, ParsedPolicy, references};
use hydrascale_proto::state::v1::{AddressPools, PolicyReferences, SetPolicy};
use hydrascale_raft::COMMAND_BYTES_MAX;
use hydrascale_runtime::cpu_share::CpuShare;
use hydrascale_state::State;
use prost::Message;
use tokio::sync::Mutex;

use super::handle::Cluster;

/// Room in a log entry for the author, the comment and the audit record of a policy.
const METADATA_BYTES: usize = 4096;

/// Adds to a validated policy the names to which it refers. If both do not fit into one entry, a job
/// of the leader stores the names later.
pub fn attach_references(op: SetPolicy, references: PolicyReferences) -> SetPolicy {
    let room = COMMAND_BYTES_MAX.saturating_sub(op.text.len() + METADATA_BYTES);
    SetPolicy { references: (references.encoded_len() <= room).then_some(references), ..op }
}

impl Cluster {
    /// Parses a validated policy, and calls [`attach_references`].
    pub async fn with_references(&self, op: SetPolicy) -> SetPolicy {
        match self.references(op.text.clone()).await {
            Some(references) => attach_references(op, references),
            None => op,
        }
    }

    /// Returns `None` while the runtime is shutting down.
    async fn references(&self, text: String) -> Option<PolicyReferences> {
        let state = self.state();
        self.cpu().spawn(move || references(&text, &state)).await.ok()
    }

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
    pub(super) async fn read(&self, state: &State, cpu: &CpuShare) -> ParsedPolicy {
        let mut known = self.0.lock().await;
        if let Some(known) = known.as_ref().filter(|known| known.is_of(state)) {
            return known.clone();
        }
        let task = {
            let state = state.clone();
            let earlier = known.clone();
            move || ParsedPolicy::of(&state, earlier.as_ref())
        };
        let reading = match cpu.spawn(task).await {
            Ok(reading) => reading,
            // The runtime is shutting down and accepts no more blocking tasks.
            Err(_) => ParsedPolicy::of(state, known.as_ref()),
        };
        *known = Some(reading.clone());
        reading
    }
}
