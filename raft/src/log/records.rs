//! Replicated records about the cluster itself: its identity and certificate authority, join
//! tokens, the intended role of members, removed replicas. Pure code: it is part of every replica's
//! apply, so the same log gives the same records.

mod authority;
mod ids;
mod level;
mod new_cluster;
pub(crate) mod refusals;
mod repairs;
mod roles;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hydrascale_machine::Reason;
use hydrascale_peer_proto::raft::v1::{
    Admin, AdminDone, AdminOutcome, AdminRefusal, ClusterRow, CreateJoinToken, InitCluster,
    JoinTokenRow, JoinTokenUse, LevelRow, NonVotingRow, OriginRow, RemovedReplicaRow, RenewalRow,
    RepairRow, RepairSettings, ReplacementRow, RevokeJoinToken, UseJoinToken, admin, admin_outcome,
};
use prost::Message;

pub(crate) use self::authority::is_replaced;
pub(crate) use self::level::{LevelRowError, level_needed, level_of};
pub(crate) use self::roles::Duty;
use crate::trust::identity::FIRST_REPLICA;
use crate::{Row, RowWrite};

/// Maximum number of stored tokens, including used ones. A cluster has few replicas; the limit
/// stops a script that creates tokens in a loop from growing every snapshot.
const JOIN_TOKENS_MAX: usize = 256;

/// Time in milliseconds for which a token is stored after its expiry, so that a late use gets a
/// different error than a mistyped token.
const JOIN_TOKEN_REMEMBERED_MS: i64 = 30 * 24 * 3600 * 1000;

/// Key of the cluster's identity.
pub(crate) const CLUSTER_KEY: &[u8] = b"cluster";
const LEVEL_KEY: &[u8] = b"level";
pub(crate) const ORIGIN_KEY: &[u8] = b"origin";
const TOKEN_PREFIX: &[u8] = b"join-token/";
const REMOVED_PREFIX: &[u8] = b"removed/";
const NON_VOTING_PREFIX: &[u8] = b"non-voting/";
const REPLACEMENT_PREFIX: &[u8] = b"replacement/";
const RENEWAL_PREFIX: &[u8] = b"renewal/";
const REPAIR_PREFIX: &[u8] = b"repair/";
const REPAIR_SETTINGS_PREFIX: &[u8] = b"repair-settings/";

/// Replicated records about the cluster, except its membership.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterRecords {
    cluster: Option<ClusterRow>,
    /// `None` before the first command.
    level: Option<LevelRow>,
    origin: OriginRow,
    tokens: BTreeMap<String, JoinTokenRow>,
    removed: BTreeSet<u64>,
    /// Members that must remain learners.
    non_voting: BTreeMap<u64, Duty>,
    /// Replaced replica -> its replacement.
    replacements: BTreeMap<u64, u64>,
    /// Replica -> log index of the newest request to renew its certificate.
    renewals: BTreeMap<u64, u64>,
    /// Newest repairs by their numbers.
    repairs: BTreeMap<u64, RepairRow>,
    /// Settings of the replicas that do not have the defaults.
    repair_settings: BTreeMap<u64, RepairSettings>,
}

impl ClusterRecords {
    /// Rebuilds the records from their stored rows.
    ///
    /// # Errors
    /// This build cannot decode a row; the replica must not continue without it.
    pub(crate) fn load(rows: impl IntoIterator<Item = Row>) -> Result<Self, RecordsError> {
        let mut records = Self::default();
        for row in rows {
            records.load_row(&row)?;
        }
        Ok(records)
    }

    /// Like [`Self::apply_unless`], if the application stops no join token.
    pub(crate) fn apply(
        &mut self,
        index: u64,
        now_ms: i64,
        admin: &Admin,
    ) -> (Vec<RowWrite>, AdminOutcome) {
        self.apply_unless(index, now_ms, admin, |_| false)
    }

    /// Applies one command at log index `index` and replicated time `now_ms`. Returns the rows to
    /// write and the outcome. A refused command changes nothing. `is_stopped` tells by its ID
    /// whether the application forbids the first use of a join token.
    pub(crate) fn apply_unless(
        &mut self,
        index: u64,
        now_ms: i64,
        admin: &Admin,
        is_stopped: impl Fn(&str) -> bool,
    ) -> (Vec<RowWrite>, AdminOutcome) {
        let is_unused = |id| self.tokens.get(id).is_some_and(|token| token.r#use.is_none());
        let done = match &admin.op {
            Some(admin::Op::UseJoinToken(op)) if is_unused(&op.id) && is_stopped(&op.id) => {
                Err(refusals::token_stopped(&op.id))
            }
            Some(admin::Op::Init(op)) => self.init_cluster(now_ms, op),
            Some(admin::Op::CreateJoinToken(op)) => self.create_join_token(now_ms, op),
            Some(admin::Op::RevokeJoinToken(op)) => self.revoke_join_token(op),
            Some(admin::Op::UseJoinToken(op)) => self.use_join_token(now_ms, op),
            Some(admin::Op::RemoveReplica(op)) => Ok(self.remove_replica(now_ms, op)),
            Some(admin::Op::SetVoting(op)) => self.set_voting(op),
            Some(admin::Op::ReplaceReplica(op)) => self.replace_replica(op),
            Some(admin::Op::ResealAuthority(op)) => self.reseal_authority(op),
            Some(admin::Op::RenewCertificates(op)) => Ok(self.renew_certificates(index, op)),
            Some(admin::Op::RotateAuthority(op)) => self.rotate_authority(op),
            Some(admin::Op::AdvanceAuthority(op)) => self.advance_authority(op),
            Some(admin::Op::RaiseLevel(op)) => self.raise_level(now_ms, op),
            Some(admin::Op::BeginRejoin(op)) => self.begin_rejoin(index, now_ms, op),
            Some(admin::Op::BeginTakeover(op)) => self.begin_takeover(index, now_ms, op),
            Some(admin::Op::EndRepair(op)) => Ok((self.end_repair(op.number), 0)),
            Some(admin::Op::SetRepairSettings(op)) => self.set_repair_settings(op),
            None => Err(refusals::operation_unknown()),
        };
        match done {
            Ok((writes, replica_id)) => (writes, done_outcome(replica_id)),
            Err(reason) => (Vec::new(), refused_outcome(reason)),
        }
    }

    /// Returns the cluster's identity and certificate authority; `None` before the first command.
    pub(crate) fn cluster(&self) -> Option<&ClusterRow> {
        self.cluster.as_ref()
    }

    /// Returns the stored join tokens in the order of their ids.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = &JoinTokenRow> {
        self.tokens.values()
    }

    /// Returns the join token with this id.
    pub(crate) fn token(&self, id: &str) -> Option<&JoinTokenRow> {
        self.tokens.get(id)
    }

    fn load_row(&mut self, row: &Row) -> Result<(), RecordsError> {
        let unreadable = |source| RecordsError::Unreadable { key: lossy(&row.key), source };
        if row.key.as_ref() == CLUSTER_KEY {
            self.cluster = Some(ClusterRow::decode(row.value.clone()).map_err(unreadable)?);
        } else if row.key.as_ref() == LEVEL_KEY {
            self.level = Some(LevelRow::decode(row.value.clone()).map_err(unreadable)?);
        } else if row.key.as_ref() == ORIGIN_KEY {
            self.origin = OriginRow::decode(row.value.clone()).map_err(unreadable)?;
        } else if row.key.starts_with(TOKEN_PREFIX) {
            let token = JoinTokenRow::decode(row.value.clone()).map_err(unreadable)?;
            self.tokens.insert(token.id.clone(), token);
        } else if row.key.starts_with(REMOVED_PREFIX) {
            let removed = RemovedReplicaRow::decode(row.value.clone()).map_err(unreadable)?;
            self.removed.insert(removed.replica_id);
        } else if row.key.starts_with(NON_VOTING_PREFIX) {
            let learner = NonVotingRow::decode(row.value.clone()).map_err(unreadable)?;
            self.non_voting.insert(learner.replica_id, Duty::new(false, learner.spare));
        } else if row.key.starts_with(REPLACEMENT_PREFIX) {
            let replacement = ReplacementRow::decode(row.value.clone()).map_err(unreadable)?;
            self.replacements.insert(replacement.replica_id, replacement.with);
        } else if row.key.starts_with(RENEWAL_PREFIX) {
            let renewal = RenewalRow::decode(row.value.clone()).map_err(unreadable)?;
            self.renewals.insert(renewal.replica_id, renewal.index);
        } else if row.key.starts_with(REPAIR_PREFIX) {
            let repair = RepairRow::decode(row.value.clone()).map_err(unreadable)?;
            self.repairs.insert(repair.number, repair);
        } else if row.key.starts_with(REPAIR_SETTINGS_PREFIX) {
            let settings = RepairSettings::decode(row.value.clone()).map_err(unreadable)?;
            self.repair_settings.insert(settings.replica_id, settings);
        } else {
            return Err(RecordsError::UnknownKey { key: lossy(&row.key) });
        }
        Ok(())
    }

    fn init_cluster(&mut self, now_ms: i64, op: &InitCluster) -> Applied {
        if let Some(cluster) = &self.cluster {
            // A replica that stopped before it received the outcome proposes again.
            if cluster.cluster_id == op.cluster_id {
                return Ok((Vec::new(), 0));
            }
            return Err(refusals::cluster_exists(&cluster.cluster_id));
        }
        let cluster = ClusterRow {
            cluster_id: op.cluster_id.clone(),
            ca_certificate: op.ca_certificate.clone(),
            ca_private_key: op.ca_private_key.clone(),
            last_replica_id: FIRST_REPLICA,
            created_at_ms: now_ms,
            ..ClusterRow::default()
        };
        let mut writes = vec![put(Bytes::from_static(CLUSTER_KEY), &cluster)];
        self.cluster = Some(cluster);
        writes.extend(self.record_level(now_ms, op.level));
        Ok((writes, 0))
    }

    fn create_join_token(&mut self, now_ms: i64, op: &CreateJoinToken) -> Applied {
        if op.expires_at_ms <= now_ms {
            return Err(refusals::token_expiry_in_past());
        }
        if self.tokens.contains_key(&op.id) {
            return Err(refusals::token_exists(&op.id));
        }
        if self.is_removed(op.replaces) {
            return Err(refusals::was_removed(op.replaces));
        }
        let pending = self.replacement_of(op.replaces);
        if let Some(with) = pending.filter(|with| !self.is_abandoned(*with)) {
            return Err(refusals::already_replaced(op.replaces, with));
        }
        let remembered = |token: &&JoinTokenRow| is_remembered(token, now_ms);
        if self.tokens.values().filter(remembered).count() >= JOIN_TOKENS_MAX {
            return Err(refusals::too_many_tokens(JOIN_TOKENS_MAX));
        }
        let mut writes = self.forget_old_tokens(now_ms);
        writes.extend(self.withdraw(now_ms, pending));
        let token = JoinTokenRow {
            id: op.id.clone(),
            secret_hash: op.secret_hash.clone(),
            expires_at_ms: op.expires_at_ms,
            revoked: false,
            r#use: None,
            replaces: op.replaces,
        };
        writes.push(put(token_key(&token.id), &token));
        self.tokens.insert(token.id.clone(), token);
        Ok((writes, 0))
    }

    /// Revokes all unused join tokens, because the replicated time was set back: one that was created
    /// at the wrong time would otherwise be valid for that much longer.
    pub(crate) fn revoke_unused_tokens(&mut self) -> Vec<RowWrite> {
        let tokens = self.tokens.values_mut();
        let unused = tokens.filter(|token| token.r#use.is_none() && !token.revoked);
        let revoke = |token: &mut JoinTokenRow| {
            token.revoked = true;
            put(token_key(&token.id), token)
        };
        unused.map(revoke).collect()
    }

    fn forget_old_tokens(&mut self, now_ms: i64) -> Vec<RowWrite> {
        let mut writes = Vec::new();
        self.tokens.retain(|id, token| {
            let keep = is_remembered(token, now_ms);
            if !keep {
                writes.push(RowWrite::Delete(token_key(id)));
            }
            keep
        });
        writes
    }

    fn revoke_join_token(&mut self, op: &RevokeJoinToken) -> Applied {
        let Some(token) = self.tokens.get_mut(&op.id) else {
            return Err(refusals::token_unknown(&op.id));
        };
        if let Some(used) = &token.r#use {
            let joined = used.replica_id;
            return Err(refusals::revoked_token_used(&op.id, joined));
        }
        token.revoked = true;
        Ok((vec![put(token_key(&op.id), token)], 0))
    }

    fn use_join_token(&mut self, now_ms: i64, op: &UseJoinToken) -> Applied {
        let Some(token) = self.tokens.get(&op.id) else {
            return Err(refusals::token_unknown(&op.id));
        };
        if token.secret_hash != op.secret_hash {
            return Err(refusals::token_secret_wrong(&op.id));
        }
        self.check_joinable(&op.ca_sha256)?;
        if let Some(used) = &token.r#use {
            // The joining replica may have missed the first response; its key proves that it is the
            // same one.
            if used.public_key == op.public_key {
                return Ok((Vec::new(), used.replica_id));
            }
            let joined = used.replica_id;
            return Err(refusals::token_used(&op.id, joined));
        }
        if token.revoked {
            return Err(refusals::token_revoked(&op.id));
        }
        if token.expires_at_ms <= now_ms {
            return Err(refusals::token_expired(&op.id));
        }
        let replaced = token.replaces;
        if op.non_voting && replaced != 0 && !self.is_non_voting(replaced) {
            return Err(refusals::token_replaces_voter(&op.id, replaced));
        }
        let replica_id = self.id_of_joiner(&op.public_key);
        let mut spent = token.clone();
        spent.r#use = Some(JoinTokenUse {
            replica_id,
            name: op.name.clone(),
            public_key: op.public_key.clone(),
            used_at_ms: now_ms,
        });
        let mut writes = vec![put(token_key(&op.id), &spent)];
        if spent.replaces != 0 {
            writes.extend(self.note_replacement(spent.replaces, replica_id)?);
        } else {
            writes.extend(self.note_duty(replica_id, Duty::new(!op.non_voting, op.spare)));
        }
        writes.extend(self.count_id(replica_id));
        self.tokens.insert(op.id.clone(), spent);
        Ok((writes, replica_id))
    }
}

/// Rows to write and the replica id for the outcome, or the reason for the refusal.
type Applied = Result<(Vec<RowWrite>, u64), Reason>;

/// Error decoding stored records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordsError {
    /// The row is damaged, or an incompatible build wrote it.
    #[error("cannot decode cluster record {key}")]
    Unreadable {
        /// Key of the row.
        key: String,
        /// Cause.
        #[source]
        source: prost::DecodeError,
    },
    /// The record type is unknown: a newer build wrote it.
    #[error("cluster record {key} has an unknown type: a newer version wrote it")]
    UnknownKey {
        /// Key of the row.
        key: String,
    },
}

fn done_outcome(replica_id: u64) -> AdminOutcome {
    AdminOutcome { result: Some(admin_outcome::Result::Done(AdminDone { replica_id })) }
}

fn refused_outcome(reason: Reason) -> AdminOutcome {
    AdminOutcome {
        result: Some(admin_outcome::Result::Refused(AdminRefusal {
            reason: reason.name.to_owned(),
            arguments: reason.arguments,
        })),
    }
}

/// Returns the text of a stored refusal.
pub(crate) fn refusal_text(refusal: &AdminRefusal) -> String {
    refusals::describe(&refusal.reason, &refusal.arguments)
}

fn is_remembered(token: &JoinTokenRow, now_ms: i64) -> bool {
    token.expires_at_ms.saturating_add(JOIN_TOKEN_REMEMBERED_MS) > now_ms
}

fn put(key: Bytes, row: &impl Message) -> RowWrite {
    RowWrite::Put(Row { key, value: row.encode_to_vec().into() })
}

fn token_key(id: &str) -> Bytes {
    [TOKEN_PREFIX, id.as_bytes()].concat().into()
}

fn numbered(prefix: &[u8], replica_id: u64) -> Bytes {
    [prefix, &replica_id.to_be_bytes()].concat().into()
}

fn lossy(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}
