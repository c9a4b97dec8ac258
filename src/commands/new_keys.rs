//! `--generate-new-keys`, with which `backup restore` and `cluster recover` work without the sealing
//! key.

use clap::Args;
use hydrascale_cli::{Context, counted};
use hydrascale_cluster::Machine;
use hydrascale_cluster::secrets::new_keys::{NewKeys, NewKeysError};
use hydrascale_net::clock;
use hydrascale_raft::ReplicaConfig;
use hydrascale_types::MachinePrivateKey;

const INSTRUCTIONS: &str = "\
The sealing key was missing, so the cluster has new keys. Users, nodes, policies, API keys and pre-auth keys are unchanged.
Once the replica runs:
- Restart tailscaled or the Tailscale app on every device; nodes stay logged in. A running client keeps the server's old \
Noise key, and gets no updates or revocations.
- Copy the new sealing key to the other replicas and to a safe place, and create a backup.";

#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct NewKeysArgs {
    /// If the sealing key is lost, replace the secrets that it sealed; all clients must then restart
    #[arg(long)]
    pub(super) generate_new_keys: bool,
}

impl NewKeysArgs {
    /// Generates the replacement keys if the flag is set.
    pub(super) fn generate(self, raft: &ReplicaConfig) -> Result<Option<NewKeys>, NewKeysError> {
        if !self.generate_new_keys {
            return Ok(None);
        }
        let noise_key = MachinePrivateKey::from_bytes(rand::random());
        NewKeys::new(raft.keyring.keys(), &noise_key, clock::now()).map(Some)
    }
}

/// Tells the operator what to do if the keys were replaced. `old` has the data from before that.
pub(super) fn print_instructions(
    new_keys: Option<&NewKeys>,
    old: &Machine,
    context: &mut Context<'_, '_>,
) {
    if new_keys.is_some_and(|keys| keys.are_needed(&old.state())) {
        context.out.note(&instructions(old));
    }
}

fn instructions(old: &Machine) -> String {
    let mut lines = vec![INSTRUCTIONS.to_owned()];
    if old.state().acme_settings().is_some() {
        lines.push(
            "- Wait for the new ACME certificate; HTTPS fails until it is issued.".to_owned(),
        );
    }
    if old.state().stored_provider().is_some() {
        lines.push("- Run `hydrascale oidc set` again; the client secret is lost.".to_owned());
    }
    for state in old.tailnets().iter() {
        let tailnet = state.entry().map_or_else(
            || "the first tailnet".to_owned(),
            |entry| format!("tailnet {}", entry.name),
        );
        let webhooks = state.webhooks().iter().count();
        if webhooks > 0 {
            lines.push(format!(
                "- Create {} of {tailnet} again; webhook URLs and secrets are lost.",
                counted(webhooks, "webhook")
            ));
        }
        for inventory in state.inventories().filter(|row| !row.encrypted_source.is_empty()) {
            lines.push(format!("- Set up the inventory {} of {tailnet} again; until then, its attributes are missing.", inventory.name));
        }
        let users = state.users().filter(|user| state.refresh_token(user.id).is_some()).count();
        if users > 0 {
            lines.push(format!(
                "- Tell {} of {tailnet} to log in with single sign-on within 24 hours, \
                 or they are suspended until they do; `oidc grace list` lists them.",
                counted(users, "user")
            ));
        }
        if state.token_keys().is_some() {
            lines.push(format!("- Update services that pin the identity token key of {tailnet}."));
        }
    }
    lines.join("\n")
}
