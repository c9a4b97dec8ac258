//! Queries about the cluster's certificate from an ACME authority.

mod apply;

use hydrascale_proto::state::v1::{
    AcmeCertificate, AcmeChallenge, AcmeMode, AcmeRow, AcmeSettings, ConfigureAcme,
};
use hydrascale_types::ReplicaId;

use crate::State;

impl State {
    /// Returns all stored data of ACME.
    pub fn acme(&self) -> &AcmeRow {
        &self.acme
    }

    /// Returns the configurations of the members that have one, the oldest first.
    pub fn acme_replicas(&self) -> impl Iterator<Item = &ConfigureAcme> {
        self.acme.replicas.iter().filter(|entry| {
            let replica = self.replicas.get(&ReplicaId(entry.replica_id));
            replica.is_none_or(|replica| replica.removed_at.is_none())
        })
    }

    /// Returns the settings in force: the most common ones, and of these the oldest. `None` if ACME
    /// is off.
    pub fn acme_settings(&self) -> Option<&AcmeSettings> {
        let all = || self.acme_replicas().flat_map(|entry| &entry.settings);
        all()
            .min_by_key(|settings| all().filter(|other| other != settings).count())
            .filter(|_| self.acme.mode() != AcmeMode::Off)
    }

    /// Returns the certificate, unless ACME is off.
    pub fn acme_certificate(&self) -> Option<&AcmeCertificate> {
        let certificate = self.acme.progress.as_ref()?.certificate.as_ref();
        certificate.filter(|_| self.acme.mode() != AcmeMode::Off)
    }

    /// Returns the challenge of the current order.
    pub fn acme_challenge(&self) -> Option<&AcmeChallenge> {
        self.acme.progress.as_ref()?.challenge.as_ref()
    }
}
