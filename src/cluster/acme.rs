//! Switch and warnings of the cluster's certificate from an ACME authority.

use std::sync::atomic::Ordering;

use hydrascale_findings::{Finding, FindingCode};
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
    pub fn acme_warnings(&self, state: &State) -> Vec<Finding> {
        let is_configured = self.inner.replica.has_acme_settings.load(Ordering::Relaxed)
            || state.acme_replicas().next().is_some();
        if is_configured && state.acme().mode() == AcmeMode::Off {
            let problem = "certificate: tls_letsencrypt_hostname has no effect, and the client port \
                           serves plain HTTP";
            return vec![Finding::new(FindingCode::AcmeDisabled, "certificate", problem)];
        }
        failure(state).into_iter().chain(replica_warnings(state)).collect()
    }
}

fn failure(state: &State) -> Option<Finding> {
    let hostname = &state.acme_settings()?.hostname;
    let failure = state.acme().progress.as_ref()?.failure.as_ref()?;
    let current = match state.acme_certificate() {
        Some(certificate) => {
            format!(
                "the current one is valid until {}",
                Timestamp::from_unix_ms(certificate.not_after_ms)
            )
        }
        None => "there is none yet".to_owned(),
    };
    let problem = format!(
        "certificate for {hostname}: {}; {current}; next attempt at {}",
        failure.text,
        Timestamp::from_unix_ms(failure.retry_at_ms)
    );
    Some(Finding::new(FindingCode::AcmeOrderFailed, "certificate", problem))
}

fn replica_warnings(state: &State) -> impl Iterator<Item = Finding> {
    let members = state.replicas().filter(|replica| replica.removed_at.is_none());
    members.filter_map(|replica| {
        let settings = state.acme_settings()?;
        let entry = state.acme_replicas().find(|entry| entry.replica_id == replica.id.0);
        let (code, cause) = match entry.filter(|entry| entry.settings.as_ref() == Some(settings)) {
            Some(entry) if entry.listener_error.is_empty() => return None,
            Some(entry) => (FindingCode::AcmeListenerFailed, entry.listener_error.as_str()),
            None => (
                FindingCode::AcmeSettingsDiffer,
                "its tls_letsencrypt_* and acme_* settings differ from the active ones (see \
                 `certificate status`)",
            ),
        };
        let problem = format!("certificate: replica {}: {cause}", replica.name);
        Some(Finding::of_replicas(code, &[replica.id], problem))
    })
}
