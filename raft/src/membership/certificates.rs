//! Maintains a replica's own certificate and the authorities that it trusts, as the cluster's
//! records require.
//!
//! Every replica has the authority's private key, so each signs its own certificate: before the old
//! one expires, on request, and when the authority is replaced. New credentials are first stored in
//! the data directory, then used for new connections; existing connections stay open.

use std::sync::Arc;

use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::{Admin, ClusterRow, admin};
use rustls_pki_types::CertificateDer;
use time::OffsetDateTime;
use zeroize::Zeroizing;

use crate::log::records::{ClusterRecords, is_replaced};
use crate::membership::reseal::AuthorityError;
use crate::replication::core::Core;
use crate::replication::core::probe::CertificateState;
use crate::timing::now;
use crate::trust::identity::DataDir;
use crate::trust::tls::{
    Authority, CERTIFICATE_LIFETIME, Credentials, PeerName, RENEW_BEFORE, ReplicaKey, Tls,
    TlsError, expires_ms, sha256,
};
use crate::{AdminError, AuthorityStatus, ReplicaId, TimeState, blocking};

/// Keeps this replica's credentials up to date and, on the leader, advances a replacement of the
/// authority, until the replica stops.
pub(crate) async fn certify(core: Arc<Core>) {
    let mut ticks = core.activity.checks(core.timing.reconcile());
    let mut logged = String::new();
    loop {
        ticks.tick().await;
        core.end_without_key().await;
        match core.keep_credentials().await {
            Ok(()) => logged.clear(),
            Err(error) => {
                let error = hydrascale_runtime::chain(&error);
                // Once, not at every tick.
                if error != logged {
                    tracing::error!(
                        error,
                        "certificate renewal failed, old certificate stays in use"
                    );
                    logged = error;
                }
            }
        }
        if core.leader() == Some(core.id()) {
            core.advance_authority().await;
        }
    }
}

impl Core {
    /// Returns the state of the certificate in use, for other replicas.
    pub(crate) fn certificate_state(&self) -> CertificateState {
        let in_use = self.credentials.load();
        CertificateState {
            expires_ms: expires_ms(&in_use.certificate),
            issuer_sha256: sha256(&in_use.authority).to_vec(),
            trusted_sha256: in_use.trusted().map(|one| sha256(one).to_vec()).collect(),
            renewed_at: in_use.renewed_at,
        }
    }

    async fn keep_credentials(&self) -> Result<(), RenewError> {
        // Read before the records, so that the records are never older.
        let applied = *self.applied.borrow();
        let records = self.records.load_full();
        let in_use = self.credentials.load_full();
        let Some(cluster) = records.cluster() else {
            return Ok(());
        };
        // After a restart the records may be older than the credentials for a moment.
        if applied < in_use.as_of {
            return Ok(());
        }
        let now = self.signing_time();
        let is_too_long =
            self.time.state() == TimeState::Confirmed && is_signed_in_future(&in_use, now);
        if !is_due(&in_use, cluster, records.renewal_of(self.id()), now) && !is_too_long {
            return match others_than(&in_use.authority, cluster) == in_use.also_trusted {
                true => Ok(()),
                false => self.trust(&in_use, cluster, applied).await,
            };
        }
        let authority = self.authority(cluster)?;
        let as_of = applied.max(records.renewal_of(self.id()));
        let name = PeerName::new(self.identity.cluster_id.clone(), self.id());
        let renewed = renewed(&authority, cluster, &name, as_of, now)?;
        self.take(renewed).await?;
        tracing::info!(replica.id = self.id(), "certificate renewed");
        Ok(())
    }

    /// Returns the time from which the lifetime of a new certificate counts. It is never before the
    /// cluster time, by which the other replicas verify the certificate. The clock counts as well: a
    /// replica that was stopped until after the expiry must renew before it can ask the others.
    pub(crate) fn signing_time(&self) -> OffsetDateTime {
        let since_epoch = time::Duration::milliseconds(self.clocks_ms().max(self.time.now_ms()));
        OffsetDateTime::UNIX_EPOCH.saturating_add(since_epoch)
    }

    /// Keeps the certificate and changes the other trusted authorities.
    async fn trust(
        &self,
        in_use: &Credentials,
        cluster: &ClusterRow,
        as_of: u64,
    ) -> Result<(), RenewError> {
        let key = Zeroizing::new(in_use.key.to_pem());
        let trusting = Credentials {
            authority: in_use.authority.clone(),
            also_trusted: others_than(&in_use.authority, cluster),
            certificate: in_use.certificate.clone(),
            key: ReplicaKey::from_pem(&key).map_err(AuthorityError::from)?,
            renewed_at: in_use.renewed_at,
            as_of,
        };
        self.take(trusting).await?;
        tracing::info!(replica.id = self.id(), "trusted certificate authorities changed");
        Ok(())
    }

    async fn take(&self, credentials: Credentials) -> Result<(), RenewError> {
        let tls = Tls::new(&credentials, self.time.clone())?;
        let credentials = Arc::new(credentials);
        store(self.dir.clone(), Arc::clone(&credentials)).await?;
        self.tls.replace(&tls);
        self.credentials.store(credentials);
        self.pool.redial(self.timing.connect()).await;
        Ok(())
    }

    /// Advances a replacement once every member has completed the current step.
    async fn advance_authority(&self) {
        let records = self.records.load_full();
        let Some(cluster) = records.cluster().filter(|cluster| is_replaced(cluster)) else {
            return;
        };
        if !self.pending_members(cluster).is_empty() {
            return;
        }
        let op = admin::Op::AdvanceAuthority(pb::AdvanceAuthority {
            current_sha256: digest(&cluster.ca_certificate),
        });
        match self.propose_admin(Admin { op: Some(op) }).await {
            Ok(_) => tracing::info!("certificate authority replacement advanced"),
            Err(denied) => tracing::warn!(?denied, "certificate authority replacement delayed"),
        }
    }

    /// Returns the members that have not completed the current step of a replacement.
    fn pending_members(&self, cluster: &ClusterRow) -> Vec<ReplicaId> {
        let stored = self.effective_membership();
        let members = stored.membership().nodes().map(|(id, _)| *id);
        let now_ms = self.time.now_ms();
        let not_yet = members.filter(|id| match self.known_certificate(*id) {
            None => true,
            // Other replicas would reject the certificate.
            Some(state) if state.expires_ms <= now_ms => true,
            Some(state) if cluster.next_ca_certificate.is_empty() => {
                state.issuer_sha256 != digest(&cluster.ca_certificate)
            }
            Some(state) => {
                let next = digest(&cluster.next_ca_certificate).to_vec();
                !state.trusted_sha256.contains(&next)
            }
        });
        not_yet.map(ReplicaId).collect()
    }

    /// Returns a member's certificate if the member has responded recently.
    fn known_certificate(&self, id: u64) -> Option<Arc<CertificateState>> {
        if id == self.id() {
            return Some(Arc::new(self.certificate_state()));
        }
        let answer = self.probes.last(id)?;
        let silent = now().saturating_duration_since(answer.at);
        (silent <= self.timing.reachable_within()).then_some(answer.certificate)
    }

    /// Returns the status of the authority and of its replacement.
    pub(crate) fn authority_status(&self) -> Option<AuthorityStatus> {
        let records = self.records.load();
        let cluster = records.cluster()?;
        let replaced = is_replaced(cluster);
        Some(AuthorityStatus {
            sha256: digest(&cluster.ca_certificate).to_vec(),
            next_is_trusted: !cluster.next_ca_certificate.is_empty(),
            old_is_trusted: !cluster.retired_ca_certificate.is_empty(),
            waits_for: if replaced { self.pending_members(cluster) } else { Vec::new() },
        })
    }

    /// Requests new certificates for replicas.
    pub(crate) async fn renew_certificates(&self, of: &[ReplicaId]) -> Result<(), AdminError> {
        for id in of {
            if self.member(id.0).is_none() {
                return Err(AdminError::Refused {
                    reason: format!(
                        "replica {id} is not a member of the cluster; `cluster status` lists the \
                         members"
                    ),
                });
            }
        }
        let replica_ids = match of {
            [] => {
                let stored = self.effective_membership();
                stored.membership().nodes().map(|(id, _)| *id).collect()
            }
            some => some.iter().map(|id| id.0).collect(),
        };
        let op = admin::Op::RenewCertificates(pb::RenewCertificates { replica_ids });
        let proposed = self.propose_admin(Admin { op: Some(op) }).await;
        proposed.map(drop).map_err(AdminError::from)
    }

    /// Starts replacing the authority with this SHA-256; the current and later leaders complete it.
    pub(crate) async fn rotate_authority(&self, replaces: &[u8]) -> Result<(), AdminError> {
        let read = self.read_index().await;
        read.map_err(|error| AdminError::Unavailable { reason: error.to_string() })?;
        let records = self.records.load_full();
        if let Some(joiner) = self.pending_joiner(&records) {
            return Err(AdminError::Refused {
                reason: format!(
                    "replica {joiner} has used its join token but is not a member yet; start it, \
                     or remove it with `cluster remove {joiner}`"
                ),
            });
        }
        let now = self.signing_time();
        let failed = |reason: String| AdminError::Refused { reason };
        let next = Authority::create(&self.identity.cluster_id, now)
            .map_err(|error| failed(error.to_string()))?;
        let key = self.seal_next_authority(next.key_pkcs8());
        let op = admin::Op::RotateAuthority(pb::RotateAuthority {
            next_ca_certificate: next.certificate().to_vec().into(),
            next_ca_private_key: key.map_err(|error| failed(error.to_string()))?.into(),
            replaces_sha256: replaces.to_vec().into(),
            newest_join: records.newest_join(),
        });
        let proposed = self.propose_admin(Admin { op: Some(op) }).await;
        proposed.map(drop).map_err(AdminError::from)
    }

    /// Returns a replica that has joined but is not a member yet. It trusts only the authority of
    /// its own certificate until it has the cluster's records.
    fn pending_joiner(&self, records: &ClusterRecords) -> Option<ReplicaId> {
        let mut joined = records.joined();
        let id = joined.find(|id| self.member(*id).is_none() && !records.is_removed(*id))?;
        Some(ReplicaId(id))
    }
}

/// Returns true if a new certificate is needed.
fn is_due(in_use: &Credentials, cluster: &ClusterRow, asked_at: u64, now: OffsetDateTime) -> bool {
    let issuer: &[u8] = &in_use.authority;
    // The next authority may have signed already: after a restart, records of that time are applied
    // again.
    let fits = issuer == cluster.ca_certificate || issuer == cluster.next_ca_certificate;
    let left_ms = expires_ms(&in_use.certificate).saturating_sub(unix_ms(now));
    let ending = i128::from(left_ms) < RENEW_BEFORE.whole_milliseconds();
    !fits || asked_at > in_use.renewed_at || ending
}

/// Returns true if the certificate was signed by a clock that was ahead by more than a day.
fn is_signed_in_future(in_use: &Credentials, now: OffsetDateTime) -> bool {
    let latest = now.saturating_add(CERTIFICATE_LIFETIME.saturating_add(time::Duration::DAY));
    expires_ms(&in_use.certificate) > unix_ms(latest)
}

fn renewed(
    authority: &Authority,
    cluster: &ClusterRow,
    name: &PeerName,
    as_of: u64,
    now: OffsetDateTime,
) -> Result<Credentials, RenewError> {
    let key = ReplicaKey::create().map_err(AuthorityError::from)?;
    let certificate = authority.sign(name, &key.public_key(), now);
    Ok(Credentials {
        authority: authority.certificate().clone(),
        also_trusted: others_than(authority.certificate(), cluster),
        certificate: certificate.map_err(AuthorityError::from)?,
        key,
        renewed_at: as_of,
        as_of,
    })
}

/// Returns the trusted authorities other than `own`.
fn others_than(own: &CertificateDer<'_>, cluster: &ClusterRow) -> Vec<CertificateDer<'static>> {
    let all =
        [&cluster.ca_certificate, &cluster.next_ca_certificate, &cluster.retired_ca_certificate];
    all.into_iter()
        .filter(|one| !one.is_empty() && one.as_ref() != own.as_ref())
        .map(|one| CertificateDer::from(one.to_vec()))
        .collect()
}

async fn store(dir: DataDir, credentials: Arc<Credentials>) -> Result<(), RenewError> {
    let stored = blocking::run(move || dir.renew(&credentials)).await;
    stored.map_err(std::io::Error::other).and_then(|stored| stored).map_err(RenewError::DataDir)
}

fn digest(certificate: &[u8]) -> bytes::Bytes {
    sha256(&CertificateDer::from(certificate)).to_vec().into()
}

fn unix_ms(now: OffsetDateTime) -> i64 {
    now.unix_timestamp().saturating_mul(1000)
}

/// Error of renewing the credentials.
#[derive(Debug, thiserror::Error)]
enum RenewError {
    /// This replica cannot sign with the authority.
    #[error("the certificate authority cannot sign")]
    Authority(#[from] AuthorityError),
    /// The new credentials do not match each other.
    #[error("the new certificate is invalid")]
    Tls(#[from] TlsError),
    /// The data directory cannot be written.
    #[error("cannot store the new certificate")]
    DataDir(#[source] std::io::Error),
}

#[cfg(test)]
mod tests {
    use time::Duration;

    use super::*;

    fn signed(now: OffsetDateTime) -> (Credentials, ClusterRow) {
        let authority = Authority::create("c", now - Duration::days(1000)).unwrap();
        let cluster = ClusterRow {
            ca_certificate: authority.certificate().to_vec().into(),
            ..ClusterRow::default()
        };
        let in_use = renewed(&authority, &cluster, &PeerName::new("c", 1), 5, now).unwrap();
        (in_use, cluster)
    }

    #[test]
    fn a_certificate_is_renewed_before_its_expiry_and_on_request() {
        let made = OffsetDateTime::now_utc();
        let (in_use, cluster) = signed(made);
        let due = |later: Duration| is_due(&in_use, &cluster, 5, made + later);
        assert!(!due(Duration::days(-300)) && !due(Duration::days(200)));
        assert!(due(Duration::days(250)) && due(Duration::days(400)));
        assert!(is_due(&in_use, &cluster, 6, made), "renewal requested");
    }

    #[test]
    fn a_replica_has_a_valid_certificate_on_each_day_of_three_years() {
        let start = OffsetDateTime::UNIX_EPOCH + Duration::days(20_000);
        let authority = Authority::create("c", start).unwrap();
        let cluster = ClusterRow {
            ca_certificate: authority.certificate().to_vec().into(),
            ..ClusterRow::default()
        };
        let sign = |now| renewed(&authority, &cluster, &PeerName::new("c", 1), 0, now).unwrap();
        let mut in_use = sign(start);
        let mut renewals = 0;
        for now in (0..3 * 365).map(|day| start + Duration::days(day)) {
            assert!(expires_ms(&in_use.certificate) > unix_ms(now + Duration::days(100)));
            if is_due(&in_use, &cluster, 0, now) || is_signed_in_future(&in_use, now) {
                in_use = sign(now);
                renewals += 1;
            }
        }
        assert_eq!(renewals, 4);
    }

    #[test]
    fn a_certificate_from_a_clock_that_was_ahead_lasts_too_long() {
        let made = OffsetDateTime::now_utc();
        let (in_use, _) = signed(made);
        assert!(!is_signed_in_future(&in_use, made - Duration::HOUR));
        assert!(is_signed_in_future(&in_use, made - Duration::days(30)));
    }
}
