//! Switch and warnings of the cluster's certificate from an ACME authority.

use std::sync::atomic::Ordering;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AcmeMode, SetAcmeMode};
use hydrascale_state::State;
use hydrascale_types::Timestamp;

use super::error::ProposeError;
use super::handle::Cluster;

impl Cluster {
    /// Notes that this replica has ACME settings, before they are in the state.
    pub fn note_acme_settings(&self) {
        self.inner.replica.has_acme_settings.store(true, Ordering::Relaxed);
    }

    /// Turns ACME on if this replica has ACME settings and the tailnet does not exist yet.
    pub async fn enable_acme_if_new(&self) -> Result<(), ProposeError> {
        if self.inner.replica.has_acme_settings.load(Ordering::Relaxed) {
            let op = Op::SetAcmeMode(SetAcmeMode {
                mode: AcmeMode::TlsOnly.into(),
                only_before_tailnet: true,
            });
            self.propose(op).await?;
        }
        Ok(())
    }

    /// Returns the warnings about the certificate.
    pub fn acme_warnings(&self, state: &State) -> Vec<String> {
        let is_configured = self.inner.replica.has_acme_settings.load(Ordering::Relaxed)
            || state.acme_replicas().next().is_some();
        if is_configured && state.acme().mode() == AcmeMode::Off {
            let warning = "certificate: tls_letsencrypt_hostname has no effect, and the client port \
                           serves plain HTTP: run `certificate enable`, or remove the key";
            return vec![warning.to_owned()];
        }
        failure(state).into_iter().chain(replica_warnings(state)).collect()
    }
}

fn failure(state: &State) -> Option<String> {
    let hostname = &state.acme_settings()?.hostname;
    let failure = state.acme().progress.as_ref()?.failure.as_ref()?;
    let current = match state.acme_certificate() {
        Some(it) => {
            format!("the current one is valid until {}", Timestamp::from_unix_ms(it.not_after_ms))
        }
        None => "there is none yet".to_owned(),
    };
    Some(format!(
        "certificate for {hostname}: {}; {current}; next attempt at {}",
        failure.text,
        Timestamp::from_unix_ms(failure.retry_at_ms)
    ))
}

fn replica_warnings(state: &State) -> impl Iterator<Item = String> {
    let members = state.replicas().filter(|it| it.removed_at.is_none());
    members.filter_map(|replica| {
        let settings = state.acme_settings()?;
        let entry = state.acme_replicas().find(|it| it.replica_id == replica.id.0);
        let problem = match entry.filter(|it| it.settings.as_ref() == Some(settings)) {
            Some(entry) => entry.listener_error.as_str(),
            None => {
                "its tls_letsencrypt_* and acme_* keys differ from those in force \
                     (`certificate status`); set the same values on all replicas"
            }
        };
        (!problem.is_empty())
            .then(|| format!("certificate: replica {} ({}): {problem}", replica.id, replica.name))
    })
}
